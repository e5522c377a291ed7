//! Peer-to-peer reads: fetches chunks from the other workers of a fleet instead of the object store.
//!
//! Each worker serves every bucket a second time for its peers, under a name derived from the bucket's URL. Requests
//! under that name are served from local disk only, and never forwarded.

use std::collections::HashMap;
use std::future::ready;
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;

use api::chunk_operations::join::host_name;
use api::health::fleet_view::FleetView;
use buckets::{BucketConnector, BucketOptions};
use cli::process::exit::CommandResult;
use fleet::{ChunkLocator, FleetStore};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use host::Clock;
use object_store::path::Path;
use object_store::{GetOptions, GetResult, ObjectStore, ObjectStoreExt, RetryConfig};
use s3_endpoint::{PEER_LISTINGS_PREFIX, PeerListings};
use sha2::{Digest, Sha256};
use url::Url;

use crate::auth::access_keys::read_unrestricted_keys;
use crate::chunks::peers::layered_store::AnyStore;
use crate::config::ServerConfig;
use crate::config::Settings;

/// How often to check for a new placement plan. The check is in memory, and sends no request.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The timeout for a read from peers. After it, the read falls back to the store.
const PEER_TIMEOUT: Duration = Duration::from_secs(1);
/// The delay before a hedged request is sent to the next peer.
const HEDGE_DELAY: Duration = Duration::from_millis(200);
/// How long a peer is skipped after an error or a timeout.
const SUSPEND_DURATION: Duration = Duration::from_secs(30);

/// The read timeout in the middle of a peer's response.
const READ_TIMEOUT: Duration = Duration::from_secs(3);

/// How many peers are tried for an object before falling back to the store.
const PEERS_PER_OBJECT: usize = 3;

/// How many peers are queried for their cached copy of a bucket listing, and the timeout for their responses.
const PEERS_PER_LISTING: usize = 32;
const LISTING_TIMEOUT: Duration = Duration::from_millis(800);

/// The other workers of the fleet, and which chunks each of them has.
#[derive(Debug)]
pub(crate) struct FleetPeers {
    locator: ChunkLocator,
    /// The buckets that every worker serves.
    buckets: Vec<Url>,
    /// An access key that all workers accept, and its secret.
    key: Option<(String, String)>,
    settings: Settings,
    /// The peers that have failed, each with the monotonic time until which it is skipped.
    suspended: RwLock<HashMap<Arc<str>, Duration>>,
    /// The S3 clients, by peer address and bucket name.
    clients: RwLock<Clients>,
}

type Clients = HashMap<(Arc<str>, String), AnyStore>;

/// Returns the name under which workers serve a bucket to each other.
pub(crate) fn peer_bucket_name(bucket: &Url) -> String {
    let digest = Sha256::digest(base_url(bucket));
    format!("fleet-{}", hex::encode(digest.get(..8).unwrap_or_default()))
}

/// Returns the bucket's URL without a trailing slash.
pub(crate) fn base_url(bucket: &Url) -> &str {
    bucket.as_str().trim_end_matches('/')
}

impl FleetPeers {
    /// Returns the peer set, which stays empty until a placement plan is read. Returns `None` without a fleet, or if
    /// the fleet's store is a directory, which is as fast to read as a peer.
    pub(crate) fn from_config(
        config: &ServerConfig,
        settings: &Settings,
    ) -> CommandResult<Option<Arc<FleetPeers>>> {
        if config.fleet.as_ref().is_none_or(|fleet| fleet.scheme() == "file") {
            return Ok(None);
        }
        let keys = config.auth.keys.as_deref().map(read_unrestricted_keys).transpose()?;
        let worker_name = std::env::var("LOGHOLD_WORKER").unwrap_or_else(|_| host_name());
        Ok(Some(Arc::new(FleetPeers {
            locator: ChunkLocator::new(worker_name),
            buckets: config.buckets.iter().map(|bucket| bucket.url.clone()).collect(),
            key: keys.and_then(|pairs| pairs.into_iter().next()),
            settings: settings.clone(),
            suspended: RwLock::default(),
            clients: RwLock::default(),
        })))
    }

    /// Keeps the chunk locations in sync with the fleet's newest placement plan. Never returns.
    pub(crate) async fn track_placements(self: Arc<FleetPeers>, fleet_store: FleetStore, fleet: FleetView) {
        loop {
            if let Some(plan) = fleet.newest_plan() {
                let peers = Arc::clone(&self);
                let fleet_store = fleet_store.clone();
                // If loading the placement plan's chunk locations fails, the next iteration retries. Until then, reads
                // go to the store instead of peers.
                let follow =
                    move || peers.locator.update(&fleet_store, &plan, |url| peers.settings.open_store(url));
                let _later = chunk_store::spawn_store_work(follow).await;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Returns the addresses of the peers to try for an object.
    pub(crate) fn peers_with(&self, object: &str) -> Vec<Arc<str>> {
        let mut holders = self.locator.holders_of(object, |address| self.is_suspended(address));
        holders.truncate(PEERS_PER_OBJECT);
        holders
    }

    fn is_suspended(&self, address: &str) -> bool {
        let suspended = self.suspended.read().unwrap_or_else(PoisonError::into_inner);
        suspended.get(address).is_some_and(|until| *until > Clock::system().monotonic())
    }

    /// Returns a function that fetches the peers' cached copies of a listing of `bucket`.
    pub(crate) fn listing_fetcher(self: Arc<FleetPeers>, bucket: &Url) -> PeerListings {
        let bucket = peer_bucket_name(bucket);
        Arc::new(move |name| {
            let path = Path::from(format!("{PEER_LISTINGS_PREFIX}{name}"));
            let peers = self.locator.addresses().into_iter().filter(|address| !self.is_suspended(address));
            let clients = peers.take(PEERS_PER_LISTING).filter_map(|address| self.client(&address, &bucket));
            let fetch = async |client: AnyStore, path: Path| {
                let page = client.get(&path).await.ok()?.bytes().await.ok()?;
                String::from_utf8(page.into()).ok()
            };
            let responses: FuturesUnordered<_> = clients.map(|client| fetch(client, path.clone())).collect();
            let in_time = responses.take_until(tokio::time::sleep(LISTING_TIMEOUT));
            in_time.filter_map(ready).collect().boxed()
        })
    }

    /// Reads an object from a peer with hedged requests, and returns the response and the peer's address. Returns
    /// `None` if the caller must fall back to the store. Versions are not compared, because chunks are immutable.
    pub(crate) async fn get(&self, object: &str, options: &GetOptions) -> Option<(GetResult, Arc<str>)> {
        let (bucket, key) = self.buckets.iter().find_map(|bucket| {
            let key = object.strip_prefix(base_url(bucket))?.strip_prefix('/')?;
            Some((peer_bucket_name(bucket), Path::from_url_path(key).ok()?))
        })?;

        let holders = self.peers_with(object);
        // A new client loads the system's certificates, which must not count against the peer's timeout.
        let clients: Vec<_> = holders.iter().map(|address| self.client(address, &bucket)).collect();
        let fetch = |(address, client): (Arc<str>, Option<AnyStore>)| {
            let key = key.clone();
            let options =
                GetOptions { range: options.range.clone(), head: options.head, ..GetOptions::default() };
            async move { Some((client?.get_opts(&key, options).await, address)) }
        };

        let mut untried = holders.iter().cloned().zip(clients);
        let mut unresponsive = holders.clone();
        let first = async {
            let mut responses = FuturesUnordered::new();
            loop {
                let holder = untried.next();
                let has_more = holder.is_some();
                responses.extend(holder.map(fetch));
                let (response, address) = tokio::select! {
                    response = responses.next() => match response {
                        Some(Some(response)) => response,
                        Some(None) => continue,
                        None if has_more => continue,
                        None => return None,
                    },
                    () = tokio::time::sleep(HEDGE_DELAY), if has_more => continue,
                };
                match response {
                    Ok(response) => return Some((response, address)),
                    // The peer is healthy, but does not have the chunk yet.
                    Err(object_store::Error::NotFound { .. }) => unresponsive.retain(|peer| *peer != address),
                    Err(_) => self.suspend(&address),
                }
            }
        };

        let response = tokio::time::timeout(PEER_TIMEOUT, first).await;
        if response.is_err() {
            for address in &unresponsive {
                self.suspend(address);
            }
        }
        response.ok().flatten()
    }

    fn suspend(&self, address: &str) {
        let until = Clock::system().monotonic().saturating_add(SUSPEND_DURATION);
        self.suspended.write().unwrap_or_else(PoisonError::into_inner).insert(address.into(), until);
    }

    fn client(&self, address: &Arc<str>, bucket: &str) -> Option<AnyStore> {
        let key = (Arc::clone(address), bucket.to_owned());
        let cached = self.clients.read().unwrap_or_else(PoisonError::into_inner).get(&key).cloned();
        if cached.is_some() {
            return cached;
        }
        let client = self.open_client(address, bucket)?;
        let mut clients = self.clients.write().unwrap_or_else(PoisonError::into_inner);
        Some(Arc::clone(clients.entry(key).or_insert(client)))
    }

    fn open_client(&self, address: &str, bucket: &str) -> Option<AnyStore> {
        let common = [("AWS_REGION", "us-east-1"), ("AWS_ALLOW_HTTP", "true")];
        let keys = match &self.key {
            Some((key, secret)) => {
                vec![("AWS_ACCESS_KEY_ID", key.as_str()), ("AWS_SECRET_ACCESS_KEY", secret)]
            }
            None => vec![("AWS_SKIP_SIGNATURE", "true")],
        };
        let variables = common.into_iter().chain(keys);
        let settings = buckets::Settings::from_variables(
            variables.map(|(name, value)| (name.to_owned(), value.to_owned())),
        );
        let access = BucketOptions {
            // A read timeout is needed, because a peer whose machine crashes in the middle of a response never closes
            // the connection.
            read_timeout: Some(READ_TIMEOUT),
            endpoint: Some(address.to_owned()),
            // Requests to a peer are not retried, because a failed read falls back to the object store.
            retry: RetryConfig { max_retries: 0, ..RetryConfig::default() },
            connector: BucketConnector::from_pem_files(&self.settings.source_options().ca_files).ok()?,
        };
        settings.open("s3", bucket, access).ok()
    }
}
