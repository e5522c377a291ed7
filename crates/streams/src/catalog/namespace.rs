//! `Namespace`: serves the tables of one dataset to query engines.

use std::borrow::Cow;
use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::try_join_all;
use host::locked;
use sealer::{Dataset, IcebergManifests, IcebergTable, Objects, Store, TableFile};
use serde_json::Value;
use sha2::{Digest, Sha256};
use tokio::sync::{Mutex as AsyncMutex, Semaphore};

use crate::catalog::json_hints::add_json_hints;
use crate::catalog::sealed::SealedDataset;
use crate::error::Error;
use crate::output::Output;
use crate::task::blocking;

/// How many Parquet footers are read in the first batch. Queries can use the footers after each batch.
const FIRST_FOOTER_BATCH: usize = 256;
/// How many threads read Parquet footers from an object store.
const FOOTER_READERS: usize = 8;

/// How many uncached Parquet footers a query waits for, to learn the type of a column. Usually only a table's first chunk
/// has no ranges in its manifest.
const AWAITED_FOOTERS_MAX: usize = 8;

/// The limit on concurrent loads of one dataset. Further loads wait without a thread, and then reuse the cached work.
const LOADS_MAX: usize = 2;

/// The name of the folder within a table's own under which Iceberg engines see it, without its digits.
const ALIAS_PREFIX: &str = "of-";
const ALIAS_DIGITS: usize = 16;

/// Leaves room for the records that a log can lose in one leader epoch, which lasts half a second.
const SEQUENCES_PER_EPOCH: u64 = 1 << 24;

/// Returns the key of an object in the store of the named streams, for one that an Iceberg engine has asked for.
pub fn without_alias(key: &str) -> Cow<'_, str> {
    let is_alias =
        |name: &str| name.strip_prefix(ALIAS_PREFIX).is_some_and(|digits| digits.len() == ALIAS_DIGITS);
    match key.splitn(4, '/').collect::<Vec<_>>()[..] {
        [namespace, folder, alias, rest] if is_alias(alias) => format!("{namespace}/{folder}/{rest}").into(),
        _ => key.into(),
    }
}

/// One dataset in a bucket that engines can read.
#[derive(Debug)]
pub struct Namespace {
    /// The URL of the folder that contains all objects of the dataset, as engines see it.
    location: String,
    /// The same for Iceberg engines, which must be able to tell the tables of two servers apart.
    iceberg_location: String,
    store: Store,
    pub(super) contents: Contents,
    objects: Objects,
    pub(super) max_staleness: Duration,
    load_permits: Arc<Semaphore>,
    table_caches: Mutex<HashMap<String, Arc<TableMetadataCache>>>,
}

#[derive(Debug)]
pub(super) enum Contents {
    Live(Arc<Output>),
    Sealed(SealedDataset),
}

/// The Iceberg manifests and Parquet footers that are cached between loads of one table.
#[derive(Debug, Default)]
struct TableMetadataCache {
    manifests: Mutex<IcebergManifests>,
    /// Held by the background task that reads the table's Parquet footers, so that only one such task runs at a time.
    footer_lock: Arc<AsyncMutex<()>>,
}

/// A snapshot of a table. All its files stay readable for [`Objects::KEPT_FOR`].
#[derive(Debug)]
pub struct OpenTable {
    /// The URL of the folder that contains all objects of the table.
    pub location: String,
    name: String,
    schema: Value,
    dataset: Dataset,
    cache: Arc<TableMetadataCache>,
}

/// Converts a table, given by its name and a snapshot, into the form that the caller of a table load asked for. Runs on
/// the blocking thread that took the snapshot.
type ConvertTable<T> = fn(&Namespace, String, Dataset) -> Result<Option<T>, Error>;

impl OpenTable {
    /// Returns the table's Iceberg schema, in which a column has `"fits-long": true` if [`Dataset::fits_long`].
    /// It also has the keys of renamed fields, and marks the columns of JSON.
    pub fn schema(&self) -> Value {
        self.schema.clone()
    }

    /// Returns the inferred schema, if the table has one.
    pub fn shape(&self) -> Option<&sealer::Shape> {
        self.dataset.shape()
    }

    /// Returns the table's data files, with value ranges for the field ids in `columns`. May block while manifests are
    /// built.
    pub fn files(&self, columns: &[u32]) -> Vec<TableFile> {
        self.dataset.files_of(&self.name, columns, &locked(&self.cache.manifests).footers)
    }
}

impl Namespace {
    pub(super) fn new(
        location: String,
        store: Store,
        contents: Contents,
        objects: &Objects,
        stale_max: Duration,
    ) -> Namespace {
        let objects = objects.clone();
        let loads = Arc::new(Semaphore::new(LOADS_MAX));
        Namespace {
            iceberg_location: location.clone(),
            location,
            store,
            contents,
            objects,
            max_staleness: stale_max,
            load_permits: loads,
            table_caches: Mutex::default(),
        }
    }

    /// Returns the URL of the folder that contains all objects of the dataset, as engines see it.
    pub fn location(&self) -> &str {
        &self.location
    }

    /// Gives Iceberg engines a location that no other stream has. [`without_alias`] maps its keys back.
    pub(super) fn with_alias(self, identity: &str) -> Namespace {
        let digest = hex::encode(Sha256::digest(identity));
        Namespace {
            iceberg_location: format!("{}/{ALIAS_PREFIX}{digest:.ALIAS_DIGITS$}", self.location),
            ..self
        }
    }

    pub(super) fn iceberg_location(&self) -> &str {
        &self.iceberg_location
    }

    /// Returns the dataset if it is read from sealed chunks alone, or `None` if this process also has its log.
    pub(super) fn sealed(&self) -> Option<&SealedDataset> {
        if let Contents::Sealed(sealed) = &self.contents { Some(sealed) } else { None }
    }

    /// Returns the table names. The tables of a plan are listed even before the first record, and while the store is
    /// failing.
    ///
    /// # Errors
    /// Those of [`Namespace::load`].
    pub async fn tables(self: &Arc<Self>) -> Result<Vec<String>, Error> {
        let names = |dataset: &Dataset| dataset.all_tables().map(str::to_owned).collect();
        match &self.contents {
            Contents::Sealed(sealed) => Ok(names(&sealed.load(self.max_staleness).await?)),
            Contents::Live(output) => {
                let output = Arc::clone(output);
                blocking(move || Ok(output.table_names()?)).await
            }
        }
    }

    /// Returns a table with every record that was acknowledged before this call, or `None` if there is no such table.
    /// All its files stay readable for the grace period, and at least for [`Objects::KEPT_FOR`].
    ///
    /// # Errors
    /// [`Error::Tables`] if the store is damaged or unreachable, or the log does not continue it.
    pub async fn load(self: &Arc<Self>, name: &str) -> Result<Option<IcebergTable>, Error> {
        self.with_table(name, |namespace, name, dataset| {
            namespace.open_snapshot(&name, &dataset);
            namespace.to_iceberg(&name, &dataset)
        })
        .await
    }

    /// Like [`Namespace::load`], for an engine that needs only the table's schema and data files, and no Iceberg
    /// manifests.
    pub(super) async fn open(self: &Arc<Self>, name: &str) -> Result<Option<OpenTable>, Error> {
        self.with_table(name, |namespace, name, dataset| {
            let schema = namespace.schema_of(&name, &dataset).unwrap_or_default();
            namespace.open_snapshot(&name, &dataset);
            let location = namespace.location.clone();
            let cache = namespace.cache_of(&name);
            Ok(Some(OpenTable { location, name, schema, dataset, cache }))
        })
        .await
    }

    /// Returns [`OpenTable::schema`]. Unlike [`Namespace::open`], it keeps no file readable.
    pub(super) async fn schema(self: &Arc<Self>, name: &str) -> Result<Option<Value>, Error> {
        self.with_table(name, |namespace, name, dataset| Ok(namespace.schema_of(&name, &dataset))).await
    }

    fn cache_of(&self, table: &str) -> Arc<TableMetadataCache> {
        Arc::clone(locked(&self.table_caches).entry(table.to_owned()).or_default())
    }

    /// Blocks while it reads the footers that decide whether a column fits in a long. If they cannot be read, it does not.
    fn schema_of(&self, table: &str, dataset: &Dataset) -> Option<Value> {
        let mut schema = dataset.schema_of(table)?;
        if let Some(shape) = dataset.shape() {
            add_json_hints(&mut schema, shape);
        }
        let mut columns = dataset.large_integer_columns(table);
        if columns.is_empty() {
            return Some(schema);
        }
        let cache = self.cache_of(table);
        let missing = locked(&cache.manifests).footers.missing(table, dataset);
        if (1..=AWAITED_FOOTERS_MAX).contains(&missing.len())
            && let Ok(footers) = dataset.footers(table, &self.footer_store(), &missing)
        {
            locked(&cache.manifests).footers.add(footers);
        }
        columns.retain(|column| dataset.fits_long(table, *column, &locked(&cache.manifests).footers));
        for field in schema.get_mut("fields")?.as_array_mut()?.iter_mut().filter_map(Value::as_object_mut) {
            if columns.iter().any(|column| field.get("id").is_some_and(|id| *id == *column)) {
                field.insert("fits-long".to_owned(), true.into());
            }
        }
        Some(schema)
    }

    async fn with_table<T: Send + 'static>(
        self: &Arc<Self>,
        name: &str,
        convert: ConvertTable<T>,
    ) -> Result<Option<T>, Error> {
        match &self.contents {
            Contents::Sealed(sealed) => {
                self.with_table_of(sealed.load(self.max_staleness).await?, name, convert).await
            }
            Contents::Live(output) => {
                output.fail_fast_if_unresponsive(self.with_table_of(Dataset::default(), name, convert)).await
            }
        }
    }

    /// Opens a table on a blocking thread. If this process has the dataset's log, it takes a new snapshot and ignores
    /// `sealed`. Otherwise it opens the table in `sealed`.
    async fn with_table_of<T: Send + 'static>(
        self: &Arc<Self>,
        sealed: Dataset,
        name: &str,
        convert: ConvertTable<T>,
    ) -> Result<Option<T>, Error> {
        let permit = Arc::clone(&self.load_permits).acquire_owned().await;
        let namespace = Arc::clone(self);
        let name = name.to_owned();
        blocking(move || {
            let dataset = if let Contents::Live(output) = &namespace.contents {
                output.promoted_snapshot()?
            } else {
                sealed
            };
            let exists = dataset.all_tables().any(|table| table == name);
            let result = if exists { convert(&namespace, name, dataset) } else { Ok(None) };
            drop(permit);
            result
        })
        .await
    }

    /// Opens a table of `dataset`: keeps the files of its head (the unsealed records) readable, and starts reading the
    /// uncached Parquet footers in the background.
    fn open_snapshot(&self, name: &str, dataset: &Dataset) {
        let described = self.cache_of(name);
        self.objects.keep_head(&self.location, dataset);
        // Listing the uncached Parquet footers visits every chunk, so it is skipped while a task is already reading
        // footers.
        if let Ok(reading) = Arc::clone(&described.footer_lock).try_lock_owned() {
            let missing = locked(&described.manifests).footers.missing(name, dataset);
            if !missing.is_empty() {
                let store = self.footer_store();
                let cache = Arc::clone(&described);
                let name = name.to_owned();
                let dataset = dataset.clone();
                // Parquet footers are read in the background, so that queries do not wait for them. After an error, the
                // next query restarts the read.
                tokio::spawn(async move {
                    let _reading = reading;
                    cache.read_footers(&store, name, dataset, &missing).await
                });
            }
        }
    }

    fn to_iceberg(&self, name: &str, dataset: &Dataset) -> Result<Option<IcebergTable>, Error> {
        let cache = self.cache_of(name);
        let mut manifests = locked(&cache.manifests);
        let mut objects = self.objects.clone();
        if let Contents::Live(output) = &self.contents {
            // A start, a failover or a truncation may lose records, and begins a leader epoch.
            manifests.sequence_offset = u64::from(output.first_epoch().unsigned_abs()) * SEQUENCES_PER_EPOCH;
            objects = objects.keeping_for(output.grace());
        }
        let table = dataset.iceberg(name, &self.iceberg_location, &mut manifests);
        drop(manifests);

        if let Some(table) = &table {
            objects.keep_head(&self.location, dataset);
            objects.keep_table(&self.location, table)?;
        }
        Ok(table)
    }

    /// Returns the store to read Parquet footers from. For a live dataset in a local directory, that is the `Store` of
    /// its `Output`, which reads files directly, whereas the bucket's client switches threads for each read.
    fn footer_store(&self) -> Store {
        match &self.contents {
            Contents::Live(output)
                if let Ok((_, store, _)) = output.plan_store_and_log()
                    && store.url().starts_with("file:") =>
            {
                store
            }
            _ => self.store.clone(),
        }
    }
}

impl TableMetadataCache {
    async fn read_footers(
        &self,
        store: &Store,
        table: String,
        dataset: Dataset,
        missing: &[usize],
    ) -> Result<(), Error> {
        let shared = Arc::new((table, dataset));
        let mut rest = missing;
        let mut batch_len = FIRST_FOOTER_BATCH;
        // Read Parquet footers from a local directory on one thread: there is no request latency to hide, so more
        // threads would only take CPU from queries.
        let threads = if store.url().starts_with("file:") { 1 } else { FOOTER_READERS };
        while !rest.is_empty() {
            let (batch, after) = rest.split_at(batch_len.min(rest.len()));
            let readers = batch.chunks(batch.len().div_ceil(threads)).map(|indexes| {
                let shared = Arc::clone(&shared);
                let store = store.clone();
                let indexes = indexes.to_vec();
                blocking(move || {
                    let (table, dataset) = &*shared;
                    Ok::<_, Error>(dataset.footers(table, &store, &indexes)?)
                })
            });
            for footers in try_join_all(readers).await? {
                locked(&self.manifests).footers.add(footers);
            }
            // The Iceberg manifests are rebuilt after each batch of footers, so the batch size doubles to limit the
            // rebuilds.
            rest = after;
            batch_len *= 2;
        }
        let (_, dataset) = &*shared;
        locked(&self.manifests).footers.finish(dataset);
        Ok(())
    }
}
