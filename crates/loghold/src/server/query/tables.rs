//! Table access and authorization for one SQL query. The engine process is untrusted: it gets only the tables that the
//! client's token may read, and only the files that were listed for this query.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use host::locked;
use object_store::ObjectStoreExt;
use query_wire::{
    ColumnBounds, DataFile, EngineRequest, PAYLOAD_BYTES_MAX, QueryError, QueryErrorKind, TableList,
    TableSnapshot,
};
use sealer::TableFile;
use serde::Serialize;
use serde_json::Value;
use sha2::{Digest, Sha256};
use streams::{Catalog, OpenTable, Streams, table_of};

use crate::server::auth::permissions::{Permissions, Scope};
use crate::server::query::spill_quota::SpillQuota;
use crate::server::s3::TableFiles;

/// The limit on tables per query.
const TABLES_MAX: usize = 64;

/// The namespace and name of a table.
type TableKey = (String, String);

#[derive(Debug)]
pub(in crate::server) struct QueryTables {
    pub(super) streams: Streams,
    catalog: Catalog,
    buckets: TableFiles,
    permissions: Arc<Permissions>,
    open: Mutex<Vec<(TableKey, Arc<OpenTable>)>>,
    /// The URL of each file that this query may read, by the opaque name that the engine gets instead of the URL.
    files: Mutex<HashMap<String, String>>,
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
    pub(in crate::server) fn new(
        streams: &Streams,
        catalog: &Catalog,
        buckets: TableFiles,
        permissions: Arc<Permissions>,
    ) -> QueryTables {
        QueryTables {
            streams: streams.clone(),
            catalog: catalog.clone(),
            buckets,
            permissions,
            open: Mutex::default(),
            files: Mutex::default(),
        }
    }

    pub(super) async fn handle(
        &self,
        request: EngineRequest,
        spill: &SpillQuota<'_>,
    ) -> Result<Bytes, QueryError> {
        match request {
            EngineRequest::Names => self.names().await.map(|names| json(&names)),
            EngineRequest::List => self.list().await.map(|list| json(&list)),
            EngineRequest::Schema(namespace, name) => Ok(json(&self.schema(&namespace, &name).await)),
            EngineRequest::Table(namespace, name) => {
                self.table(namespace, &name).await.map(|table| json(&table))
            }
            EngineRequest::Files(table, columns) => {
                self.files(table, columns).await.map(|files| json(&files))
            }
            EngineRequest::Read(name, range) => self.read(&name, range).await,
            EngineRequest::SpillSpace(used) => spill.grant(used).await.map(|()| Bytes::new()),
        }
    }

    /// Releases all snapshots, so that the query can start again.
    pub(super) fn close_all(&self) {
        locked(&self.open).clear();
        *locked(&self.files) = HashMap::new();
    }

    fn local_namespace(&self) -> Option<&str> {
        self.streams.node_config().map(|site| site.namespace.as_str())
    }

    fn may_read(&self, namespace: &str, table: &str) -> bool {
        self.permissions.can_read_table(&self.streams, namespace, Some(table))
    }

    /// Returns the readable table names: first the streams' tables, then those of plans and buckets as
    /// `namespace.table`.
    async fn names(&self) -> Result<Vec<String>, QueryError> {
        let TableList { own: mut names, others, .. } = self.list().await?;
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
        let is_local = Some(namespace.as_str()) == self.local_namespace();
        let key = (namespace, if is_local { table_of(name) } else { name.to_owned() });
        let (count, existing) = {
            let open = locked(&self.open);
            let entry = open.iter().enumerate().find(|(_, (open_key, _))| *open_key == key);
            (open.len(), entry.map(|(index, (_, table))| (index, Arc::clone(table))))
        };
        if let Some((number, table)) = existing {
            return Ok(TableSnapshot { number, schema: table.schema() });
        }
        if count >= TABLES_MAX {
            return Err(QueryError::new(
                QueryErrorKind::Query,
                format!("a query can read at most {TABLES_MAX} tables"),
            ));
        }
        let table = self.open(&key).await?.ok_or_else(not_found)?;
        let schema = table.schema();
        let mut open = locked(&self.open);
        open.push((key, Arc::new(table)));
        Ok(TableSnapshot { number: open.len() - 1, schema })
    }

    async fn open(&self, (namespace, name): &TableKey) -> Result<Option<OpenTable>, QueryError> {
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

    async fn files(&self, number: usize, columns: Vec<u32>) -> Result<Vec<DataFile>, QueryError> {
        let unknown = || {
            QueryError::new(
                QueryErrorKind::Engine,
                "the query engine requested a table that it has not opened",
            )
        };
        let table = locked(&self.open).get(number).map(|(_, table)| Arc::clone(table)).ok_or_else(unknown)?;
        let list = move || {
            table.files(&columns).into_iter().map(|file| describe_file(&table.location, &file)).unzip()
        };
        let (urls, files): (Vec<String>, Vec<DataFile>) =
            chunk_store::spawn_store_work(list).await.map_err(|_| unknown())?;
        locked(&self.files).extend(files.iter().map(|file| file.name.clone()).zip(urls));
        Ok(files)
    }

    async fn read(&self, name: &str, range: Range<u64>) -> Result<Bytes, QueryError> {
        let forbidden = || {
            QueryError::new(QueryErrorKind::Engine, "the query engine requested bytes that it may not read")
        };
        let url = locked(&self.files).get(name).cloned().ok_or_else(forbidden)?;
        if range.end.saturating_sub(range.start) > PAYLOAD_BYTES_MAX as u64 {
            return Err(forbidden());
        }
        let failed = |reason: &dyn std::fmt::Display| {
            QueryError::new(QueryErrorKind::Table, format!("the file {url} cannot be read: {reason}"))
        };
        let (store, path) = self.buckets.resolve(&url).ok_or_else(|| failed(&"its bucket is not served"))?;
        store.get_range(&path, range).await.map_err(|error| failed(&error))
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
