//! `Tables`: what one query may read. The engine is not trusted: it gets only the tables of the client's token, and only the
//! files that this query was told of.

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

/// The most tables in one query.
const TABLES_MAX: usize = 64;

/// The namespace and the name of a table.
type Key = (String, String);

#[derive(Debug)]
pub(in crate::server) struct Tables {
    pub(super) streams: Streams,
    catalog: Catalog,
    buckets: Files,
    rights: Arc<Rights>,
    open: Mutex<Vec<(Key, Arc<OpenTable>)>>,
    /// The URL of each file, by the name that the engine has for it.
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
        rights: Arc<Rights>,
    ) -> Tables {
        Tables {
            streams: streams.clone(),
            catalog: catalog.clone(),
            buckets,
            rights,
            open: Mutex::default(),
            files: Mutex::default(),
        }
    }

    pub(super) async fn answer(&self, ask: Ask) -> Result<Bytes, Fault> {
        match ask {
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

    /// Returns the tables of the streams, and then those of plans and buckets with their namespaces.
    async fn names(&self) -> Result<Vec<String>, Fault> {
        let (catalog, mut names) = (&self.catalog, Vec::new());
        if let Some(own) = self.own_namespace() {
            names = catalog.tables(own).await.map_err(|error| unreadable(&error))?;
            names.retain(|table| self.may_read(own, table));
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
        let whole =
            namespace.as_ref().map_or_else(|| name.to_owned(), |namespace| format!("{namespace}.{name}"));
        // A table that a token may not read does not exist for it.
        let limited = if self.rights.has(Scope::Read) { "" } else { " that this token may read" };
        let none = || Fault::new(Cause::NoTable, format!("there is no table {whole}{limited}"));
        let namespace = namespace.or_else(|| self.own_namespace().map(str::to_owned)).ok_or_else(none)?;
        if !self.may_read(&namespace, name) {
            return Err(none());
        }
        let is_own = Some(namespace.as_str()) == self.own_namespace();
        let key = (namespace, if is_own { table_of(name) } else { name.to_owned() });
        let (count, known) = {
            let open = locked(&self.open);
            (
                open.len(),
                open.iter()
                    .enumerate()
                    .find(|(_, (known, _))| *known == key)
                    .map(|(at, (_, table))| (at, Arc::clone(table))),
            )
        };
        if let Some((number, table)) = known {
            return Ok(Table { number, schema: table.schema() });
        }
        if count >= TABLES_MAX {
            return Err(Fault::new(Cause::Query, format!("a query reads {TABLES_MAX} tables at most")));
        }
        let table = self.open(&key).await?.ok_or_else(none)?;
        let (schema, mut open) = (table.schema(), locked(&self.open));
        open.push((key, Arc::new(table)));
        Ok(Table { number: open.len() - 1, schema })
    }

    async fn open(&self, (namespace, name): &Key) -> Result<Option<OpenTable>, Fault> {
        let catalog = &self.catalog;
        if let Some(owner) = catalog.owner_of(namespace).await.map_err(|error| unreadable(&error))? {
            let at = owner.door.and_then(|door| door.http).unwrap_or(owner.place);
            let what = format!("another daemon has the newest rows of the namespace {namespace}");
            return Err(Fault::new(Cause::Query, what)
                .hint(format!("ask it at {at}, or use an engine with the catalog")));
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
        let url = locked(&self.files)
            .get(name)
            .cloned()
            .filter(|_| range.end.saturating_sub(range.start) <= PIECE_BYTES_MAX as u64);
        let url = url.ok_or_else(|| {
            Fault::new(Cause::Engine, "the engine has asked for bytes that it may not read")
        })?;
        let failed = |why: &dyn std::fmt::Display| {
            Fault::new(Cause::Table, format!("the file {url} cannot be read: {why}"))
        };
        let (store, path) =
            self.buckets.object_at(&url).ok_or_else(|| failed(&"its bucket is not served"))?;
        store.get_range(&path, range).await.map_err(|error| failed(&error))
    }
}

/// Returns the URL of a file, and the file as the engine knows it.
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
