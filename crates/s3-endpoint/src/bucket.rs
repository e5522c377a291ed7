//! `Bucket`: a served object store, with the handlers for each S3 operation.

use std::sync::Arc;
use std::time::Duration;

use buckets::{ClassifiedError, ListEntry, Outage, StaleResponse, filter_listing, key_to_path};
use host::Disk;
use hyper::Response;
use hyper::header::{HeaderMap, HeaderValue};
use object_store::path::Path;
use object_store::{Error, ObjectStore, ObjectStoreExt};

use crate::lister::{Lister, Paginator, WholeFolder};
use crate::listing_cache::{ListingCache, PeerListings};
use crate::page_files::{DiskQuota, PageFiles};
use crate::request::{ListRequest, ObjectRequest, Operation};
use crate::response::{S3Error, S3Result, full_body, xml_response};
use crate::{listing, objects};

/// The key prefix under which peers (other servers of a fleet that serve the same bucket) fetch each other's cached
/// listings.
pub const PEER_LISTINGS_PREFIX: &str = ".loghold-lists/";

/// The timeout for checking that a bucket exists. After it, the bucket is assumed to exist.
const HEAD_BUCKET_TIMEOUT: Duration = Duration::from_secs(1);

/// An object store that is served as an S3 bucket.
#[derive(Clone, Debug)]
pub struct Bucket {
    store: Arc<dyn ObjectStore>,
    lister: Arc<dyn Lister>,
    /// Maps an S3 key to a path in the store.
    locate: fn(&str) -> Option<Path>,
    /// The listing cache. `None` for a local store, which has no outages and no object versions.
    listings: Option<Arc<ListingCache>>,
    caches_listings: bool,
    /// Whether `null` is a version id, as in S3. Otherwise it means the latest version.
    has_null_version: bool,
    /// The listing cache that peers (other servers of the fleet) may query. Set only on the hidden bucket that
    /// `for_peers` creates.
    shared_listings: Option<Arc<ListingCache>>,
}

impl Bucket {
    /// Creates a bucket. By default, a listing reads the whole folder that contains the prefix.
    pub fn new(store: Arc<dyn ObjectStore>) -> Bucket {
        let lister = Arc::new(Paginator::new(WholeFolder(Arc::clone(&store))));
        Bucket {
            store,
            lister,
            locate: key_to_path,
            listings: None,
            caches_listings: true,
            has_null_version: false,
            shared_listings: None,
        }
    }

    /// Uses `lister` for listings.
    #[must_use]
    pub fn with_lister(self, lister: Arc<dyn Lister>) -> Bucket {
        Bucket { lister, ..self }
    }

    /// Uses `lister` for listings, and bypasses the listing cache. For a lister whose results depend on more than the
    /// store's contents.
    #[must_use]
    pub fn with_uncached_lister(self, lister: Arc<dyn Lister>) -> Bucket {
        Bucket { lister, caches_listings: false, ..self }
    }

    /// Maps keys to paths with `locate`, so that keys that are not plain paths can be served too.
    #[must_use]
    pub fn with_key_mapping(self, locate: fn(&str) -> Option<Path>) -> Bucket {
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
        quota: impl DiskQuota,
        peers: Option<PeerListings>,
    ) -> Bucket {
        Bucket {
            listings: Some(Arc::new(ListingCache::new(source, outage, PageFiles::open(disk, quota), peers))),
            ..self
        }
    }

    /// Makes this the bucket that fleet peers read. It exposes the cached listings of `served` as objects under
    /// [`PEER_LISTINGS_PREFIX`], and is hidden from `ListBuckets`.
    #[must_use]
    pub fn for_peers(self, served: &Bucket) -> Bucket {
        Bucket { shared_listings: served.listings.clone(), ..self }
    }

    pub(crate) fn is_for_peers(&self) -> bool {
        self.shared_listings.is_some()
    }

    pub(crate) async fn handle(
        &self,
        name: &str,
        request: Operation,
        headers: &HeaderMap,
        has_tls: bool,
    ) -> S3Result {
        match request {
            Operation::Location => Ok(xml_response(listing::render_empty("LocationConstraint"))),
            Operation::Versioning => Box::pin(self.versioning(name)).await,
            Operation::Head => Box::pin(self.head()).await,
            Operation::List(list) => {
                let (page, stale) = Box::pin(self.list_for_client(name, &list)).await?;
                let mut response = xml_response(page);
                objects::mark_stale(response.headers_mut(), stale);
                Ok(response)
            }
            Operation::Object(mut request) => {
                if let Some((listings, name)) =
                    self.shared_listings.as_ref().zip(request.key.strip_prefix(PEER_LISTINGS_PREFIX))
                {
                    return listings.encode_for_peer(name).await.map(xml_response).ok_or(S3Error::NO_OBJECT);
                }

                if !self.has_null_version && request.version.as_deref() == Some("null") {
                    request.version = None;
                }
                if request.version.is_some() && self.listings.is_none() {
                    return Err(S3Error::NO_VERSION);
                }

                let Some(location) = (self.locate)(&request.key) else {
                    return Box::pin(self.folder_marker(name, &request, headers)).await;
                };
                let listed = self.listings.as_ref().and_then(|listings| listings.version(&request.key));
                objects::get_object(
                    &*self.store,
                    &location,
                    &request,
                    headers,
                    objects::read_hints(headers, listed, has_tls),
                )
                .await
            }
        }
    }

    /// Handles `HeadBucket`. Returns 404 only if the store reports the bucket as missing within the timeout.
    async fn head(&self) -> S3Result {
        if self.listings.as_ref().is_some_and(|listings| !listings.is_unreachable()) {
            let query = ListRequest { keys_max: 1, ..ListRequest::default() }.query();
            let result = tokio::time::timeout(HEAD_BUCKET_TIMEOUT, self.lister.page(&query)).await;
            if result.is_ok_and(|page| {
                page.is_err_and(|error| ClassifiedError::classify(&error).status() == Some(404))
            }) {
                return Err(S3Error::NO_BUCKET);
            }
        }
        let mut response = Response::new(full_body(bytes::Bytes::new()));
        response.headers_mut().insert("x-amz-bucket-region", HeaderValue::from_static("us-east-1"));
        Ok(response)
    }

    /// Handles `GetBucketVersioning`. The backing store's setting cannot be queried, so versioning is reported as off.
    /// If the first listed object has a version id, the request fails instead.
    async fn versioning(&self, name: &str) -> S3Result {
        if self.listings.is_some() {
            let (page, _) =
                self.list_for_client(name, &ListRequest { keys_max: 100, ..ListRequest::default() }).await?;
            if let Some(location) =
                filter_listing(&page, |_| true).1.iter().find_map(|entry| key_to_path(&entry.key))
                && self
                    .store
                    .head(&location)
                    .await
                    .map_err(|error| S3Error::from_store_error(&error))?
                    .version
                    .is_some()
            {
                return Err(S3Error::HAS_VERSIONS);
            }
        }
        Ok(xml_response(listing::render_empty("VersioningConfiguration")))
    }

    /// Handles a request for a key that is not a valid path. A folder marker such as `a/` is looked up in a listing.
    async fn folder_marker(&self, name: &str, request: &ObjectRequest, headers: &HeaderMap) -> S3Result {
        let folder = request.key.strip_suffix('/').and_then(self.locate);
        let Some(folder) = folder.filter(|_| !self.is_for_peers()) else {
            return Err(if self.listings.is_some() { S3Error::UNSUPPORTED_KEY } else { S3Error::NO_OBJECT });
        };
        let list = ListRequest {
            prefix: request.key.clone(),
            delimiter: "/".to_owned(),
            keys_max: 1,
            ..ListRequest::default()
        };
        let (page, stale) = self.list_for_client(name, &list).await?;
        let is_marker = |entry: &ListEntry| entry.key == request.key;
        let marker =
            filter_listing(&page, |_| true).1.into_iter().find(is_marker).and_then(|entry| entry.object);
        match marker.ok_or(S3Error::NO_OBJECT)? {
            marker if request.version.is_some() || (marker.size > 0 && !request.is_head) => {
                Err(S3Error::UNSUPPORTED_KEY)
            }
            marker => {
                objects::metadata_response(marker.to_object_meta(folder), stale, request, headers).await
            }
        }
    }

    /// Returns a listing page for a client. On its first use, starts refreshing the listing in the background.
    async fn list_for_client(
        &self,
        name: &str,
        list: &ListRequest,
    ) -> Result<(String, Option<StaleResponse>), S3Error> {
        if self.caches_listings && self.listings.as_ref().is_some_and(|listings| listings.record_use(list)) {
            tokio::spawn(self.clone().refresh_loop(name.to_owned(), list.clone()));
        }
        self.list(name, list).await.map_err(|error| S3Error::from_store_error(&error))
    }

    async fn list(&self, name: &str, list: &ListRequest) -> Result<(String, Option<StaleResponse>), Error> {
        let page = listing::fetch_page(name, &*self.lister, list);
        match &self.listings {
            Some(listings) if self.caches_listings => listings.fetch(list, page).await,
            _ => Ok((page.await?, None)),
        }
    }

    /// Refreshes a listing periodically while clients keep using it. The cached copy is then recent when the store
    /// fails, and an outage is usually detected before a client has to wait.
    async fn refresh_loop(self, name: String, list: ListRequest) {
        while let Some(listings) = &self.listings
            && listings.wait_for_refresh(&list).await
        {
            // A failed background refresh is ignored: if the error persists, the next client that requests this listing
            // gets it.
            drop(self.list(&name, &list).await);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use object_store::memory::InMemory;

    use super::*;
    use crate::listing_cache::{REFRESH_INTERVAL, REFRESHES_MAX, cache_key};

    #[tokio::test(start_paused = true)]
    async fn a_list_stays_recent_while_readers_use_it() {
        let store: Arc<dyn ObjectStore> = Arc::new(InMemory::new());
        let dir = tempfile::tempdir().unwrap();
        let peers: PeerListings = Arc::new(|_| Box::pin(ready(Vec::new())));
        let disk = Disk::open(dir.path()).unwrap();
        let bucket = Bucket::new(Arc::clone(&store)).remote(
            Arc::clone(&store),
            Arc::default(),
            disk,
            u64::MAX,
            Some(peers),
        );
        let list = ListRequest { keys_max: 10, ..ListRequest::default() };
        let listings = bucket.listings.clone().unwrap();
        let name = cache_key(&list);
        assert!(listings.encode_for_peer(&name).await.is_none());
        bucket.handle("data", Operation::List(list), &HeaderMap::new(), false).await.unwrap();
        for (key, wait, is_listed) in [
            ("first", REFRESH_INTERVAL, true),
            ("second", REFRESH_INTERVAL * REFRESHES_MAX, true),
            ("third", REFRESH_INTERVAL * 3, false),
        ] {
            store.put(&Path::from(key), "content".into()).await.unwrap();
            tokio::time::sleep(wait + Duration::from_secs(1)).await;
            let page = listings.encode_for_peer(&name).await.unwrap();
            assert_eq!(page.contains(key), is_listed, "{key}: {page}");
        }
    }
}
