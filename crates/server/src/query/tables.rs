//! Table access and authorization for one SQL query. The engine process is untrusted: it gets only the tables that the
//! client's token may read, and only the files that were listed for this query.

use std::collections::{BTreeSet, HashMap};
use std::ops::Range;
use std::sync::{Arc, Mutex};
use std::time::SystemTime;

use bytes::Bytes;
use host::{Clock, locked};
use query_wire::{
    AGGREGATES_BYTES_MAX, AggregatesKey, ColumnBounds, DataFile, EngineRequest, PAYLOAD_BYTES_MAX,
    QueryError, QueryErrorKind, READ_RANGES_MAX, TableList, TableSnapshot,
};
use sealer::TableFile;
use serde::Serialize;
use serde_json::Value;
use sha2::{Digest, Sha256};
use streams::{Catalog, OpenTable, Streams, table_of};

use crate::aggregate_cache::{CacheKey, Evictions};
use crate::auth::permissions::{Permissions, Scope};
use crate::query::columns_read::ColumnsRead;
use crate::query::described_tables::Descriptions;
use crate::query::reads::{FileReads, Reply};
use crate::query::row_filters::RowFilters;
use crate::query::spill_quota::SpillQuota;
use crate::s3::TableFiles;
use crate::views;

/// The limit on tables per query.
const TABLES_MAX: usize = 64;

/// The namespace and name of a table.
type TableKey = (String, String);

#[derive(Debug)]
pub(crate) struct QueryTables {
    pub(super) streams: Streams,
    catalog: Catalog,
    buckets: TableFiles,
    permissions: Arc<Permissions>,
    open: Mutex<Vec<(TableKey, Arc<OpenTable>)>>,
    /// The URL of each file that this query may read, by the opaque name that the engine gets instead of the URL.
    files: Mutex<HashMap<String, String>>,
    pub(crate) read: Arc<Mutex<TablesRead>>,
    /// The evictions from the cache of partial aggregates before the query began. `None` if it bypasses that cache.
    cache_evictions: Option<Evictions>,
    /// The name and SQL of a view that only this query sees, because it is being created.
    pub(crate) draft: Option<(String, String)>,
    /// What the catalog has told the client, if that is one of the `PostgreSQL` port.
    pub(crate) descriptions: Option<Arc<Descriptions>>,
    pub(crate) filters: RowFilters,
    /// Filled only for a stored query.
    pub(crate) trace: Option<Arc<Mutex<QueryTrace>>>,
}

/// What a query has read, which decides who else may see its result.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct TablesRead {
    tables: BTreeSet<TableKey>,
    /// Whether it has the names or the schemas of all tables.
    has_catalog: bool,
}

/// What a run of a stored query has seen.
#[derive(Debug, Default)]
pub(crate) struct QueryTrace {
    pub(crate) columns: ColumnsRead,
    /// When it has opened its last table. It has seen no row that was appended later.
    pub(crate) opened_at: Option<SystemTime>,
}

impl TablesRead {
    /// Returns whether the query has read some tables, and only those that a client may read.
    pub(crate) fn are_readable_with(&self, permissions: &Permissions, streams: &Streams) -> bool {
        let is_readable =
            |(namespace, name): &TableKey| permissions.can_read_table(streams, namespace, Some(name));
        !self.has_catalog && !self.tables.is_empty() && self.tables.iter().all(is_readable)
    }

    pub(crate) fn tables(&self) -> Vec<(String, String)> {
        self.tables.iter().cloned().collect()
    }

    pub(crate) fn first_stream(&self, streams: &Streams) -> Option<String> {
        let own = &streams.node_config()?.namespace;
        let mut tables = self.tables.iter().filter(|(namespace, _)| namespace == own);
        tables.find_map(|(_, name)| streams.name_of_table(name))
    }
}

fn json(value: &impl Serialize) -> Bytes {
    serde_json::to_vec(value).unwrap_or_default().into()
}

fn to_query_error(error: &streams::Error) -> QueryError {
    let cause = match error {
        streams::Error::NoDataset(_) => QueryErrorKind::NoTable,
        streams::Error::Unavailable(_) => QueryErrorKind::Busy,
        _ => QueryErrorKind::Table,
    };
    QueryError::new(cause, error.to_string())
}

impl QueryTables {
    pub(crate) fn new(
        streams: &Streams,
        catalog: &Catalog,
        buckets: TableFiles,
        permissions: Arc<Permissions>,
    ) -> QueryTables {
        QueryTables {
            streams: streams.clone(),
            catalog: catalog.clone(),
            cache_evictions: Some(buckets.aggregates.evictions()),
            buckets,
            permissions,
            open: Mutex::default(),
            files: Mutex::default(),
            read: Arc::default(),
            draft: None,
            descriptions: None,
            filters: RowFilters::default(),
            trace: None,
        }
    }

    /// Makes the query neither read nor fill the cache of partial aggregates.
    pub(crate) fn bypass_cache(&mut self) {
        self.cache_evictions = None;
    }

    pub(super) async fn handle(
        &self,
        request: EngineRequest,
        spill: &SpillQuota<'_>,
        reads: &FileReads,
    ) -> Result<Reply, QueryError> {
        if matches!(request, EngineRequest::Names | EngineRequest::List | EngineRequest::Schema(..)) {
            locked(&self.read).has_catalog = true;
        }
        let _share = match request {
            EngineRequest::Read(..) | EngineRequest::Aggregates(_) => None,
            _ => reads.reserved_share().await,
        };

        let bytes = match request {
            EngineRequest::Names => json(&self.names().await?),
            EngineRequest::List => json(&self.list().await?),
            EngineRequest::Schema(namespace, name) => json(&self.schema(&namespace, &name).await),
            EngineRequest::Table(namespace, name) => json(&self.table(namespace, &name).await?),
            EngineRequest::View(namespace, name) => json(&self.view(namespace.as_deref(), &name)?),
            EngineRequest::Files(table, bounded, read) => json(&self.files(table, bounded, read).await?),
            EngineRequest::Read(name, ranges) => return self.read(&name, &ranges, reads).await,
            EngineRequest::Aggregates(key) => self.cached_aggregates(&key).unwrap_or_default(),
            EngineRequest::SpillSpace(used) => spill.grant(used).await.map(|()| Bytes::new())?,
            EngineRequest::RecordColumns(namespace, name, columns) => {
                if let Some(descriptions) = &self.descriptions {
                    descriptions.record(&self.key_of(Some(namespace), &name), columns);
                }
                Bytes::new()
            }
            EngineRequest::RecordedColumns(namespace, name) => {
                let key = self.key_of(namespace, &name);
                json(&self.descriptions.as_ref().map_or_default(|descriptions| descriptions.recorded(&key)))
            }
        };
        Ok(bytes.into())
    }

    pub(super) fn cache_aggregates(&self, key: &AggregatesKey, aggregates: &[u8]) {
        if let Some(evictions) = self.cache_evictions
            && let Some(url) = self.url_of(&key.file)
            && aggregates.len() <= AGGREGATES_BYTES_MAX
        {
            self.buckets.aggregates.insert(self.cache_key(key), url, aggregates, evictions);
        }
    }

    fn cached_aggregates(&self, key: &AggregatesKey) -> Option<Bytes> {
        self.cache_evictions?;
        self.url_of(&key.file)?;
        self.buckets.aggregates.get(&self.cache_key(key))
    }

    /// Each token has entries of its own, because their content comes from an untrusted engine.
    fn cache_key(&self, key: &AggregatesKey) -> CacheKey {
        blake3::hash(format!("{:?} {key:?}", self.permissions).as_bytes()).into()
    }

    /// Makes the bucket cache revalidate the query's files. A query that has failed may have read a damaged one, whose
    /// repair the cache would otherwise never notice.
    pub(super) fn revalidate_files(&self) {
        let urls: Vec<String> = locked(&self.files).values().cloned().collect();
        for file in urls.iter().filter_map(|url| self.buckets.resolve(url)) {
            if let Some(cache) = file.immutable_in {
                cache.revalidate(&file.path);
            }
        }
    }

    fn url_of(&self, name: &str) -> Option<String> {
        locked(&self.files).get(name).cloned()
    }

    /// Releases all snapshots, so that the query can start again.
    pub(super) fn close_all(&self) {
        locked(&self.open).clear();
        *locked(&self.files) = HashMap::new();
    }

    fn local_namespace(&self) -> Option<&str> {
        self.streams.node_config().map(|site| site.namespace.as_str())
    }

    /// Returns the one key of a table that has several spellings.
    fn key_of(&self, namespace: Option<String>, name: &str) -> TableKey {
        let local = self.local_namespace().unwrap_or_default();
        match namespace {
            Some(namespace) if namespace != local => (namespace, name.to_owned()),
            _ => (local.to_owned(), table_of(name)),
        }
    }

    fn may_read(&self, namespace: &str, table: &str) -> bool {
        self.permissions.can_read_table(&self.streams, namespace, Some(table))
    }

    /// Returns the readable table names: first the streams' tables, then those of plans and buckets as
    /// `namespace.table`.
    async fn names(&self) -> Result<Vec<String>, QueryError> {
        let TableList { own: mut names, others, views, .. } = self.list().await?;
        names.extend(views.into_iter().map(|(name, _)| name));
        names.sort();
        names.extend(others.iter().map(|(namespace, table)| format!("{namespace}.{table}")));
        Ok(names)
    }

    async fn list(&self) -> Result<TableList, QueryError> {
        let catalog = &self.catalog;
        let mut list = TableList::default();
        if let Some(local) = self.local_namespace() {
            list.own_namespace = Some(local.to_owned());
            list.own = catalog.tables(local).await.map_err(|error| to_query_error(&error))?;
            list.own.retain(|table| self.may_read(local, table));
            list.own.sort_by_cached_key(|table| self.streams.creation_time_of_table(table));
            let views = views::visible(&self.streams, &self.permissions).unwrap_or_default().into_iter();
            list.views = views
                .filter(|view| !list.own.contains(&view.name))
                .map(|view| (view.name, view.sql))
                .collect();
        }
        let others =
            if self.permissions.allows_all(Scope::Read) { catalog.names().await } else { Vec::new() };
        for namespace in others.iter().filter(|namespace| Some(namespace.as_str()) != self.local_namespace())
        {
            if matches!(catalog.owner_of(namespace).await, Ok(None)) {
                let tables = catalog.tables(namespace).await.unwrap_or_default();
                list.others.extend(tables.into_iter().map(|table| (namespace.clone(), table)));
            }
        }
        Ok(list)
    }

    /// Returns the SQL of a view.
    fn view(&self, namespace: Option<&str>, name: &str) -> Result<Option<String>, QueryError> {
        let Some(local) = self.local_namespace() else { return Ok(None) };
        let name = table_of(name);
        match &self.draft {
            _ if namespace.is_some_and(|namespace| namespace != local) => Ok(None),
            Some((draft, sql)) if *draft == name => Ok(Some(sql.clone())),
            _ => {
                let view = views::find(&self.streams, &self.permissions, &name);
                Ok(view.map_err(|error| to_query_error(&error))?.map(|view| view.sql))
            }
        }
    }

    /// Returns a table's schema. An error is ignored, so that one damaged table does not keep a client from browsing the
    /// others. A query that reads the table reports it.
    async fn schema(&self, namespace: &str, name: &str) -> Option<Value> {
        if !self.may_read(namespace, name) {
            return None;
        }
        self.catalog.table_schema(namespace, name).await.ok()?
    }

    async fn table(&self, namespace: Option<String>, name: &str) -> Result<TableSnapshot, QueryError> {
        let full_name =
            namespace.as_ref().map_or_else(|| name.to_owned(), |namespace| format!("{namespace}.{name}"));
        // A table that the token may not read is reported as missing, so that its existence is not revealed.
        let limited = if self.permissions.allows_all(Scope::Read) { "" } else { " that this token may read" };
        let not_found =
            || QueryError::new(QueryErrorKind::NoTable, format!("there is no table {full_name}{limited}"));

        let namespace =
            namespace.or_else(|| self.local_namespace().map(str::to_owned)).ok_or_else(not_found)?;
        if !self.may_read(&namespace, name) {
            return Err(not_found());
        }

        let key = self.key_of(Some(namespace), name);
        let (count, existing) = {
            let open = locked(&self.open);
            let entry = open.iter().enumerate().find(|(_, (open_key, _))| *open_key == key);
            (open.len(), entry.map(|(index, (_, table))| (index, Arc::clone(table))))
        };
        if let Some((number, table)) = existing {
            return Ok(self.snapshot_of(&key, &table, number));
        }

        if count >= TABLES_MAX {
            return Err(QueryError::new(
                QueryErrorKind::Query,
                format!("a query can read at most {TABLES_MAX} tables"),
            ));
        }

        let table = self.open(&key).await?.ok_or_else(not_found)?;
        locked(&self.read).tables.insert(key.clone());
        if let Some(trace) = &self.trace {
            let mut trace = locked(trace);
            trace.opened_at = Some(Clock::system().wall());
            if let Some(shape) = table.shape().filter(|_| self.is_local(&key)) {
                trace.columns.add_table(&key.1, shape);
            }
        }
        let table = Arc::new(table);
        let number = {
            let mut open = locked(&self.open);
            open.push((key.clone(), Arc::clone(&table)));
            open.len() - 1
        };
        Ok(self.snapshot_of(&key, &table, number))
    }

    fn snapshot_of(&self, key: &TableKey, table: &OpenTable, number: usize) -> TableSnapshot {
        let condition = self.is_local(key).then(|| self.filters.condition_for(&key.1)).flatten();
        TableSnapshot {
            number,
            schema: table.schema(),
            uses_cache: self.cache_evictions.is_some(),
            condition,
        }
    }

    fn is_local(&self, (namespace, _): &TableKey) -> bool {
        self.local_namespace() == Some(namespace)
    }

    async fn open(&self, key: &TableKey) -> Result<Option<OpenTable>, QueryError> {
        let (namespace, name) = key;
        let catalog = &self.catalog;
        if let Some(owner) = catalog.owner_of(namespace).await.map_err(|error| to_query_error(&error))? {
            let address = owner.endpoints.and_then(|endpoints| endpoints.http).unwrap_or(owner.location);
            let message = format!("another server has the newest rows of the namespace {namespace}");
            return Err(QueryError::new(QueryErrorKind::Query, message).hint(format!(
                "query that server at {address}, or use an external engine with the catalog"
            )));
        }
        catalog.open_table(namespace, name).await.map_err(|error| to_query_error(&error))
    }

    /// The files get bounds for the field ids in `columns`. `names` has all columns that the scan reads.
    async fn files(
        &self,
        number: usize,
        columns: Vec<u32>,
        names: Vec<String>,
    ) -> Result<Vec<DataFile>, QueryError> {
        let unknown = || {
            QueryError::new(
                QueryErrorKind::Engine,
                "the query engine requested a table that it has not opened",
            )
        };
        let (key, table) = locked(&self.open).get(number).cloned().ok_or_else(unknown)?;
        if let Some(trace) = self.trace.as_ref().filter(|_| self.is_local(&key)) {
            locked(trace).columns.add_columns(&key.1, names);
        }
        let list = move || {
            table.files(&columns).into_iter().map(|file| describe_file(&table.location, &file)).unzip()
        };
        let (urls, files): (Vec<String>, Vec<DataFile>) =
            chunk_store::spawn_store_work(list).await.map_err(|_| unknown())?;
        locked(&self.files).extend(files.iter().map(|file| file.name.clone()).zip(urls));
        Ok(files)
    }

    async fn read(&self, name: &str, ranges: &[Range<u64>], reads: &FileReads) -> Result<Reply, QueryError> {
        let forbidden = || {
            QueryError::new(QueryErrorKind::Engine, "the query engine requested bytes that it may not read")
        };
        let url = self.url_of(name).ok_or_else(forbidden)?;
        let add = |sum: u64, range: &Range<u64>| sum.checked_add(range.end.checked_sub(range.start)?);
        let bytes = ranges.iter().try_fold(0, add).ok_or_else(forbidden)?;
        if bytes > PAYLOAD_BYTES_MAX as u64 || ranges.len() > READ_RANGES_MAX {
            return Err(forbidden());
        }
        let failed = |reason: &dyn std::fmt::Display| {
            QueryError::new(QueryErrorKind::Table, format!("the file {url} cannot be read: {reason}"))
        };
        let file = self.buckets.resolve(&url).ok_or_else(|| failed(&"its bucket is not served"))?;
        reads.read(&file, ranges).await.map_err(|error| failed(&error))
    }
}

/// Returns a file's URL, and its description for the engine, which has an opaque name instead of the URL.
fn describe_file(location: &str, file: &TableFile) -> (String, DataFile) {
    let url = format!("{location}/{}", file.name);
    let number = |bytes: &[u8]| bytes.try_into().ok().map(i64::from_le_bytes);
    let bounds = file.ranges.iter().filter_map(|range| {
        Some(ColumnBounds {
            column: range.column,
            least: number(&range.least)?,
            greatest: number(&range.greatest)?,
        })
    });
    let name = hex::encode(Sha256::digest(format!("{} {url}", file.chunk)));
    (url, DataFile { name, bytes: file.bytes, rows: file.rows, bounds: bounds.collect() })
}
