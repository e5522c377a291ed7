//! Table access and authorization for one SQL query. The engine process is untrusted: it gets only the tables that the
//! client's token may read, and only the files that were listed for this query.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use host::locked;
use object_store::ObjectStoreExt;
use query_wire::{Ask, Bounds, Cause, Fault, File, PIECE_BYTES_MAX, Table};
use sealer::TableFile;
use serde::Serialize;
use sha2::{Digest, Sha256};
use streams::{Catalog, OpenTable, Streams, table_of};

use crate::server::rights::{Rights, Scope};
use crate::server::s3::Files;

/// The limit on tables per query.
const TABLES_MAX: usize = 64;

/// The namespace and name of a table.
type Key = (String, String);

#[derive(Debug)]
pub(in crate::server) struct Tables {
    pub(super) streams: Streams,
    catalog: Catalog,
    buckets: Files,
    rights: Arc<Rights>,
    open: Mutex<Vec<(Key, Arc<OpenTable>)>>,
    /// The URL of each listed file, by the opaque name that the engine uses.
    files: Mutex<HashMap<String, String>>,
}

fn json(value: &impl Serialize) -> Bytes {
    serde_json::to_vec(value).unwrap_or_default().into()
}

fn unreadable(error: &streams::Error) -> Fault {
    let cause = match error {
        streams::Error::NoDataset(_) => Cause::NoTable,
        streams::Error::Later(_) => Cause::Busy,
        _ => Cause::Table,
    };
    Fault::new(cause, error.to_string())
}

impl Tables {
    pub(in crate::server) fn new(
        (streams, catalog): (&Streams, &Catalog),
        buckets: Files,
        permissions: Arc<Rights>,
    ) -> Tables {
        Tables {
            streams: streams.clone(),
            catalog: catalog.clone(),
            buckets,
            rights: permissions,
            open: Mutex::default(),
            files: Mutex::default(),
        }
    }

    pub(super) async fn answer(&self, request: Ask) -> Result<Bytes, Fault> {
        match request {
            Ask::Names => self.names().await.map(|names| json(&names)),
            Ask::Table(namespace, name) => self.table(namespace, &name).await.map(|table| json(&table)),
            Ask::Files(table, columns) => self.files(table, columns).await.map(|files| json(&files)),
            Ask::Read(name, range) => self.read(&name, range).await,
        }
    }

    fn own_namespace(&self) -> Option<&str> {
        self.streams.site().map(|site| site.namespace.as_str())
    }

    fn may_read(&self, namespace: &str, table: &str) -> bool {
        self.rights.reads_table(&self.streams, namespace, Some(table))
    }

    /// Returns the readable table names: first the streams' tables, then those of plans and buckets as
    /// `namespace.table`.
    async fn names(&self) -> Result<Vec<String>, Fault> {
        let catalog = &self.catalog;
        let mut names = Vec::new();
        if let Some(local) = self.own_namespace() {
            names = catalog.tables(local).await.map_err(|error| unreadable(&error))?;
            names.retain(|table| self.may_read(local, table));
            names.sort();
        }
        let others = if self.rights.has(Scope::Read) { catalog.names().await } else { Vec::new() };
        for namespace in others.iter().filter(|namespace| Some(namespace.as_str()) != self.own_namespace()) {
            if matches!(catalog.owner_of(namespace).await, Ok(None)) {
                let tables = catalog.tables(namespace).await.unwrap_or_default();
                names.extend(tables.iter().map(|table| format!("{namespace}.{table}")));
            }
        }
        Ok(names)
    }

    async fn table(&self, namespace: Option<String>, name: &str) -> Result<Table, Fault> {
        let full_name =
            namespace.as_ref().map_or_else(|| name.to_owned(), |namespace| format!("{namespace}.{name}"));
        // A table that the token may not read is reported as missing, so that its existence is not revealed.
        let limited = if self.rights.has(Scope::Read) { "" } else { " that this token may read" };
        let not_found = || Fault::new(Cause::NoTable, format!("there is no table {full_name}{limited}"));
        let namespace =
            namespace.or_else(|| self.own_namespace().map(str::to_owned)).ok_or_else(not_found)?;
        if !self.may_read(&namespace, name) {
            return Err(not_found());
        }
        let is_local = Some(namespace.as_str()) == self.own_namespace();
        let key = (namespace, if is_local { table_of(name) } else { name.to_owned() });
        let (count, existing) = {
            let open = locked(&self.open);
            let entry = open.iter().enumerate().find(|(_, (open_key, _))| *open_key == key);
            (open.len(), entry.map(|(index, (_, table))| (index, Arc::clone(table))))
        };
        if let Some((number, table)) = existing {
            return Ok(Table { number, schema: table.schema() });
        }
        if count >= TABLES_MAX {
            return Err(Fault::new(Cause::Query, format!("a query reads {TABLES_MAX} tables at most")));
        }
        let table = self.open(&key).await?.ok_or_else(not_found)?;
        let schema = table.schema();
        let mut open = locked(&self.open);
        open.push((key, Arc::new(table)));
        Ok(Table { number: open.len() - 1, schema })
    }

    async fn open(&self, (namespace, name): &Key) -> Result<Option<OpenTable>, Fault> {
        let catalog = &self.catalog;
        if let Some(owner) = catalog.owner_of(namespace).await.map_err(|error| unreadable(&error))? {
            let address = owner.door.and_then(|endpoints| endpoints.http).unwrap_or(owner.place);
            let message = format!("another daemon has the newest rows of the namespace {namespace}");
            return Err(Fault::new(Cause::Query, message)
                .hint(format!("ask it at {address}, or use an engine with the catalog")));
        }
        catalog.open_table(namespace, name).await.map_err(|error| unreadable(&error))
    }

    async fn files(&self, number: usize, columns: Vec<u32>) -> Result<Vec<File>, Fault> {
        let unknown = || Fault::new(Cause::Engine, "the engine has asked for a table that it has not opened");
        let table = locked(&self.open).get(number).map(|(_, table)| Arc::clone(table)).ok_or_else(unknown)?;
        let list =
            move || table.files(&columns).into_iter().map(|file| listed(&table.location, &file)).unzip();
        let (urls, files): (Vec<String>, Vec<File>) =
            chunk_store::spawn_store_work(list).await.map_err(|_| unknown())?;
        locked(&self.files).extend(files.iter().map(|file| file.name.clone()).zip(urls));
        Ok(files)
    }

    async fn read(&self, name: &str, range: Range<u64>) -> Result<Bytes, Fault> {
        let forbidden = || Fault::new(Cause::Engine, "the engine has asked for bytes that it may not read");
        let url = locked(&self.files).get(name).cloned().ok_or_else(forbidden)?;
        if range.end.saturating_sub(range.start) > PIECE_BYTES_MAX as u64 {
            return Err(forbidden());
        }
        let failed = |reason: &dyn std::fmt::Display| {
            Fault::new(Cause::Table, format!("the file {url} cannot be read: {reason}"))
        };
        let (store, path) =
            self.buckets.object_at(&url).ok_or_else(|| failed(&"its bucket is not served"))?;
        store.get_range(&path, range).await.map_err(|error| failed(&error))
    }
}

/// Returns a file's URL, and its description for the engine, which has an opaque name instead of the URL.
fn listed(location: &str, file: &TableFile) -> (String, File) {
    let url = format!("{location}/{}", file.name);
    let number = |bytes: &[u8]| bytes.try_into().ok().map(i64::from_le_bytes);
    let bounds = file.ranges.iter().filter_map(|range| {
        Some(Bounds {
            column: range.column,
            least: number(&range.least)?,
            greatest: number(&range.greatest)?,
        })
    });
    let name = hex::encode(Sha256::digest(format!("{} {url}", file.chunk)));
    (url, File { name, bytes: file.bytes, rows: file.rows, bounds: bounds.collect() })
}
