//! `OpenBucket`: a served bucket, assembled from its store, the bucket cache, fleet peers and snapshot files.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use buckets::{Outage, plain_path};
use host::Disk;
use object_cache::{Cache, CachedStore, Copies};
use object_store::{GetOptions, GetResult, ObjectStore};
use s3_endpoint::{Bucket, Lister, Walked, WholeFolder};
use sealer::{LiveStore, Objects};
use sha2::{Digest, Sha256};
use streams::{CatalogBucket, Output, Task, path_in};
use tokio::runtime::Handle;
use url::Url;

use crate::args::serve::BucketArgument;
use crate::process::exit::{Failure, Outcome};
use crate::server::chosen::Chosen;
use crate::server::peers::layered_store::{AnyStore, Layer, LayeredStore};
use crate::server::peers::neighbours::{Neighbours, address_of, name_among_workers};
use crate::server::peers::workers::{StoreFirst, WorkersFirst};
use crate::server::s3::bucket_state::BucketState;
use crate::server::s3::dead_copies::keep_comparing;
use crate::server::s3::directory::location_of;
use crate::server::s3::lists::{AsCached, ListRoom, LiveLists, RemoteLists, room_for_lists};
use crate::server::s3::source::{Kind, Source};
use crate::server::worker::Worker;
use crate::terminal::notes::Notes;

/// The subdirectory of the bucket cache for each bucket's cached listings.
const PAGES_DIR: &str = "lists";

/// A served bucket. A reload reuses it unless its settings have changed.
#[derive(Debug)]
pub(super) struct OpenBucket {
    pub(super) argument: BucketArgument,
    pub(super) catalogued: Arc<CatalogBucket>,
    pub(super) state: Arc<BucketState>,
    /// The bucket's name in Iceberg table locations.
    pub(super) alias: String,
    /// Serves the bucket's objects, and the files of snapshots.
    pub(super) store: AnyStore,
    /// `store` together with its listings, as the S3 endpoint serves it.
    plain: Bucket,
    lister: Arc<dyn Lister>,
    /// The disk quota for cached listings. `None` for a directory.
    pub(super) list_room: Option<ListRoom>,
    /// The name and the local-only view under which fleet peers read the bucket.
    for_others: Option<(String, Bucket)>,
    /// The bucket's name in the bucket cache. `None` for a directory.
    pub(super) cached_as: Option<String>,
    pub(super) cached: CachedStore,
    _watching: Option<[Task; 2]>,
}

/// A layer that serves the files of snapshots (Iceberg metadata and unsealed parts), which exist only on this server.
#[derive(Debug)]
struct OfSnapshots {
    objects: Objects,
    url: String,
}

/// The storage that all served buckets share.
#[derive(Clone, Copy)]
pub(super) struct SharedStorage<'a> {
    pub(super) cache: &'a Cache,
    pub(super) cache_dir: &'a Path,
    /// The files of snapshots.
    pub(super) objects: &'a Objects,
}

impl OpenBucket {
    pub(super) fn new(
        argument: &BucketArgument,
        source: Source,
        config: &Chosen,
        worker: &Worker,
        shared: SharedStorage<'_>,
        runtime: &Handle,
    ) -> Outcome<OpenBucket> {
        let SharedStorage { cache, cache_dir, objects } = shared;
        let BucketArgument { name, url } = argument;
        let is_remote = matches!(source.kind, Kind::Remote(_));
        let peers = if is_remote { worker.neighbours.as_ref() } else { None };
        let held = worker.held.as_ref().map(|held| Arc::new(held.below(url)) as Arc<dyn Copies>);
        let (cached, store, for_peers) = cached(url, &source, cache, held, peers);
        let alias = alias_of(name);
        let layer = OfSnapshots { objects: objects.clone(), url: format!("s3://{alias}") };
        let store: AnyStore = Arc::new(LayeredStore { layer, store });
        let (lister, plain, listing_quota): (Arc<dyn Lister>, _, _) = match &source.kind {
            Kind::Directory(directory) => {
                let lister = AsCached {
                    lister: Walked::new(directory.clone()),
                    cache: cached.clone(),
                    locate: location_of,
                };
                (Arc::new(lister), Bucket::new(Arc::clone(&store)).located_by(location_of), None)
            }
            Kind::Remote(lists) => {
                let lister = RemoteLists::new(url, lists.clone(), &source.store);
                let peer_listings = peers.map(|peers| Arc::clone(peers).lists(url));
                let quota = ListRoom::new(cache, room_for_lists(config.arguments.cache_size));
                let bucket = Bucket::new(Arc::clone(&store)).with_null_version(url.scheme() == "s3").remote(
                    Arc::clone(&source.store),
                    Arc::clone(&source.outage),
                    pages_dir(cache_dir, &source.name)?,
                    quota.clone(),
                    peer_listings,
                );
                (
                    Arc::new(AsCached { lister, cache: cached.clone(), locate: plain_path }),
                    bucket,
                    Some(quota),
                )
            }
        };
        let plain = plain.listed_by(Arc::clone(&lister));
        let state = Arc::new(BucketState::new(name, url, source.outage));
        let watch = || {
            let watch = Arc::clone(&state).watch(Arc::clone(&source.store), Notes::new(&config.settings));
            let compare = keep_comparing(cache.clone(), source.name.clone(), Arc::clone(&source.store));
            [Task::start(runtime, watch), Task::start(runtime, compare)]
        };
        let tasks = is_remote.then(watch);
        let catalogued = CatalogBucket::new(
            [name.clone(), alias.clone()],
            url.clone(),
            source.store,
            config.arguments.stale_max,
        );
        let for_peers = for_peers.map(|(name, bucket)| (name, bucket.for_others(&plain)));
        Ok(OpenBucket {
            argument: argument.clone(),
            catalogued: Arc::new(catalogued),
            state,
            alias,
            store,
            plain,
            lister,
            list_room: listing_quota,
            for_others: for_peers,
            cached_as: is_remote.then_some(source.name),
            cached,
            _watching: tasks,
        })
    }

    /// Returns the S3 buckets to serve, by name. If the dataset of `--plan` is inside this bucket, the listings also
    /// include its unsealed records.
    pub(super) fn served(&self, dataset: Option<&Arc<Output>>, objects: &Objects) -> Vec<(String, Bucket)> {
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
            let lists = LiveLists {
                live: Walked::new(WholeFolder(Arc::new(live))),
                folder,
                others: Arc::clone(&self.lister),
            };
            Some(self.plain.clone().with_fresh_lists(Arc::new(lists)))
        });
        let bucket = live.unwrap_or_else(|| self.plain.clone());
        let names = [self.argument.name.clone(), self.alias.clone()];
        names.into_iter().map(|name| (name, bucket.clone())).chain(self.for_others.clone()).collect()
    }
}

impl Layer for OfSnapshots {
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
fn cached(
    url: &Url,
    source: &Source,
    cache: &Cache,
    held: Option<Arc<dyn Copies>>,
    peers: Option<&Arc<Neighbours>>,
) -> (CachedStore, AnyStore, Option<(String, Bucket)>) {
    let store = Arc::clone(&source.store);
    let outage: &Arc<Outage> = &source.outage;
    let (store, copies): (AnyStore, _) = match &source.kind {
        Kind::Directory(files) => (
            Arc::new(LayeredStore { layer: files.clone(), store }),
            Some(Arc::new(files.clone()) as Arc<dyn Copies>),
        ),
        Kind::Remote(_) => (store, held),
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
    let name = name_among_workers(url);
    let local: AnyStore =
        Arc::new(with_copies(CachedStore::new(cache, &name, Arc::clone(&store))).copies_only());
    let for_peers = (name, Bucket::new(Arc::clone(&local)));
    let peers_first = WorkersFirst { neighbours: Arc::clone(peers), address: address_of(url).to_owned() };
    let cached = cached(Arc::new(LayeredStore { layer: peers_first.clone(), store }));
    let layer = StoreFirst { outage: Arc::clone(outage), here: local, others: peers_first };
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
fn pages_dir(cache_dir: &Path, bucket: &str) -> Outcome<Disk> {
    let dir: PathBuf = cache_dir.join(PAGES_DIR).join(short_digest(bucket));
    Disk::open(&dir).map_err(|error| Failure::io("opening the directory of lists", &error))
}
