//! `Bucket`: a served object store, with the handlers for each S3 operation.

use std::sync::Arc;
use std::time::Duration;

use buckets::{FromMemory, Line, Outage, Reason, plain_path, split_page};
use host::Disk;
use hyper::Response;
use hyper::header::{HeaderMap, HeaderValue};
use object_store::path::Path;
use object_store::{Error, ObjectStore, ObjectStoreExt};

use crate::answer::{Answer, Refusal, whole, xml};
use crate::lister::{Lister, Walked, WholeFolder};
use crate::page_files::{PageFiles, Room};
use crate::pages::{Others, Pages};
use crate::request::{Call, List, ObjectCall};
use crate::{listing, objects};

/// The key prefix under which fleet peers fetch each other's cached listings.
pub const LISTS: &str = ".loghold-lists/";

/// The timeout for checking that a bucket exists. After it, the bucket is assumed to exist.
const EXISTS_MAX: Duration = Duration::from_secs(1);

/// An object store that is served as an S3 bucket.
#[derive(Clone, Debug)]
pub struct Bucket {
    store: Arc<dyn ObjectStore>,
    lister: Arc<dyn Lister>,
    /// Maps an S3 key to a path in the store.
    locate: fn(&str) -> Option<Path>,
    /// The listing cache. `None` for a local store, which has no outages and no object versions.
    pages: Option<Arc<Pages>>,
    remembers_lists: bool,
    /// Whether `null` is a version id, as in S3. Otherwise it means the latest version.
    has_null_version: bool,
    /// Set for a bucket that only fleet peers read: the listing cache that they may query.
    shared: Option<Arc<Pages>>,
}

impl Bucket {
    /// Creates a bucket. By default, a listing reads the whole folder that contains the prefix.
    pub fn new(store: Arc<dyn ObjectStore>) -> Bucket {
        let lister = Arc::new(Walked::new(WholeFolder(Arc::clone(&store))));
        Bucket {
            store,
            lister,
            locate: plain_path,
            pages: None,
            remembers_lists: true,
            has_null_version: false,
            shared: None,
        }
    }

    /// Uses `lister` for listings.
    #[must_use]
    pub fn listed_by(self, lister: Arc<dyn Lister>) -> Bucket {
        Bucket { lister, ..self }
    }

    /// Uses `lister` for listings, and bypasses the listing cache, because they depend on more than the store.
    #[must_use]
    pub fn with_fresh_lists(self, lister: Arc<dyn Lister>) -> Bucket {
        Bucket { lister, remembers_lists: false, ..self }
    }

    /// Maps keys to paths with `locate`, so that keys that are not plain paths can be served too.
    #[must_use]
    pub fn located_by(self, locate: fn(&str) -> Option<Path>) -> Bucket {
        Bucket { locate, ..self }
    }

    /// Sets whether the version id `null` is passed on to the store.
    #[must_use]
    pub fn with_null_version(self, has_null_version: bool) -> Bucket {
        Bucket { has_null_version, ..self }
    }

    /// Marks the bucket as remote, and caches its listings on `disk`, so that they can be served during an outage, even
    /// after a restart.
    ///
    /// `outage` tracks whether `source` responds, and is shared with the store's other users. With `peers`, listings in
    /// use are refreshed in the background, and a cached listing is served as soon as the store is unresponsive.
    #[must_use]
    pub fn remote(
        self,
        source: Arc<dyn ObjectStore>,
        outage: Arc<Outage>,
        disk: Disk,
        quota: impl Room,
        peers: Option<Others>,
    ) -> Bucket {
        Bucket {
            pages: Some(Arc::new(Pages::new(source, outage, PageFiles::open(disk, quota), peers))),
            ..self
        }
    }

    /// Makes this the bucket that fleet peers read. It exposes the cached listings of `served` as objects under
    /// [`LISTS`], and is hidden from `ListBuckets`.
    #[must_use]
    pub fn for_others(self, served: &Bucket) -> Bucket {
        Bucket { shared: served.pages.clone(), ..self }
    }

    pub(crate) fn is_for_others(&self) -> bool {
        self.shared.is_some()
    }

    pub(crate) async fn answer(
        &self,
        name: &str,
        request: Call,
        headers: &HeaderMap,
        has_tls: bool,
    ) -> Answer {
        match request {
            Call::Location => Ok(xml(listing::empty("LocationConstraint"))),
            Call::Versioning => Box::pin(self.versioning(name)).await,
            Call::Head => Box::pin(self.head()).await,
            Call::List(list) => {
                let (page, stale) = Box::pin(self.used_list(name, &list)).await?;
                let mut response = xml(page);
                objects::mark(response.headers_mut(), stale);
                Ok(response)
            }
            Call::Object(mut request) => {
                if let Some((listings, name)) = self.shared.as_ref().zip(request.key.strip_prefix(LISTS)) {
                    return listings.shared(name).await.map(xml).ok_or(Refusal::NO_KEY);
                }
                if !self.has_null_version && request.version.as_deref() == Some("null") {
                    request.version = None;
                }
                if request.version.is_some() && self.pages.is_none() {
                    return Err(Refusal::NO_VERSION);
                }
                let Some(location) = (self.locate)(&request.key) else {
                    return Box::pin(self.marker(name, &request, headers)).await;
                };
                let listed = self.pages.as_ref().and_then(|listings| listings.version(&request.key));
                objects::object(
                    &*self.store,
                    &location,
                    &request,
                    headers,
                    objects::reader(headers, listed, has_tls),
                )
                .await
            }
        }
    }

    /// Handles `HeadBucket`. Returns 404 only if the store reports the bucket as missing within the timeout.
    async fn head(&self) -> Answer {
        if self.pages.as_ref().is_some_and(|listings| !listings.is_away()) {
            let query = List { keys_max: 1, ..List::default() }.query();
            let result = tokio::time::timeout(EXISTS_MAX, self.lister.page(&query)).await;
            if result.is_ok_and(|page| page.is_err_and(|error| Reason::of(&error).status() == Some(404))) {
                return Err(Refusal::NO_BUCKET);
            }
        }
        let mut response = Response::new(whole(bytes::Bytes::new()));
        response.headers_mut().insert("x-amz-bucket-region", HeaderValue::from_static("us-east-1"));
        Ok(response)
    }

    /// Handles `GetBucketVersioning`. The store's setting cannot be queried, so versioning is reported as off unless
    /// the first object has a version id.
    async fn versioning(&self, name: &str) -> Answer {
        if self.pages.is_some() {
            let (page, _) = self.used_list(name, &List { keys_max: 100, ..List::default() }).await?;
            if let Some(location) =
                split_page(&page, |_| true).1.iter().find_map(|line| plain_path(&line.key))
                && self.store.head(&location).await.map_err(|error| Refusal::of(&error))?.version.is_some()
            {
                return Err(Refusal::HAS_VERSIONS);
            }
        }
        Ok(xml(listing::empty("VersioningConfiguration")))
    }

    /// Handles a request for a key that is not a valid path. A folder marker such as `a/` is looked up in a listing.
    async fn marker(&self, name: &str, request: &ObjectCall, headers: &HeaderMap) -> Answer {
        let folder = request.key.strip_suffix('/').and_then(self.locate);
        let Some(folder) = folder.filter(|_| !self.is_for_others()) else {
            return Err(if self.pages.is_some() { Refusal::ODD_KEY } else { Refusal::NO_KEY });
        };
        let list =
            List { prefix: request.key.clone(), delimiter: "/".to_owned(), keys_max: 1, ..List::default() };
        let (page, stale) = self.used_list(name, &list).await?;
        let is_marker = |line: &Line| line.key == request.key;
        let marker = split_page(&page, |_| true).1.into_iter().find(is_marker).and_then(|line| line.object);
        match marker.ok_or(Refusal::NO_KEY)? {
            marker if request.version.is_some() || (marker.size > 0 && !request.is_head) => {
                Err(Refusal::ODD_KEY)
            }
            marker => objects::without_bytes(marker.at(folder), stale, request, headers).await,
        }
    }

    /// Returns a listing page for a client. On its first use, starts refreshing the listing in the background.
    async fn used_list(&self, name: &str, list: &List) -> Result<(String, Option<FromMemory>), Refusal> {
        if self.remembers_lists && self.pages.as_ref().is_some_and(|listings| listings.begins_use(list)) {
            tokio::spawn(self.clone().keep_recent(name.to_owned(), list.clone()));
        }
        self.list(name, list).await.map_err(|error| Refusal::of(&error))
    }

    async fn list(&self, name: &str, list: &List) -> Result<(String, Option<FromMemory>), Error> {
        let page = listing::page(name, &*self.lister, list);
        match &self.pages {
            Some(listings) if self.remembers_lists => listings.ask(list, page).await,
            _ => Ok((page.await?, None)),
        }
    }

    /// Refreshes a listing periodically while clients keep using it. The cached copy is then recent when the store
    /// fails, and an outage is usually detected before a client has to wait.
    async fn keep_recent(self, name: String, list: List) {
        while let Some(listings) = &self.pages
            && listings.is_still_in_use(&list).await
        {
            // The error can be ignored, because the next client request gets it too.
            drop(self.list(&name, &list).await);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use object_store::memory::InMemory;

    use super::*;
    use crate::pages::{READ_EVERY, READS_MAX, file_name};

    #[tokio::test(start_paused = true)]
    async fn a_list_stays_recent_while_readers_use_it() {
        let store: Arc<dyn ObjectStore> = Arc::new(InMemory::new());
        let dir = tempfile::tempdir().unwrap();
        let peers: Others = Arc::new(|_| Box::pin(ready(Vec::new())));
        let disk = Disk::open(dir.path()).unwrap();
        let bucket = Bucket::new(Arc::clone(&store)).remote(
            Arc::clone(&store),
            Arc::default(),
            disk,
            u64::MAX,
            Some(peers),
        );
        let list = List { keys_max: 10, ..List::default() };
        let listings = bucket.pages.clone().unwrap();
        let name = file_name(&list);
        assert!(listings.shared(&name).await.is_none());
        bucket.answer("data", Call::List(list), &HeaderMap::new(), false).await.unwrap();
        for (key, wait, is_listed) in [
            ("first", READ_EVERY, true),
            ("second", READ_EVERY * READS_MAX, true),
            ("third", READ_EVERY * 3, false),
        ] {
            store.put(&Path::from(key), "content".into()).await.unwrap();
            tokio::time::sleep(wait + Duration::from_secs(1)).await;
            let page = listings.shared(&name).await.unwrap();
            assert_eq!(page.contains(key), is_listed, "{key}: {page}");
        }
    }
}
