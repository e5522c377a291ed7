//! `Catalog`: the datasets that engines can read, by name. These are the tables of the named streams, the outputs of
//! plans, and the sealed stores that are found in the buckets. A bucket or a store that fails affects only its own datasets.

mod bucket;
mod names;
mod namespace;
mod sealed;
mod search;
mod shared_store;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::join_all;
use host::{Disk, locked};
use sealer::{IcebergTable, Store};

use crate::catalog::bucket::Searched;
pub use crate::catalog::bucket::{CatalogBucket, path_in};
use crate::catalog::names::{Found, Named, Names};
use crate::catalog::namespace::Contents;
pub use crate::catalog::namespace::{Namespace, OpenTable};
use crate::catalog::sealed::Sealed;
use crate::catalog::search::search;
use crate::catalog::shared_store::SharedStore;
use crate::condition::{Concern, Condition};
use crate::error::Error;
use crate::file_check;
use crate::output::Output;
use crate::registry::Streams;
use crate::site::claim::Owner;
use crate::site::name::RECORDS;
use crate::stream::Stream;

/// How old the search of a bucket may be: for a list of all datasets, and when a name is not known.
const SEARCH_EVERY: Duration = Duration::from_secs(30);
const SEARCH_AGAIN: Duration = Duration::from_secs(1);
/// The same while no query waits for it.
const SEARCH_UNASKED: Duration = Duration::from_mins(10);

/// How long a request waits for a search, and for the first one of a bucket. The search goes on without it.
const SEARCH_MAX: Duration = Duration::from_secs(3);
const FIRST_SEARCH_MAX: Duration = Duration::from_secs(20);

/// The file with the names, and a size that it never has.
const NAMES: &str = "names.json";
const NAMES_BYTES_MAX: u64 = 64 << 20;

/// The datasets by name. Cloning is cheap.
#[derive(Clone, Debug)]
pub struct Catalog(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    streams: Streams,
    /// Its namespaces come before datasets of the same names.
    named: Option<SharedStore>,
    /// Where the names are kept for the next start. Locked while they are written.
    disk: Mutex<Option<Disk>>,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    buckets: Vec<Arc<CatalogBucket>>,
    names: Names,
    /// The names that an earlier process gave, and whose stores this one has not found yet.
    inherited: Vec<String>,
    /// The namespaces that were asked for, with the bucket that each is read in.
    opened: HashMap<String, (Arc<CatalogBucket>, Arc<Namespace>)>,
}

impl Catalog {
    /// Returns a catalog without buckets. It keeps its names in a directory, so that they mean the same after a
    /// restart. May wait for the disk.
    ///
    /// Engines read the store of the named streams as `bucket`. While it does not answer, what is known of other daemons' tables
    /// counts for `stale_max`.
    pub fn new(streams: &Streams, disk: Option<Disk>, bucket: &str, stale_max: Duration) -> Catalog {
        let shared = SharedStore::new(streams, bucket, stale_max);
        let read = disk
            .as_ref()
            .and_then(|disk| disk.open_file(NAMES.as_ref()).ok()?.read_all(NAMES_BYTES_MAX).ok());
        let names: Names = read.and_then(|bytes| serde_json::from_slice(&bytes).ok()).unwrap_or_default();
        let state = State { inherited: names.0.keys().cloned().collect(), names, ..State::default() };
        Catalog(Arc::new(Shared {
            streams: streams.clone(),
            named: shared,
            disk: Mutex::new(disk),
            state: Mutex::new(state),
        }))
    }

    /// Replaces the buckets. What is known of those that stay is kept.
    pub fn set_buckets(&self, buckets: Vec<Arc<CatalogBucket>>) {
        let mut state = locked(&self.0.state);
        state.opened.retain(|_, (own, _)| buckets.iter().any(|bucket| Arc::ptr_eq(own, bucket)));
        state.buckets = buckets;
    }

    /// Returns the names of all namespaces, in order.
    pub async fn names(&self) -> Vec<String> {
        let mut names = BTreeSet::from_iter(self.datasets().await);
        if let Some(shared) = &self.0.named {
            names.extend(shared.namespaces().await);
        }
        names.into_iter().collect()
    }

    /// Checks that there is a namespace of this name.
    ///
    /// # Errors
    /// [`Error::NoDataset`], which says what is known of the name.
    pub async fn expect_namespace(&self, name: &str) -> Result<(), Error> {
        if self.shared_with(name).await.is_some() { Ok(()) } else { self.namespace(name).await.map(drop) }
    }

    /// Returns the names of the tables in a namespace.
    ///
    /// # Errors
    /// Those of [`Catalog::load`].
    pub async fn tables(&self, namespace: &str) -> Result<Vec<String>, Error> {
        match self.shared_with(namespace).await {
            Some(shared) => shared.tables(namespace).await,
            None => self.namespace(namespace).await?.tables().await,
        }
    }

    /// Returns whether a namespace has a table, without loading it.
    ///
    /// # Errors
    /// Those of [`Catalog::load`].
    pub async fn has_table(&self, namespace: &str, table: &str) -> Result<bool, Error> {
        match self.shared_with(namespace).await {
            Some(shared) => shared.has_table(namespace, table).await,
            None => Ok(self.tables(namespace).await?.iter().any(|known| known == table)),
        }
    }

    /// Returns a table, and the URL of the folder with all its objects. `None` if the namespace has no such table.
    ///
    /// # Errors
    /// Those of [`Catalog::expect_namespace`] and of [`Namespace::load`].
    pub async fn load(&self, namespace: &str, table: &str) -> Result<Option<(IcebergTable, String)>, Error> {
        let Some((dataset, table)) = self.dataset_with(namespace, table).await? else { return Ok(None) };
        Ok(dataset.load(table).await?.map(|table| (table, dataset.location().to_owned())))
    }

    /// Like [`Catalog::load`], for an engine that needs no manifests.
    ///
    /// # Errors
    /// Those of [`Catalog::load`].
    pub async fn open_table(&self, namespace: &str, table: &str) -> Result<Option<OpenTable>, Error> {
        let Some((dataset, table)) = self.dataset_with(namespace, table).await? else { return Ok(None) };
        dataset.open(table).await
    }

    /// Returns the dataset that may have a table, and the name of the table there.
    async fn dataset_with<'t>(
        &self,
        namespace: &str,
        table: &'t str,
    ) -> Result<Option<(Arc<Namespace>, &'t str)>, Error> {
        Ok(match self.shared_with(namespace).await {
            Some(shared) => shared.dataset(namespace, table).await?.map(|dataset| (dataset, RECORDS)),
            None => Some((self.namespace(namespace).await?, table)),
        })
    }

    /// Returns the daemon that has a namespace, if that is another one. Only it has the records that are not sealed.
    ///
    /// # Errors
    /// Those of the store.
    pub async fn owner_of(&self, namespace: &str) -> Result<Option<Owner>, Error> {
        match &self.0.named {
            Some(shared) => shared.owner_of(namespace).await,
            None => Ok(None),
        }
    }

    async fn shared_with(&self, namespace: &str) -> Option<&SharedStore> {
        let shared = self.0.named.as_ref()?;
        shared.has(namespace).await.then_some(shared)
    }

    async fn datasets(&self) -> Vec<String> {
        self.search(SEARCH_EVERY).await;
        let mut state = locked(&self.0.state);
        let live = self.name_outputs(&mut state);
        let is_there = |name: &&String| live.contains_key(*name) || state.bucket_of(name).is_some();
        state.names.0.keys().filter(is_there).cloned().collect()
    }

    /// Returns the dataset of this name.
    ///
    /// # Errors
    /// [`Error::NoDataset`], which says what is known of the name; [`Error::Later`] if a bucket has never answered.
    pub async fn namespace(&self, name: &str) -> Result<Arc<Namespace>, Error> {
        if let Some(namespace) = self.open(name, true)? {
            return Ok(namespace);
        }
        self.search(SEARCH_AGAIN).await;
        self.open(name, false)?.ok_or_else(|| locked(&self.0.state).why_not(name))
    }

    /// With `is_early`, a name of an earlier process does not count yet, because its store may be gone.
    fn open(&self, name: &str, is_early: bool) -> Result<Option<Arc<Namespace>>, Error> {
        let mut state = locked(&self.0.state);
        let output = self.name_outputs(&mut state).remove(name);
        let is_unsure = output.is_none() && is_early && state.inherited.iter().any(|known| known == name);
        let found = state.names.0.get(name).filter(|_| !is_unsure).and_then(|store| {
            let mut buckets = state.buckets.iter().filter(|bucket| output.is_some() || !bucket.lacks(store));
            buckets.find_map(|bucket| Some((Arc::clone(bucket), bucket.path_of(&store.url)?)))
        });
        let Some((bucket, path)) = found else { return Ok(None) };
        let location = format!("s3://{}/{path}", bucket.alias).trim_end_matches('/').to_owned();
        let is_same = |namespace: &Namespace| match (&namespace.contents, &output) {
            (Contents::Live(known), Some(output)) => Arc::ptr_eq(known, output),
            (contents, output) => matches!(contents, Contents::Sealed(_)) && output.is_none(),
        };
        if let Some((_, known)) =
            state.opened.get(name).filter(|(_, known)| known.location() == location && is_same(known))
        {
            return Ok(Some(Arc::clone(known)));
        }
        // The client is that of the bucket. The URL only adds the path.
        let store = Store::of_client(&location, Arc::clone(&bucket.store))?;
        let streams = &self.0.streams;
        let contents = output.map_or_else(
            || Contents::Sealed(Sealed::new(&store, bucket.is_directory(), streams.clock())),
            Contents::Live,
        );
        let namespace =
            Arc::new(Namespace::new((location, store), contents, streams.objects(), bucket.stale_max));
        state.opened.insert(name.to_owned(), (bucket, Arc::clone(&namespace)));
        Ok(Some(namespace))
    }

    /// Gives their names to the outputs whose stores are in the buckets, and returns them by these names.
    fn name_outputs(&self, state: &mut State) -> BTreeMap<String, Arc<Output>> {
        let mut live = BTreeMap::new();
        for output in self.0.streams.logs().iter().flat_map(Stream::outputs) {
            let Some(plan) = output.known_plan() else { continue };
            let found = state.buckets.iter().find_map(|bucket| Some((bucket, bucket.path_of(&plan.store)?)));
            let Some((bucket, path)) = found else { continue };
            let store = Named { url: bucket.url_of(&path), dataset: plan.dataset.clone() };
            if !state.names.0.values().any(|known| *known == store) {
                if live.contains_key(&plan.dataset) {
                    state.names.add(&[Found {
                        bucket: bucket.name.clone(),
                        path: path.to_string(),
                        store: store.clone(),
                    }]);
                } else {
                    state.names.plan(plan.dataset.clone(), store.clone());
                }
            }
            // A store that holds another dataset than its plan says must fail, and not answer without the log.
            let is_own = |known: &Named| *known == store || (known.url == store.url && bucket.has(known));
            for (name, _) in state.names.0.iter().filter(|(_, known)| is_own(known)) {
                live.entry(name.clone()).or_insert_with(|| Arc::clone(&output));
            }
        }
        live
    }

    /// Searches the buckets whose last search is older than this, and names what is new in them. Names are given
    /// in the order of the buckets.
    async fn search(&self, age_max: Duration) {
        let buckets = locked(&self.0.state).buckets.clone();
        join_all(buckets.iter().map(|bucket| self.search_in(bucket, age_max))).await;
        let before = locked(&self.0.state).names.clone();
        let names = {
            let mut state = locked(&self.0.state);
            self.name_outputs(&mut state);
            state.name_found();
            state.names.clone()
        };
        if names != before {
            let catalog = self.clone();
            drop(tokio::task::spawn_blocking(move || catalog.save()).await);
        }
    }

    async fn search_in(&self, bucket: &Arc<CatalogBucket>, age_max: Duration) {
        let (own, clock) = (Arc::clone(bucket), self.0.streams.clock().clone());
        let has_names = !locked(&self.0.state).names.0.is_empty();
        let patience = match &*locked(&bucket.seen) {
            Searched { is_away: true, .. } => Duration::ZERO,
            Searched { stores: None, .. } if !has_names => FIRST_SEARCH_MAX,
            _ => SEARCH_MAX,
        };
        if patience.is_zero() && bucket.searched_at.try_lock().is_err() {
            return;
        }
        let searching = tokio::spawn(async move {
            let mut searched_at = Arc::clone(&own.searched_at).lock_owned().await;
            if searched_at.is_none_or(|at| clock.monotonic().saturating_sub(at) >= age_max) {
                let found = search(&own.store).await;
                own.note(found.ok(), searched_at.is_none());
                *searched_at = Some(clock.monotonic());
            }
        });
        if tokio::time::timeout(patience, searching).await.is_err() && bucket.searched_at.try_lock().is_err()
        {
            locked(&bucket.seen).is_away = true;
        }
    }

    fn save(&self) {
        let disk = locked(&self.0.disk);
        let text = serde_json::to_vec(&locked(&self.0.state).names).unwrap_or_default();
        if let Some(Err(error)) = disk.as_ref().map(|disk| disk.publish_file(NAMES.as_ref(), &text)) {
            tracing::warn!(%error, "the names of the datasets cannot be kept for the next start");
        }
    }

    /// Returns the sealed datasets that could not be loaded, or that lack files. It waits for nothing.
    pub fn health(&self) -> Vec<Condition> {
        let of_others = self.0.named.as_ref().map(SharedStore::failures).unwrap_or_default();
        let state = locked(&self.0.state);
        let unreadable = state.buckets.iter().flat_map(|bucket| {
            let reasons = locked(&bucket.seen).unreadable.clone();
            reasons
                .into_iter()
                .map(|why| format!("a dataset in the bucket {} cannot be read: {why}", bucket.name))
        });
        let sealed =
            || state.opened.iter().filter_map(|(name, (_, namespace))| Some((name, namespace.sealed()?)));
        let failures =
            sealed().filter_map(|(name, sealed)| Some((name.clone(), sealed.failure()?))).chain(of_others);
        let failing = failures.map(|(name, why)| format!("the rows of {name} cannot be queried: {why}"));
        let mut all: Vec<String> = unreadable.chain(failing).collect();
        all.sort();
        let incomplete = sealed().filter_map(|(name, sealed)| file_check::condition(name, &sealed.missing()));
        all.into_iter().map(|what| Concern::TableFailing.because(what)).chain(incomplete).collect()
    }

    /// Reads the tables of a store before any query does, so that they can be queried while the store is away.
    pub async fn learn(&self, store: &str) {
        let is_served = locked(&self.0.state).buckets.iter().any(|bucket| bucket.path_of(store).is_some());
        let is_it = |known: &Named| known.url == store.trim_end_matches('/');
        let name = || {
            locked(&self.0.state).names.0.iter().find(|(_, known)| is_it(known)).map(|(name, _)| name.clone())
        };
        if !is_served || name().is_some_and(|name| locked(&self.0.state).opened.contains_key(&name)) {
            return;
        }
        self.search(SEARCH_UNASKED).await;
        if let Some(Ok(Some(namespace))) = name().map(|name| self.open(&name, false)) {
            // A failure becomes a condition, and is tried again.
            drop(namespace.tables().await);
        }
    }

    /// Checks the sealed datasets that were queried, so that a condition begins and ends without the next query.
    pub async fn look_again(&self) {
        self.0.named.iter().for_each(SharedStore::look_again);
        let buckets = {
            let state = locked(&self.0.state);
            state
                .opened
                .values()
                .filter_map(|(_, namespace)| namespace.sealed())
                .for_each(Sealed::check_aside);
            state.buckets.clone()
        };
        if buckets.iter().any(|bucket| !locked(&bucket.seen).unreadable.is_empty()) {
            self.search(SEARCH_AGAIN).await;
        }
    }
}

impl State {
    /// Returns the bucket in which a name's store is, unless it is known to be gone.
    fn bucket_of(&self, name: &str) -> Option<&Arc<CatalogBucket>> {
        let store = self.names.0.get(name)?;
        self.buckets.iter().find(|bucket| bucket.path_of(&store.url).is_some() && !bucket.lacks(store))
    }

    /// Names the stores that searches have found. A name of an earlier process is free again if its store is gone,
    /// or is not served any more.
    fn name_found(&mut self) {
        for name in std::mem::take(&mut self.inherited) {
            match self.bucket_of(&name).map(|bucket| locked(&bucket.seen).stores.is_some()) {
                None => drop(self.names.0.remove(&name)),
                Some(false) => self.inherited.push(name),
                Some(true) => {}
            }
        }
        for bucket in &self.buckets {
            let found = |store: Named| {
                Some(Found {
                    bucket: bucket.name.clone(),
                    path: bucket.path_of(&store.url)?.to_string(),
                    store,
                })
            };
            let stores = locked(&bucket.seen).stores.clone().unwrap_or_default();
            self.names.add(&stores.into_iter().filter_map(found).collect::<Vec<_>>());
        }
    }

    fn why_not(&self, name: &str) -> Error {
        let others: Vec<&str> = self.names.of_dataset(name).filter(|other| *other != name).collect();
        let away = self.buckets.iter().find(|bucket| locked(&bucket.seen).is_away);
        if let Some(bucket) = away.filter(|bucket| locked(&bucket.seen).stores.is_none()) {
            return Error::Later(format!(
                "the bucket {} does not answer, so it is not known whether it has a dataset {name}",
                bucket.name
            ));
        }
        Error::NoDataset(match (self.names.0.get(name), away) {
            (Some(store), _) => format!("the dataset {name} was in {}, and is not there any more", store.url),
            _ if !others.is_empty() => {
                format!("several stores have a dataset {name}: they are called {}", others.join(" and "))
            }
            (_, Some(bucket)) => {
                format!("no dataset {name} is known, and the bucket {} does not answer", bucket.name)
            }
            _ => format!("no dataset {name} is sealed into the buckets that are served"),
        })
    }
}
