//! `OpenBucket`: a store with the cache before it, and how engines get to see it.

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

/// A directory in the cache, for the last known listings of each bucket.
const PAGES_DIR: &str = "lists";

/// A bucket that is served. It stays as it is over a reload that does not concern it.
#[derive(Debug)]
pub(super) struct OpenBucket {
    pub(super) argument: BucketArgument,
    pub(super) catalogued: Arc<CatalogBucket>,
    pub(super) state: Arc<BucketState>,
    /// The name of the bucket in the locations of tables.
    pub(super) alias: String,
    /// Its objects and the files of snapshots.
    pub(super) store: AnyStore,
    /// The same with its listings.
    plain: Bucket,
    lister: Arc<dyn Lister>,
    /// `None` for a directory.
    pub(super) list_room: Option<ListRoom>,
    /// The name under which other workers read it, and what they get.
    for_others: Option<(String, Bucket)>,
    /// The name under which the cache has its objects. `None` for a directory.
    pub(super) cached_as: Option<String>,
    pub(super) cached: CachedStore,
    _watching: Option<[Task; 2]>,
}

/// The files of snapshots, which no bucket has.
#[derive(Debug)]
struct OfSnapshots {
    objects: Objects,
    url: String,
}

impl OpenBucket {
    pub(super) fn new(
        argument: &BucketArgument,
        source: Source,
        (chosen, worker): (&Chosen, &Worker),
        (cache, cache_dir, objects): (&Cache, &Path, &Objects),
        runtime: &Handle,
    ) -> Outcome<OpenBucket> {
        let (BucketArgument { name, url }, is_remote) = (argument, matches!(source.kind, Kind::Remote(_)));
        let neighbours = worker.neighbours.as_ref().filter(|_| is_remote);
        let held = worker.held.as_ref().map(|held| Arc::new(held.below(url)) as Arc<dyn Copies>);
        let (cached, store, for_others) = cached(url, &source, cache, held, neighbours);
        let alias = alias_of(name);
        let layer = OfSnapshots { objects: objects.clone(), url: format!("s3://{alias}") };
        let store: AnyStore = Arc::new(LayeredStore { layer, store });
        let (lister, plain, list_room): (Arc<dyn Lister>, _, _) = match &source.kind {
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
                let others = neighbours.map(|neighbours| Arc::clone(neighbours).lists(url));
                let room = ListRoom::new(cache, room_for_lists(chosen.arguments.cache_size));
                let bucket = Bucket::new(Arc::clone(&store)).with_null_version(url.scheme() == "s3").remote(
                    (Arc::clone(&source.store), Arc::clone(&source.outage)),
                    (pages_dir(cache_dir, &source.name)?, room.clone()),
                    others,
                );
                (Arc::new(AsCached { lister, cache: cached.clone(), locate: plain_path }), bucket, Some(room))
            }
        };
        let plain = plain.listed_by(Arc::clone(&lister));
        let state = Arc::new(BucketState::new(name, url, source.outage));
        let watch = || {
            let watch = Arc::clone(&state).watch(Arc::clone(&source.store), Notes::new(&chosen.settings));
            let compare = keep_comparing(cache.clone(), source.name.clone(), Arc::clone(&source.store));
            [Task::start(runtime, watch), Task::start(runtime, compare)]
        };
        let watching = is_remote.then(watch);
        let catalogued = CatalogBucket::new(
            [name.clone(), alias.clone()],
            url.clone(),
            source.store,
            chosen.arguments.stale_max,
        );
        let for_others = for_others.map(|(name, bucket)| (name, bucket.for_others(&plain)));
        Ok(OpenBucket {
            argument: argument.clone(),
            catalogued: Arc::new(catalogued),
            state,
            alias,
            store,
            plain,
            lister,
            list_room,
            for_others,
            cached_as: is_remote.then_some(source.name),
            cached,
            _watching: watching,
        })
    }

    /// Returns what the endpoint serves of it, by name. If the served dataset lies in it, its listings have the
    /// unsealed records too.
    pub(super) fn served(&self, dataset: Option<&Arc<Output>>, objects: &Objects) -> Vec<(String, Bucket)> {
        let live = dataset.and_then(|output| {
            let (plan, output) = (output.known_plan()?, Arc::clone(output));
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

/// Returns the cache before a store, the store as engines read it, and as other workers do if there are any.
fn cached(
    url: &Url,
    source: &Source,
    cache: &Cache,
    held: Option<Arc<dyn Copies>>,
    neighbours: Option<&Arc<Neighbours>>,
) -> (CachedStore, AnyStore, Option<(String, Bucket)>) {
    let (store, outage): (_, &Arc<Outage>) = (Arc::clone(&source.store), &source.outage);
    let (store, copies): (AnyStore, _) = match &source.kind {
        Kind::Directory(files) => (
            Arc::new(LayeredStore { layer: files.clone(), store }),
            Some(Arc::new(files.clone()) as Arc<dyn Copies>),
        ),
        Kind::Remote(_) => (store, held),
    };
    let with_copies = |store: CachedStore| copies.iter().cloned().fold(store, CachedStore::with_copies);
    let cached =
        |store| with_copies(CachedStore::new(cache, &source.name, store).with_outage(Arc::clone(outage)));
    let Some(neighbours) = neighbours else {
        let cached = cached(store);
        return (cached.clone(), Arc::new(cached), None);
    };
    let name = name_among_workers(url);
    let here: AnyStore =
        Arc::new(with_copies(CachedStore::new(cache, &name, Arc::clone(&store))).copies_only());
    let for_others = (name, Bucket::new(Arc::clone(&here)));
    let others = WorkersFirst { neighbours: Arc::clone(neighbours), address: address_of(url).to_owned() };
    let cached = cached(Arc::new(LayeredStore { layer: others.clone(), store }));
    let layer = StoreFirst { outage: Arc::clone(outage), here, others };
    (cached.clone(), Arc::new(LayeredStore { layer, store: Arc::new(cached) }), Some(for_others))
}

/// Returns a name for a bucket that all engines take. `ClickHouse` wants 3 to 63 characters.
fn alias_of(name: &str) -> String {
    if (3..=63).contains(&name.len()) { name.to_owned() } else { format!("loghold-{}", short_digest(name)) }
}

fn short_digest(text: &str) -> String {
    hex::encode(Sha256::digest(text)).chars().take(16).collect()
}

/// Returns the directory that keeps a bucket's listings for an outage.
fn pages_dir(cache_dir: &Path, bucket: &str) -> Outcome<Disk> {
    let dir: PathBuf = cache_dir.join(PAGES_DIR).join(short_digest(bucket));
    Disk::open(&dir).map_err(|error| Failure::io("opening the directory of lists", &error))
}
