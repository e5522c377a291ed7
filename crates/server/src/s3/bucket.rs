//! `OpenBucket`: a served bucket, assembled from its store, the bucket cache, fleet peers and snapshot files.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use buckets::{Outage, key_to_path};
use cli::process::exit::{CommandError, CommandResult};
use cli::terminal::notes::Notes;
use host::Disk;
use object_cache::{Cache, CachedStore, Copies};
use object_store::{GetOptions, GetResult, ObjectStore};
use s3_endpoint::{Bucket, Lister, Paginator, WholeFolder};
use sealer::{LiveStore, Objects};
use sha2::{Digest, Sha256};
use streams::{CatalogBucket, Output, Task, path_in, without_alias};
use tokio::runtime::Handle;
use url::Url;

use crate::chunks::peers::fleet_peers::{FleetPeers, base_url, peer_bucket_name};
use crate::chunks::peers::layered_store::{AnyStore, Layer, LayeredStore};
use crate::chunks::peers::sources::{PeersFirst, StoreFirst};
use crate::chunks::worker::Worker;
use crate::config::NamedBucket;
use crate::config::ServerConfig;
use crate::config::location::STREAMS_BUCKET;
use crate::s3::bucket_health::BucketHealth;
use crate::s3::cache_eviction::eviction_loop;
use crate::s3::directory::key_to_file_path;
use crate::s3::listers::{
    CacheConsistentLister, ListingQuota, LiveLister, RemoteLister, listing_cache_bytes,
};
use crate::s3::source::{BucketSource, SourceKind};

/// The subdirectory of the bucket cache for each bucket's cached listings.
const LISTINGS_DIR: &str = "lists";

/// A served bucket. A reload reuses it unless its settings have changed.
#[derive(Debug)]
pub(super) struct OpenBucket {
    pub(super) argument: NamedBucket,
    pub(super) catalog_bucket: Arc<CatalogBucket>,
    pub(super) health: Arc<BucketHealth>,
    /// The bucket's name in Iceberg table locations.
    pub(super) alias: String,
    /// Serves the bucket's objects, and the snapshot files (Iceberg metadata and unsealed parts) that exist only on
    /// this server.
    pub(super) store: AnyStore,
    /// `store` together with its listings, as the S3 endpoint serves it.
    s3_bucket: Bucket,
    lister: Arc<dyn Lister>,
    /// The disk quota for cached listings. `None` if the served bucket is a local directory.
    pub(super) listing_quota: Option<ListingQuota>,
    /// The bucket name under which other workers of the fleet read this bucket, and a view of it that serves only this
    /// server's local copies.
    for_peers: Option<(String, Bucket)>,
    /// The bucket's name in the bucket cache. `None` if the served bucket is a local directory.
    pub(super) cache_name: Option<String>,
    pub(super) cached: CachedStore,
    _tasks: Option<[Task; 2]>,
}

/// A layer that serves the files of snapshots (Iceberg metadata and unsealed parts), which exist only on this server.
#[derive(Debug)]
struct SnapshotLayer {
    objects: Objects,
    url: String,
}

/// The storage that all served buckets share.
#[derive(Clone, Copy)]
pub(super) struct SharedStorage<'a> {
    pub(super) cache: &'a Cache,
    pub(super) cache_dir: &'a Path,
    /// The snapshot files (Iceberg metadata and unsealed parts), which exist only on this server.
    pub(super) objects: &'a Objects,
}

impl OpenBucket {
    pub(super) fn new(
        argument: &NamedBucket,
        source: BucketSource,
        config: &ServerConfig,
        worker: &Worker,
        shared: SharedStorage<'_>,
        runtime: &Handle,
    ) -> CommandResult<OpenBucket> {
        let SharedStorage { cache, cache_dir, objects } = shared;
        let NamedBucket { name, url } = argument;
        let is_remote = matches!(source.kind, SourceKind::Remote(_));
        let peers = if is_remote { worker.peers.as_ref() } else { None };
        let held = worker.local_files.as_ref().map(|held| Arc::new(held.for_bucket(url)) as Arc<dyn Copies>);
        let (cached, store, for_peers) = build_read_path(url, &source, cache, held, peers);

        let alias = alias_of(name);
        let layer = SnapshotLayer { objects: objects.clone(), url: format!("s3://{alias}") };
        let store: AnyStore = Arc::new(LayeredStore { layer, store });

        let (lister, plain, listing_quota): (Arc<dyn Lister>, _, _) = match &source.kind {
            SourceKind::Directory(directory) => {
                let lister = CacheConsistentLister {
                    lister: Paginator::new(directory.clone()),
                    cache: cached.clone(),
                    locate: key_to_file_path,
                };
                (Arc::new(lister), Bucket::new(Arc::clone(&store)).with_key_mapping(key_to_file_path), None)
            }
            SourceKind::Remote(lists) => {
                let lister = RemoteLister::new(url, lists.clone(), &source.store);
                let peer_listings = peers.map(|peers| Arc::clone(peers).listing_fetcher(url));
                let quota = ListingQuota::new(cache, listing_cache_bytes(config.cache_size));
                let bucket = Bucket::new(Arc::clone(&store)).with_null_version(url.scheme() == "s3").remote(
                    Arc::clone(&source.store),
                    Arc::clone(&source.outage),
                    open_listings_dir(cache_dir, &source.name)?,
                    quota.clone(),
                    peer_listings,
                );
                (
                    Arc::new(CacheConsistentLister { lister, cache: cached.clone(), locate: key_to_path }),
                    bucket,
                    Some(quota),
                )
            }
        };
        let mut plain = plain.with_lister(Arc::clone(&lister));
        if name == STREAMS_BUCKET && is_remote {
            plain = plain.with_key_mapping(|key| key_to_path(&without_alias(key)));
        } else if name == STREAMS_BUCKET {
            plain = plain.with_key_mapping(|key| key_to_file_path(&without_alias(key)));
        }

        let state = Arc::new(BucketHealth::new(name, url, source.outage));
        let watch = || {
            let watch = Arc::clone(&state).monitor(Arc::clone(&source.store), Notes::new(&config.settings));
            let compare = eviction_loop(cache.clone(), source.name.clone(), Arc::clone(&source.store));
            [Task::spawn(runtime, watch), Task::spawn(runtime, compare)]
        };
        let tasks = is_remote.then(watch);

        let catalogued =
            CatalogBucket::new(name.clone(), alias.clone(), url.clone(), source.store, config.stale_max);
        let for_peers = for_peers.map(|(name, bucket)| (name, bucket.for_peers(&plain)));
        Ok(OpenBucket {
            argument: argument.clone(),
            catalog_bucket: Arc::new(catalogued),
            health: state,
            alias,
            store,
            s3_bucket: plain,
            lister,
            listing_quota,
            for_peers,
            cache_name: is_remote.then_some(source.name),
            cached,
            _tasks: tasks,
        })
    }

    /// Returns the S3 buckets to serve, by name. If the dataset of `--plan` is inside this bucket, the listings also
    /// include its unsealed records.
    pub(super) fn s3_buckets(
        &self,
        dataset: Option<&Arc<Output>>,
        objects: &Objects,
    ) -> Vec<(String, Bucket)> {
        let live = dataset.and_then(|output| {
            let plan = output.known_plan()?;
            let output = Arc::clone(output);
            let prefix = path_in(&Url::parse(&plan.store).ok()?, &self.argument.url)?;
            let store = (Arc::clone(&self.store), &*format!("s3://{}", self.alias));
            let folder = if prefix.as_ref().is_empty() { String::new() } else { format!("{prefix}/") };
            let live = LiveStore::over(
                store,
                (prefix, plan.layout),
                objects.clone(),
                Arc::new(move || output.snapshot()),
            );
            let lists = LiveLister {
                live: Paginator::new(WholeFolder(Arc::new(live))),
                folder,
                fallback: Arc::clone(&self.lister),
            };
            Some(self.s3_bucket.clone().with_uncached_lister(Arc::new(lists)))
        });
        let bucket = live.unwrap_or_else(|| self.s3_bucket.clone());
        let names = [self.argument.name.clone(), self.alias.clone()];
        names.into_iter().map(|name| (name, bucket.clone())).chain(self.for_peers.clone()).collect()
    }
}

impl Layer for SnapshotLayer {
    async fn get(
        &self,
        store: &AnyStore,
        location: &object_store::path::Path,
        options: GetOptions,
    ) -> object_store::Result<GetResult> {
        match self.objects.get(&format!("{}/{location}", self.url), location, &options).await {
            Some(found) => found,
            None => store.get_opts(location, options).await,
        }
    }
}

/// Builds a bucket's read path. Returns the cached store, the store that S3 clients read, and, in a fleet, the name and
/// bucket that peers read.
fn build_read_path(
    url: &Url,
    source: &BucketSource,
    cache: &Cache,
    held: Option<Arc<dyn Copies>>,
    peers: Option<&Arc<FleetPeers>>,
) -> (CachedStore, AnyStore, Option<(String, Bucket)>) {
    let store = Arc::clone(&source.store);
    let outage: &Arc<Outage> = &source.outage;
    let (store, copies): (AnyStore, _) = match &source.kind {
        SourceKind::Directory(files) => (
            Arc::new(LayeredStore { layer: files.clone(), store }),
            Some(Arc::new(files.clone()) as Arc<dyn Copies>),
        ),
        SourceKind::Remote(_) => (store, held),
    };
    let with_copies = |store: CachedStore| match &copies {
        Some(copies) => store.with_copies(Arc::clone(copies)),
        None => store,
    };
    let cached =
        |store| with_copies(CachedStore::new(cache, &source.name, store).with_outage(Arc::clone(outage)));
    let Some(peers) = peers else {
        let cached = cached(store);
        return (cached.clone(), Arc::new(cached), None);
    };
    let name = peer_bucket_name(url);
    let local: AnyStore =
        Arc::new(with_copies(CachedStore::new(cache, &name, Arc::clone(&store))).copies_only());
    let for_peers = (name, Bucket::new(Arc::clone(&local)));
    let peers_first = PeersFirst { peers: Arc::clone(peers), address: base_url(url).to_owned() };
    let cached = cached(Arc::new(LayeredStore { layer: peers_first.clone(), store }));
    let layer = StoreFirst { outage: Arc::clone(outage), local, peers: peers_first };
    (cached.clone(), Arc::new(LayeredStore { layer, store: Arc::new(cached) }), Some(for_peers))
}

/// Returns a bucket name that all query engines accept. `ClickHouse` requires 3 to 63 characters.
fn alias_of(name: &str) -> String {
    if (3..=63).contains(&name.len()) { name.to_owned() } else { format!("loghold-{}", short_digest(name)) }
}

fn short_digest(text: &str) -> String {
    hex::encode(Sha256::digest(text)).chars().take(16).collect()
}

/// Opens the directory in which a bucket's listings are cached for use during an outage.
fn open_listings_dir(cache_dir: &Path, bucket: &str) -> CommandResult<Disk> {
    let dir: PathBuf = cache_dir.join(LISTINGS_DIR).join(short_digest(bucket));
    Disk::open(&dir).map_err(|error| CommandError::io("opening the directory of cached listings", &error))
}
