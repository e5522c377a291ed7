//! `ListingCache`: caches listing responses, and serves them stale while the store is unreachable.

use std::collections::HashMap;
use std::future::Future;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use buckets::{ClassifiedError, Outage, StaleResponse, probe};
use futures_util::future::{BoxFuture, join};
use host::{Clock, locked};
use object_store::{Error, ObjectStore};
use tokio::task::spawn_blocking;

use crate::listing;
use crate::page_files::{CachedPage, PageFiles, checksum_of, decode_page, encode_page};
use crate::request::ListRequest;

/// If the store has not responded to a listing request within this time, a probe checks whether it responds at all.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

/// Peers (other servers of the same bucket) are not queried for their copy of a listing if the locally cached one is
/// younger than this.
const RECENT_MAX: Duration = Duration::from_mins(2);

/// How often a cached listing is refreshed in the background, and how many times after a client last requested it (for
/// one hour). If the store becomes unresponsive, clients thus get a listing that is nearly current.
pub(crate) const REFRESH_INTERVAL: Duration = Duration::from_secs(100);
pub(crate) const REFRESHES_MAX: u32 = 36;

/// The limit on listings that are refreshed in the background.
const IN_USE_MAX: usize = 32;

/// An upper bound on the transfer time and rounding error when one server fetches a cached listing from another. It is
/// added to the listing's age, or the listing would get slightly younger with each transfer and never expire.
const TRANSFER_MARGIN: Duration = Duration::from_secs(2);

/// How long to wait for the store's listing before also querying peers (other servers of the same bucket) for their
/// cached copies.
const PEER_QUERY_DELAY: Duration = Duration::from_secs(1);

/// The limit on the object `ETag`s that are remembered from the stale listings served during an outage.
const VERSIONS_MAX: usize = 200_000;

/// Fetches a cached listing from the peers that serve the same bucket. Takes the name from [`cache_key`], and returns
/// each peer's copy as encoded by [`ListingCache::encode_for_peer`].
pub type PeerListings = Arc<dyn Fn(String) -> BoxFuture<'static, Vec<String>> + Send + Sync>;

pub(crate) struct ListingCache {
    source: Arc<dyn ObjectStore>,
    outage: Arc<Outage>,
    /// The cached pages, by [`cache_key`].
    files: Arc<PageFiles>,
    /// Fetches cached listings from other servers of the same bucket. If set, a cached listing is served instead of
    /// waiting for an unresponsive store, because those servers also have the objects.
    peers: Option<PeerListings>,
    /// The listings that are refreshed in the background, each with its number of refreshes since its last use.
    in_use: Mutex<HashMap<ListRequest, u32>>,
    /// The `ETag` of each object in the stale listings that were served, by key. Copies of these objects must be served
    /// with the same `ETag`, or query engines conclude that the objects were replaced.
    versions: Mutex<HashMap<String, String>>,
    clock: Clock,
}

impl ListingCache {
    pub(crate) fn new(
        source: Arc<dyn ObjectStore>,
        outage: Arc<Outage>,
        files: PageFiles,
        peers: Option<PeerListings>,
    ) -> ListingCache {
        ListingCache {
            source,
            outage,
            files: Arc::new(files),
            peers,
            in_use: Mutex::default(),
            versions: Mutex::default(),
            clock: Clock::system(),
        }
    }

    pub(crate) fn is_unreachable(&self) -> bool {
        self.outage.is_away() || self.outage.is_silent()
    }

    /// Returns the store's response and caches it. During an outage, returns the cached page instead.
    pub(crate) async fn fetch(
        &self,
        list: &ListRequest,
        response: impl Future<Output = Result<String, Error>>,
    ) -> Result<(String, Option<StaleResponse>), Error> {
        let fetched_at = self.clock.wall();
        let response = tokio::select! {
            biased;
            response = self.outage.ask(|| self.clock.monotonic(), PROBE_TIMEOUT, response, || probe(&*self.source)) => response,
            newest = self.stale_fallback(list) => {
                self.probe_in_background();
                return Ok(self.serve_stale(newest, list));
            }
        };

        let page = match response {
            None => {
                return Ok(
                    self.serve_stale(self.newest(list).await.ok_or_else(|| self.outage.error())?, list)
                );
            }
            Some(Ok(page)) => page,
            Some(Err(error)) => {
                // Evict a listing that the store has rejected, so that it is not served during a later outage.
                if matches!(ClassifiedError::classify(&error).status(), Some(401 | 403 | 404)) {
                    let files = Arc::clone(&self.files);
                    let name = cache_key(list);
                    spawn_blocking(move || files.evict(&name)).await?;
                }
                return Err(error);
            }
        };

        // The store has responded, so forget the `ETag`s from stale listings: object reads get the current ones from
        // the store.
        locked(&self.versions).clear();
        Ok((self.save(list, CachedPage { page, fetched_at }).await?.page, None))
    }

    /// Returns the newest cached page once the store has been unresponsive for two seconds, if there are peers (other
    /// servers of the same bucket) from which the listed objects can be read. Otherwise never returns, and the client
    /// waits until it is known whether the store is down or only slow.
    async fn stale_fallback(&self, list: &ListRequest) -> CachedPage {
        if self.peers.is_some() {
            let newest = async {
                tokio::time::sleep(PEER_QUERY_DELAY).await;
                self.newest(list).await
            };
            let (newest, ()) = join(newest, self.outage.silence()).await;
            if let Some(newest) = newest {
                return newest;
            }
        }
        std::future::pending().await
    }

    /// Returns the newest copy of a listing, local or from a peer, unless it has expired. Peers are not queried if the
    /// local copy is recent.
    async fn newest(&self, list: &ListRequest) -> Option<CachedPage> {
        let name = cache_key(list);
        let local = self.load(&name).await;
        let is_recent = local.as_ref().is_some_and(|cached| self.is_recent(cached));
        let is_unexpired = |cached: &CachedPage| self.outage.remembers(self.age(cached));
        let fetch_from_peers = match &self.peers {
            Some(peers) if !is_recent => peers,
            _ => return local.filter(is_unexpired),
        };
        let responses = fetch_from_peers(name).await;
        let from_peers = responses.iter().filter_map(|text| {
            let (age, page) = decode_page(text)?;
            Some(CachedPage { page: page.to_owned(), fetched_at: self.clock.wall().checked_sub(age)? })
        });
        let newest = from_peers.chain(local).max_by_key(|cached| cached.fetched_at)?;
        self.save(list, newest).await.ok().filter(is_unexpired)
    }

    /// Encodes a cached listing for another server. It carries an age instead of a timestamp, because the servers'
    /// clocks may differ.
    pub(crate) async fn encode_for_peer(&self, name: &str) -> Option<String> {
        if !name.bytes().all(|byte| byte.is_ascii_hexdigit()) {
            return None;
        }
        let cached = self.load(name).await?;
        Some(encode_page(self.age(&cached).saturating_add(TRANSFER_MARGIN), &cached.page))
    }

    /// Probes the store in the background. A client that gets a stale listing no longer waits for the store, so its own
    /// request cannot detect the outage.
    fn probe_in_background(&self) {
        let outage = Arc::clone(&self.outage);
        let source = Arc::clone(&self.source);
        let clock = self.clock.clone();
        tokio::spawn(async move {
            outage.ask(|| clock.monotonic(), PROBE_TIMEOUT, probe(&*source), || probe(&*source)).await
        });
    }

    fn serve_stale(&self, cached: CachedPage, list: &ListRequest) -> (String, Option<StaleResponse>) {
        self.outage.count_from_memory();
        let mut versions = locked(&self.versions);
        if self.peers.is_some() && versions.len() < VERSIONS_MAX {
            versions.extend(listing::versions(&cached.page));
        }
        let age = self.age(&cached);
        (listing::with_request_token(cached.page, list), Some(StaleResponse { age }))
    }

    /// Returns the `ETag` that an object had in the cached listings that were served during a store outage.
    pub(crate) fn version(&self, key: &str) -> Option<String> {
        locked(&self.versions).get(key).cloned()
    }

    /// Records a client's use of a listing. Returns true if the caller must start refreshing the listing.
    pub(crate) fn record_use(&self, list: &ListRequest) -> bool {
        let mut in_use = locked(&self.in_use);
        let is_new = !in_use.contains_key(list);
        let is_refreshed = !is_new || self.peers.is_some() && in_use.len() < IN_USE_MAX;
        if is_refreshed {
            in_use.insert(list.clone(), 0);
        }
        is_new && is_refreshed
    }

    /// Waits until a listing's next refresh is due. Returns false if clients no longer use the listing.
    pub(crate) async fn wait_for_refresh(&self, list: &ListRequest) -> bool {
        tokio::time::sleep(REFRESH_INTERVAL).await;
        let mut in_use = locked(&self.in_use);
        let is_in_use = in_use.get_mut(list).is_some_and(|refreshes| {
            *refreshes += 1;
            *refreshes <= REFRESHES_MAX
        });
        if !is_in_use {
            in_use.remove(list);
        }
        is_in_use
    }

    fn is_recent(&self, cached: &CachedPage) -> bool {
        self.age(cached) < RECENT_MAX
    }

    fn age(&self, cached: &CachedPage) -> Duration {
        self.clock.wall().duration_since(cached.fetched_at).unwrap_or_default()
    }

    async fn load(&self, name: &str) -> Option<CachedPage> {
        let files = Arc::clone(&self.files);
        let name = name.to_owned();
        spawn_blocking(move || files.read(&name)).await.ok()?
    }

    async fn save(&self, list: &ListRequest, cached: CachedPage) -> Result<CachedPage, Error> {
        let files = Arc::clone(&self.files);
        let name = cache_key(list);
        let is_continuation = list.position().is_some() || (list.is_v1 && !list.after.is_empty());
        let write = move || {
            files.write(&name, &cached, is_continuation);
            cached
        };
        Ok(spawn_blocking(write).await?)
    }
}

impl std::fmt::Debug for ListingCache {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ListingCache").field("outage", &self.outage).finish_non_exhaustive()
    }
}

/// Returns the cache key of one page of a listing. Other servers of the same bucket request the page by this key, and
/// the hashed string is part of the stored format.
///
/// A store may issue a different continuation token each time, so a later page is identified by the digest of the
/// entries before it. A cached page therefore never continues a listing that has changed since.
pub(crate) fn cache_key(list: &ListRequest) -> String {
    let ListRequest { prefix, delimiter, keys_max, encodes_keys, is_v1: is_first_version, .. } = list;
    let (after, token) = match list.position() {
        Some((key, _)) => (key.clone(), Some(hex::encode(key) + list.previous_digest())),
        None => (list.after.clone(), list.token.clone()),
    };
    let is_by_folder = match delimiter.as_str() {
        "" => "false".to_owned(),
        "/" => "true".to_owned(),
        other => format!("{other:?}"),
    };
    checksum_of(&format!(
        "List {{ prefix: {prefix:?}, is_by_folder: {is_by_folder}, keys_max: {keys_max}, after: {after:?}, \
         token: {token:?}, encodes_keys: {encodes_keys}, is_first_version: {is_first_version} }}"
    ))
}

#[cfg(test)]
mod tests {
    use object_store::memory::InMemory;
    use object_store::throttle::{ThrottleConfig, ThrottledStore};

    use super::*;

    /// Returns a listing cache that contains one listing of this age.
    fn cache_with_listing(
        source: &Arc<dyn ObjectStore>,
        peers: Option<PeerListings>,
        age: Duration,
    ) -> (ListingCache, tempfile::TempDir) {
        let dir = tempfile::tempdir().unwrap();
        let files = PageFiles::open(host::Disk::open(dir.path()).unwrap(), u64::MAX);
        let fetched_at = Clock::system().wall().checked_sub(age).unwrap();
        files.write(
            &cache_key(&ListRequest::default()),
            &CachedPage { page: "a page".to_owned(), fetched_at },
            false,
        );
        let outage = Arc::new(Outage::default().reached_by(Arc::clone(source)));
        (ListingCache::new(Arc::clone(source), outage, files, peers), dir)
    }

    #[tokio::test(start_paused = true)]
    async fn an_old_list_takes_two_seconds_when_the_store_is_silent_and_others_have_its_objects() {
        const HOUR: Duration = Duration::from_hours(1);
        let silent =
            ThrottleConfig { wait_get_per_call: HOUR, wait_list_per_call: HOUR, ..Default::default() };
        let silent: Arc<dyn ObjectStore> = Arc::new(ThrottledStore::new(InMemory::new(), silent));
        let peers: PeerListings = Arc::new(|_| Box::pin(async { Vec::new() }));
        for (peers, age, takes, is_shown) in [
            (Some(Arc::clone(&peers)), 5 * HOUR, 1, true),
            (Some(peers), 25 * HOUR, 10, false),
            (None, 5 * HOUR, 10, true),
        ] {
            let (listings, _dir) = cache_with_listing(&silent, peers, age);
            let started_at = tokio::time::Instant::now();
            let response = listings.fetch(&ListRequest::default(), std::future::pending()).await;
            assert_eq!(
                (started_at.elapsed().as_secs(), response.is_ok()),
                (takes, is_shown),
                "{age:?}: {response:?}"
            );
        }
    }

    #[tokio::test]
    async fn a_list_never_becomes_younger_when_it_is_passed_on() {
        let age = Duration::from_millis(119_900);
        let (listings, _dir) =
            cache_with_listing(&(Arc::new(InMemory::new()) as Arc<dyn ObjectStore>), None, age);
        let passed_on = listings.encode_for_peer(&cache_key(&ListRequest::default())).await.unwrap();
        assert!(decode_page(&passed_on).unwrap().0 > age, "{passed_on}");
    }
}
