//! `Catalog`: resolves namespace and table names for query engines.
//!
//! The catalog covers the tables of named streams, the outputs of plans, and sealed stores discovered by searching the
//! served buckets. A failing bucket or store affects only its own datasets.

mod bucket;
mod json_hints;
mod names;
mod namespace;
mod sealed;
mod search;
mod shared_store;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use host::{Disk, locked};
use sealer::{IcebergTable, Store};

use crate::catalog::bucket::SearchState;
pub use crate::catalog::bucket::{CatalogBucket, path_in};
use crate::catalog::names::{FoundStore, NameMap, StoreRef};
use crate::catalog::namespace::Contents;
pub use crate::catalog::namespace::{Namespace, OpenTable, without_alias};
use crate::catalog::sealed::SealedDataset;
use crate::catalog::search::search;
use crate::catalog::shared_store::SharedStore;
use crate::condition::{Condition, ConditionKind};
use crate::error::Error;
use crate::file_check;
use crate::metadata::name::RECORDS;
use crate::metadata::owner::Owner;
use crate::output::Output;
use crate::registry::Streams;
use crate::stream::Stream;

/// A listing of all datasets searches a bucket for sealed stores again if its last search is older than this.
const SEARCH_MAX_AGE_FOR_LIST: Duration = Duration::from_secs(30);
/// A lookup of an unknown name searches a bucket for sealed stores again if its last search is older than this.
const SEARCH_MAX_AGE_FOR_LOOKUP: Duration = Duration::from_secs(1);
/// While no query is waiting, a bucket is searched for sealed stores again if its last search is older than this.
const SEARCH_MAX_AGE_IN_BACKGROUND: Duration = Duration::from_mins(10);

/// How long a request waits while a bucket is searched for sealed stores. After the timeout, the search continues in
/// the background.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a request waits for a bucket's first search for sealed stores, while no dataset names are known.
const FIRST_SEARCH_TIMEOUT: Duration = Duration::from_secs(20);

/// The file that persists the `NameMap` (namespace names to stores) across restarts.
const NAMES_FILE: &str = "names.json";
const NAMES_BYTES_MAX: u64 = 64 << 20;

/// Resolves namespace and table names to datasets. Cloning is cheap.
#[derive(Clone, Debug)]
pub struct Catalog(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    streams: Streams,
    /// The store of the named streams. Its namespaces shadow datasets of the same name.
    store: Option<SharedStore>,
    /// The directory that holds the persisted `NameMap` (namespace names to stores). Locked while the map is written.
    disk: Mutex<Option<Disk>>,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    buckets: Vec<Arc<CatalogBucket>>,
    names: NameMap,
    /// Namespace names that were loaded from disk at startup, and whose stores this process has not yet found in a
    /// bucket.
    inherited: Vec<String>,
    /// A cache of the namespaces requested so far, each with the bucket that it is read from.
    opened: HashMap<String, (Arc<CatalogBucket>, Arc<Namespace>)>,
}

impl Catalog {
    /// Creates a catalog without buckets. Names are persisted on `disk`, so that they refer to the same stores after a
    /// restart. May block on disk I/O.
    ///
    /// Engines see the store of the named streams under the name `bucket`. While that store is unreachable, cached
    /// metadata of other servers' tables is served for up to `stale_max`.
    pub fn new(streams: &Streams, disk: Option<Disk>, bucket: &str, stale_max: Duration) -> Catalog {
        let shared = SharedStore::new(streams, bucket, stale_max);
        let saved = disk
            .as_ref()
            .and_then(|disk| disk.open_file(NAMES_FILE.as_ref()).ok()?.read_all(NAMES_BYTES_MAX).ok());
        let names: NameMap = saved.and_then(|bytes| serde_json::from_slice(&bytes).ok()).unwrap_or_default();
        let state = State { inherited: names.0.keys().cloned().collect(), names, ..State::default() };
        Catalog(Arc::new(Shared {
            streams: streams.clone(),
            store: shared,
            disk: Mutex::new(disk),
            state: Mutex::new(state),
        }))
    }

    /// Replaces the served buckets. Cached namespaces of buckets that remain are kept.
    pub fn set_buckets(&self, buckets: Vec<Arc<CatalogBucket>>) {
        let mut state = locked(&self.0.state);
        state.opened.retain(|_, (opened_in, _)| buckets.iter().any(|bucket| Arc::ptr_eq(opened_in, bucket)));
        state.buckets = buckets;
    }

    /// Returns the names of all namespaces, in order.
    pub async fn names(&self) -> Vec<String> {
        let mut names = BTreeSet::from_iter(self.dataset_names().await);
        if let Some(shared) = &self.0.store {
            names.extend(shared.namespaces().await);
        }
        names.into_iter().collect()
    }

    /// Checks that the namespace `name` exists.
    ///
    /// # Errors
    /// [`Error::NoDataset`], with whatever the catalog knows about the name.
    pub async fn ensure_namespace(&self, name: &str) -> Result<(), Error> {
        if self.shared_store_for(name).await.is_none() {
            self.namespace(name).await?;
        }
        Ok(())
    }

    /// Returns the names of the tables in a namespace.
    ///
    /// # Errors
    /// Those of [`Catalog::load`].
    pub async fn tables(&self, namespace: &str) -> Result<Vec<String>, Error> {
        match self.shared_store_for(namespace).await {
            Some(shared) => shared.tables(namespace).await,
            None => self.namespace(namespace).await?.tables().await,
        }
    }

    /// Returns whether a namespace has a table, without loading it.
    ///
    /// # Errors
    /// Those of [`Catalog::load`].
    pub async fn has_table(&self, namespace: &str, table: &str) -> Result<bool, Error> {
        match self.shared_store_for(namespace).await {
            Some(shared) => shared.has_table(namespace, table).await,
            None => Ok(self.tables(namespace).await?.iter().any(|name| name == table)),
        }
    }

    /// Loads a table, and returns it with the URL of the folder that contains all its objects. Returns `None` if the
    /// namespace has no such table.
    ///
    /// # Errors
    /// Those of [`Catalog::ensure_namespace`] and of [`Namespace::load`].
    pub async fn load(&self, namespace: &str, table: &str) -> Result<Option<(IcebergTable, String)>, Error> {
        let Some((dataset, table)) = self.resolve_table(namespace, table).await? else { return Ok(None) };
        Ok(dataset.load(table).await?.map(|table| (table, dataset.iceberg_location().to_owned())))
    }

    /// Like [`Catalog::load`], but returns the table's snapshot itself, for a query engine that needs no Iceberg
    /// manifests.
    ///
    /// # Errors
    /// Those of [`Catalog::load`].
    pub async fn open_table(&self, namespace: &str, table: &str) -> Result<Option<OpenTable>, Error> {
        let Some((dataset, table)) = self.resolve_table(namespace, table).await? else { return Ok(None) };
        dataset.open(table).await
    }

    /// Like [`Catalog::open_table`], but returns only the table's Iceberg schema, and keeps no snapshot.
    ///
    /// # Errors
    /// Those of [`Catalog::load`].
    pub async fn table_schema(
        &self,
        namespace: &str,
        table: &str,
    ) -> Result<Option<serde_json::Value>, Error> {
        let Some((dataset, table)) = self.resolve_table(namespace, table).await? else { return Ok(None) };
        dataset.schema(table).await
    }

    /// Returns the dataset that would contain `table`, and the table's name within that dataset.
    async fn resolve_table<'t>(
        &self,
        namespace: &str,
        table: &'t str,
    ) -> Result<Option<(Arc<Namespace>, &'t str)>, Error> {
        Ok(match self.shared_store_for(namespace).await {
            Some(shared) => shared.dataset(namespace, table).await?.map(|dataset| (dataset, RECORDS)),
            None => Some((self.namespace(namespace).await?, table)),
        })
    }

    /// Returns the namespaces of the named streams, whose tables may be in the store as Iceberg tables.
    pub async fn stream_namespaces(&self) -> Vec<String> {
        let Some(shared) = &self.0.store else { return Vec::new() };
        BTreeSet::from_iter(shared.namespaces().await).into_iter().collect()
    }

    /// Returns the tables of a namespace that are in the store as Iceberg tables. Does not need the namespace's owner.
    ///
    /// # Errors
    /// [`Error::NoDataset`] for an unknown namespace; those of the store.
    pub async fn published_tables(&self, namespace: &str) -> Result<Vec<String>, Error> {
        self.stream_store_for(namespace).await?.published_tables(namespace).await
    }

    /// Returns the URL and the content of the latest metadata file of such a table.
    ///
    /// # Errors
    /// Those of [`Catalog::published_tables`].
    pub async fn published_metadata(
        &self,
        namespace: &str,
        table: &str,
    ) -> Result<Option<(String, Bytes)>, Error> {
        self.stream_store_for(namespace).await?.published_metadata(namespace, table).await
    }

    async fn stream_store_for(&self, namespace: &str) -> Result<&SharedStore, Error> {
        let missing = || Error::NoDataset(format!("the store has no namespace {namespace}"));
        self.shared_store_for(namespace).await.ok_or_else(missing)
    }

    /// Returns the server that owns `namespace`, unless it is this one. Only the owner can serve records that are not
    /// sealed yet.
    ///
    /// # Errors
    /// Fails if the object store does.
    pub async fn owner_of(&self, namespace: &str) -> Result<Option<Owner>, Error> {
        match &self.0.store {
            Some(shared) => shared.owner_of(namespace).await,
            None => Ok(None),
        }
    }

    async fn shared_store_for(&self, namespace: &str) -> Option<&SharedStore> {
        let shared = self.0.store.as_ref()?;
        shared.has_namespace(namespace).await.then_some(shared)
    }

    async fn dataset_names(&self) -> Vec<String> {
        self.search(SEARCH_MAX_AGE_FOR_LIST).await;
        let mut state = locked(&self.0.state);
        let live = self.name_outputs(&mut state);
        let exists = |name: &&String| live.contains_key(*name) || state.bucket_of(name).is_some();
        state.names.0.keys().filter(exists).cloned().collect()
    }

    /// Returns the dataset called `name`.
    ///
    /// # Errors
    /// [`Error::NoDataset`], with whatever the catalog knows about the name; [`Error::Unavailable`] if a bucket has never
    /// been reachable.
    pub async fn namespace(&self, name: &str) -> Result<Arc<Namespace>, Error> {
        if let Some(namespace) = self.open(name, true)? {
            return Ok(namespace);
        }
        self.search(SEARCH_MAX_AGE_FOR_LOOKUP).await;
        self.open(name, false)?.ok_or_else(|| locked(&self.0.state).not_found_error(name))
    }

    /// Opens the namespace `name`, or returns it from the cache.
    ///
    /// `is_before_search` means that the caller has not yet searched the buckets for sealed stores. A name that is
    /// known only from the `NameMap` persisted before a restart then gives `None`, because its store may no longer
    /// exist.
    fn open(&self, name: &str, is_before_search: bool) -> Result<Option<Arc<Namespace>>, Error> {
        let mut state = locked(&self.0.state);
        let output = self.name_outputs(&mut state).remove(name);
        let is_unconfirmed =
            output.is_none() && is_before_search && state.inherited.iter().any(|inherited| inherited == name);
        if is_unconfirmed {
            return Ok(None);
        }

        let Some(store_ref) = state.names.0.get(name) else { return Ok(None) };
        let found = state
            .buckets
            .iter()
            .filter(|bucket| output.is_some() || !bucket.is_known_to_lack(store_ref))
            .find_map(|bucket| Some((Arc::clone(bucket), bucket.path_of(&store_ref.url)?)));
        let Some((bucket, path)) = found else { return Ok(None) };
        let location = format!("s3://{}/{path}", bucket.alias).trim_end_matches('/').to_owned();

        let is_same = |namespace: &Namespace| match (&namespace.contents, &output) {
            (Contents::Live(cached), Some(output)) => Arc::ptr_eq(cached, output),
            (contents, output) => matches!(contents, Contents::Sealed(_)) && output.is_none(),
        };
        if let Some((_, cached)) = state.opened.get(name)
            && cached.location() == location
            && is_same(cached)
        {
            return Ok(Some(Arc::clone(cached)));
        }

        // All requests go through the bucket's existing client, so `location` only supplies the path prefix.
        let store = Store::of_client(&location, Arc::clone(&bucket.store))?;
        let streams = &self.0.streams;
        let contents = match output {
            Some(output) => Contents::Live(output),
            None => Contents::Sealed(SealedDataset::new(&store, bucket.is_directory(), streams.clock())),
        };
        let namespace =
            Arc::new(Namespace::new(location, store, contents, streams.objects(), bucket.max_staleness));
        state.opened.insert(name.to_owned(), (bucket, Arc::clone(&namespace)));
        Ok(Some(namespace))
    }

    /// Assigns a namespace name to each `Output` (the dataset that a plan derives from a log) whose store is in a
    /// served bucket. Returns those outputs by name.
    fn name_outputs(&self, state: &mut State) -> BTreeMap<String, Arc<Output>> {
        let mut live = BTreeMap::new();
        for output in self.0.streams.logs().iter().flat_map(Stream::outputs) {
            let Some(plan) = output.known_plan() else { continue };
            let found = state.buckets.iter().find_map(|bucket| Some((bucket, bucket.path_of(&plan.store)?)));
            let Some((bucket, path)) = found else { continue };
            let store = StoreRef { url: bucket.url_of(&path), dataset: plan.dataset.clone() };
            if !state.names.0.values().any(|assigned| *assigned == store) {
                if live.contains_key(&plan.dataset) {
                    state.names.assign_found(&[FoundStore {
                        bucket: bucket.name.clone(),
                        path: path.to_string(),
                        store: store.clone(),
                    }]);
                } else {
                    state.names.assign_planned(plan.dataset.clone(), store.clone());
                }
            }
            // The plan's store may hold a dataset whose name differs from the one in the plan. Bind that name to the
            // plan's `Output` too, so that queries under it fail rather than silently omit the log's unsealed records.
            let belongs_to_output = |assigned: &StoreRef| {
                *assigned == store || (assigned.url == store.url && bucket.contains(assigned))
            };
            for (name, _) in state.names.0.iter().filter(|(_, assigned)| belongs_to_output(assigned)) {
                live.entry(name.clone()).or_insert_with(|| Arc::clone(&output));
            }
        }
        live
    }

    /// Searches for sealed stores in each bucket whose last search is older than `age_max`. New stores get namespace
    /// names, in bucket order.
    async fn search(&self, age_max: Duration) {
        let buckets = locked(&self.0.state).buckets.clone();
        join_all(buckets.iter().map(|bucket| self.search_bucket(bucket, age_max))).await;
        let before = locked(&self.0.state).names.clone();
        let names = {
            let mut state = locked(&self.0.state);
            self.name_outputs(&mut state);
            state.name_found_stores();
            state.names.clone()
        };
        if names != before {
            let catalog = self.clone();
            drop(tokio::task::spawn_blocking(move || catalog.save_names()).await);
        }
    }

    async fn search_bucket(&self, bucket: &Arc<CatalogBucket>, age_max: Duration) {
        let task_bucket = Arc::clone(bucket);
        let clock = self.0.streams.clock().clone();
        let has_names = !locked(&self.0.state).names.0.is_empty();
        let timeout = match &*locked(&bucket.last_search) {
            SearchState { is_unreachable: true, .. } => Duration::ZERO,
            SearchState { stores: None, .. } if !has_names => FIRST_SEARCH_TIMEOUT,
            _ => SEARCH_TIMEOUT,
        };
        if timeout.is_zero() && bucket.searched_at.try_lock().is_err() {
            return;
        }
        let searching = tokio::spawn(async move {
            let mut searched_at = Arc::clone(&task_bucket.searched_at).lock_owned().await;
            if searched_at.is_none_or(|at| clock.monotonic().saturating_sub(at) >= age_max) {
                let found = search(&task_bucket.store).await;
                task_bucket.record_search(found.ok(), searched_at.is_none());
                *searched_at = Some(clock.monotonic());
            }
        });
        if tokio::time::timeout(timeout, searching).await.is_err() && bucket.searched_at.try_lock().is_err() {
            locked(&bucket.last_search).is_unreachable = true;
        }
    }

    fn save_names(&self) {
        let disk = locked(&self.0.disk);
        let json = serde_json::to_vec(&locked(&self.0.state).names).unwrap_or_default();
        if let Some(disk) = disk.as_ref()
            && let Err(error) = disk.publish_file(NAMES_FILE.as_ref(), &json)
        {
            tracing::warn!(%error, "the dataset names cannot be saved for the next start");
        }
    }

    /// Returns health conditions for sealed datasets that could not be loaded or have missing files. Does not block.
    pub fn health(&self) -> Vec<Condition> {
        let remote_failures = self.0.store.as_ref().map_or_default(SharedStore::failures);
        let state = locked(&self.0.state);
        let unreadable = state.buckets.iter().flat_map(|bucket| {
            let reasons = locked(&bucket.last_search).unreadable.clone();
            reasons
                .into_iter()
                .map(|reason| format!("a dataset in the bucket {} cannot be read: {reason}", bucket.name))
        });
        let sealed =
            || state.opened.iter().filter_map(|(name, (_, namespace))| Some((name, namespace.sealed()?)));
        let failures = sealed()
            .filter_map(|(name, sealed)| Some((name.clone(), sealed.failure()?)))
            .chain(remote_failures);
        let failing =
            failures.map(|(name, reason)| format!("the rows of {name} cannot be queried: {reason}"));
        let mut messages: Vec<String> = unreadable.chain(failing).collect();
        messages.sort();
        let incomplete = sealed()
            .filter_map(|(name, sealed)| file_check::missing_files_condition(name, &sealed.missing_files()));
        messages
            .into_iter()
            .map(|message| ConditionKind::TableFailing.with_message(message))
            .chain(incomplete)
            .collect()
    }

    /// Preloads the table metadata of `store`, so that its tables can be queried even if the store is unreachable at
    /// the first query.
    pub async fn preload(&self, store: &str) {
        let is_served = locked(&self.0.state).buckets.iter().any(|bucket| bucket.path_of(store).is_some());
        let url = store.trim_end_matches('/');
        let name = || {
            locked(&self.0.state)
                .names
                .0
                .iter()
                .find(|(_, store)| store.url == url)
                .map(|(name, _)| name.clone())
        };
        if !is_served || name().is_some_and(|name| locked(&self.0.state).opened.contains_key(&name)) {
            return;
        }
        self.search(SEARCH_MAX_AGE_IN_BACKGROUND).await;
        if let Some(name) = name()
            && let Ok(Some(namespace)) = self.open(&name, false)
        {
            // Ignore a failure to preload the tables: it is reported as a health condition, and the load is retried
            // later.
            drop(namespace.tables().await);
        }
    }

    /// Rechecks the sealed datasets that have been queried, so that health conditions appear and clear without further
    /// queries.
    pub async fn recheck(&self) {
        if let Some(shared) = &self.0.store {
            shared.recheck();
        }
        let buckets = {
            let state = locked(&self.0.state);
            state
                .opened
                .values()
                .filter_map(|(_, namespace)| namespace.sealed())
                .for_each(SealedDataset::check_in_background);
            state.buckets.clone()
        };
        if buckets.iter().any(|bucket| !locked(&bucket.last_search).unreadable.is_empty()) {
            self.search(SEARCH_MAX_AGE_FOR_LOOKUP).await;
        }
    }
}

impl State {
    /// Returns the bucket that contains the store of the namespace `name`, unless the last scan of that bucket for
    /// sealed stores proved that the store is gone.
    fn bucket_of(&self, name: &str) -> Option<&Arc<CatalogBucket>> {
        let store = self.names.0.get(name)?;
        self.buckets
            .iter()
            .find(|bucket| bucket.path_of(&store.url).is_some() && !bucket.is_known_to_lack(store))
    }

    /// Assigns namespace names to the sealed stores found in the buckets. A name that was persisted before a restart is
    /// released if its store is gone or no longer served.
    fn name_found_stores(&mut self) {
        for name in std::mem::take(&mut self.inherited) {
            match self.bucket_of(&name).map(|bucket| locked(&bucket.last_search).stores.is_some()) {
                None => drop(self.names.0.remove(&name)),
                Some(false) => self.inherited.push(name),
                Some(true) => {}
            }
        }
        for bucket in &self.buckets {
            let found = |store: StoreRef| {
                Some(FoundStore {
                    bucket: bucket.name.clone(),
                    path: bucket.path_of(&store.url)?.to_string(),
                    store,
                })
            };
            let stores = locked(&bucket.last_search).stores.clone().unwrap_or_default();
            self.names.assign_found(&stores.into_iter().filter_map(found).collect::<Vec<_>>());
        }
    }

    fn not_found_error(&self, name: &str) -> Error {
        let others: Vec<&str> = self.names.names_for_dataset(name).filter(|other| *other != name).collect();
        let unreachable = self.buckets.iter().find(|bucket| locked(&bucket.last_search).is_unreachable);
        if let Some(bucket) = unreachable
            && locked(&bucket.last_search).stores.is_none()
        {
            return Error::unavailable(format!(
                "the bucket {} does not respond, so it is unknown whether it has a dataset {name}",
                bucket.name
            ));
        }
        Error::NoDataset(match (self.names.0.get(name), unreachable) {
            (Some(store), _) => format!("the dataset {name} is no longer in {}", store.url),
            _ if !others.is_empty() => {
                format!("several stores have a dataset {name}: they are called {}", others.join(" and "))
            }
            (_, Some(bucket)) => {
                format!("no dataset {name} is known, and the bucket {} does not respond", bucket.name)
            }
            _ => format!("the served buckets have no dataset {name}"),
        })
    }
}
