//! `Bucket`: a store that is served, and how each kind of request for it is answered.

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

/// Where workers find the listings that others remember.
pub const LISTS: &str = ".loghold-lists/";

/// How long the store has to say that the bucket does not exist.
const EXISTS_MAX: Duration = Duration::from_secs(1);

/// A store that is served.
#[derive(Clone, Debug)]
pub struct Bucket {
    store: Arc<dyn ObjectStore>,
    lister: Arc<dyn Lister>,
    /// Returns the path by which the store knows a key.
    locate: fn(&str) -> Option<Path>,
    /// `None` for a store on this machine, which is never away and has no versions.
    pages: Option<Arc<Pages>>,
    remembers_lists: bool,
    /// Whether `null` is the id of a version, as in S3. Otherwise it means the newest one.
    has_null_version: bool,
    /// For a bucket that only other workers read: the lists that they may ask for.
    shared: Option<Arc<Pages>>,
}

impl Bucket {
    /// Creates a bucket. For a list, it reads the whole folder in which the prefix ends.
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

    /// Takes the pages of its lists from here.
    #[must_use]
    pub fn listed_by(self, lister: Arc<dyn Lister>) -> Bucket {
        Bucket { lister, ..self }
    }

    /// Takes the pages of its lists from here, and never from memory, because they depend on more than the store.
    #[must_use]
    pub fn with_fresh_lists(self, lister: Arc<dyn Lister>) -> Bucket {
        Bucket { lister, remembers_lists: false, ..self }
    }

    /// Also serves keys that are not plain paths, if this function has a path for them.
    #[must_use]
    pub fn located_by(self, locate: fn(&str) -> Option<Path>) -> Bucket {
        Bucket { locate, ..self }
    }

    /// Passes the version id `null` on to the store.
    #[must_use]
    pub fn with_null_version(self, has_null_version: bool) -> Bucket {
        Bucket { has_null_version, ..self }
    }

    /// Makes this a bucket on another machine. `outage` knows whether `source` answers, and others that use the
    /// store add to that. Lists are kept in a directory of their own, so that they can be served while the store
    /// does not answer, also after a restart. If there are others that serve the same bucket, the lists that
    /// readers use are kept recent, and a recent one is used as soon as the store is silent.
    #[must_use]
    pub fn remote(
        self,
        (source, outage): (Arc<dyn ObjectStore>, Arc<Outage>),
        (disk, room): (Disk, impl Room),
        others: Option<Others>,
    ) -> Bucket {
        Bucket {
            pages: Some(Arc::new(Pages::new(source, outage, PageFiles::open(disk, room), others))),
            ..self
        }
    }

    /// Makes this the bucket that the other workers read. It has the listings that `served` remembers, as
    /// objects below [`LISTS`]. It is left out of the list of buckets, so clients have to know its name.
    #[must_use]
    pub fn for_others(self, served: &Bucket) -> Bucket {
        Bucket { shared: served.pages.clone(), ..self }
    }

    pub(crate) fn is_for_others(&self) -> bool {
        self.shared.is_some()
    }

    pub(crate) async fn answer(&self, name: &str, call: Call, headers: &HeaderMap, has_tls: bool) -> Answer {
        match call {
            Call::Location => Ok(xml(listing::empty("LocationConstraint"))),
            Call::Versioning => Box::pin(self.versioning(name)).await,
            Call::Head => Box::pin(self.head()).await,
            Call::List(list) => {
                let (page, from_memory) = Box::pin(self.used_list(name, &list)).await?;
                let mut answer = xml(page);
                objects::mark(answer.headers_mut(), from_memory);
                Ok(answer)
            }
            Call::Object(mut call) => {
                if let Some((pages, name)) = self.shared.as_ref().zip(call.key.strip_prefix(LISTS)) {
                    return pages.shared(name).await.map(xml).ok_or(Refusal::NO_KEY);
                }
                call.version.take_if(|version| version == "null" && !self.has_null_version);
                if call.version.is_some() && self.pages.is_none() {
                    return Err(Refusal::NO_VERSION);
                }
                let Some(location) = (self.locate)(&call.key) else {
                    return Box::pin(self.marker(name, &call, headers)).await;
                };
                let listed = self.pages.as_ref().and_then(|pages| pages.version(&call.key));
                objects::object(
                    &*self.store,
                    &location,
                    &call,
                    headers,
                    objects::reader(headers, listed, has_tls),
                )
                .await
            }
        }
    }

    /// Says whether the bucket exists. Only a store that says so in time makes the answer no.
    async fn head(&self) -> Answer {
        if self.pages.as_ref().is_some_and(|pages| !pages.is_away()) {
            let query = List { keys_max: 1, ..List::default() }.query();
            let asked = tokio::time::timeout(EXISTS_MAX, self.lister.page(&query)).await;
            if asked.is_ok_and(|page| page.is_err_and(|error| Reason::of(&error).status() == Some(404))) {
                return Err(Refusal::NO_BUCKET);
            }
        }
        let mut answer = Response::new(whole(bytes::Bytes::new()));
        answer.headers_mut().insert("x-amz-bucket-region", HeaderValue::from_static("us-east-1"));
        Ok(answer)
    }

    /// Says that the bucket keeps no versions, unless its first object has a version id. The store cannot be
    /// asked for the setting itself.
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

    /// Answers a request for a key that is not a path. The marker of a folder, such as `a/`, is taken from a list.
    async fn marker(&self, name: &str, call: &ObjectCall, headers: &HeaderMap) -> Answer {
        let folder = call.key.strip_suffix('/').and_then(self.locate);
        let Some(folder) = folder.filter(|_| !self.is_for_others()) else {
            return Err(if self.pages.is_some() { Refusal::ODD_KEY } else { Refusal::NO_KEY });
        };
        let list =
            List { prefix: call.key.clone(), delimiter: "/".to_owned(), keys_max: 1, ..List::default() };
        let (page, from_memory) = self.used_list(name, &list).await?;
        let is_it = |line: &Line| line.key == call.key;
        let marker = split_page(&page, |_| true).1.into_iter().find(is_it).and_then(|line| line.object);
        match marker.ok_or(Refusal::NO_KEY)? {
            marker if call.version.is_some() || (marker.size > 0 && !call.is_head) => Err(Refusal::ODD_KEY),
            marker => objects::without_bytes(marker.at(folder), from_memory, call, headers).await,
        }
    }

    /// Returns a page for a reader.
    async fn used_list(&self, name: &str, list: &List) -> Result<(String, Option<FromMemory>), Refusal> {
        if self.remembers_lists && self.pages.as_ref().is_some_and(|pages| pages.begins_use(list)) {
            tokio::spawn(self.clone().keep_recent(name.to_owned(), list.clone()));
        }
        self.list(name, list).await.map_err(|error| Refusal::of(&error))
    }

    async fn list(&self, name: &str, list: &List) -> Result<(String, Option<FromMemory>), Error> {
        let page = listing::page(name, &*self.lister, list);
        match self.pages.as_ref().filter(|_| self.remembers_lists) {
            Some(pages) => pages.ask(list, page).await,
            None => page.await.map(|page| (page, None)),
        }
    }

    /// Reads a list again and again while readers ask for it now and then. So it is recent when the store
    /// fails, and the failure is usually noticed before a reader has to wait.
    async fn keep_recent(self, name: String, list: List) {
        while let Some(pages) = &self.pages
            && pages.is_still_in_use(&list).await
        {
            // The next reader sees an error too.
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
        let (store, dir): (Arc<dyn ObjectStore>, _) =
            (Arc::new(InMemory::new()), tempfile::tempdir().unwrap());
        let others: Others = Arc::new(|_| Box::pin(ready(Vec::new())));
        let (source, place) =
            ((Arc::clone(&store), Arc::default()), (Disk::open(dir.path()).unwrap(), u64::MAX));
        let bucket = Bucket::new(Arc::clone(&store)).remote(source, place, Some(others));
        let (list, pages) = (List { keys_max: 10, ..List::default() }, bucket.pages.clone().unwrap());
        let name = file_name(&list);
        assert!(pages.shared(&name).await.is_none());
        bucket.answer("data", Call::List(list), &HeaderMap::new(), false).await.unwrap();
        for (key, wait, is_listed) in [
            ("first", READ_EVERY, true),
            ("second", READ_EVERY * READS_MAX, true),
            ("third", READ_EVERY * 3, false),
        ] {
            store.put(&Path::from(key), "content".into()).await.unwrap();
            tokio::time::sleep(wait + Duration::from_secs(1)).await;
            let page = pages.shared(&name).await.unwrap();
            assert_eq!(page.contains(key), is_listed, "{key}: {page}");
        }
    }
}
