//! The columns that the catalog has given each `PostgreSQL` client. A binary `COPY` carries no types, so its client
//! decodes it by those.
//!
//! A client with a pool reads the catalog on one connection, and copies on another. So both must still hold:
//! what a connection has read itself, and what any connection of its client has read last.

use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::{Arc, Mutex, Weak};

use host::locked;
use query_wire::DescribedColumn;

/// The most columns that are recorded for one connection, about 16 MiB. Connections with the same ones share them.
const COLUMNS_MAX: usize = 1 << 20;

/// A hash of a table's namespace and name.
type Key = u64;

/// The records of all connections.
#[derive(Debug, Default)]
pub(crate) struct DescribedTables {
    /// A client is forgotten with its last connection.
    clients: Mutex<HashMap<blake3::Hash, Weak<Tables>>>,
    /// The last record of each table, which the next one shares if it is equal.
    newest: Arc<Tables>,
}

/// The records of one connection.
#[derive(Debug)]
pub(crate) struct Descriptions {
    own: Tables,
    client: Arc<Tables>,
    newest: Arc<Tables>,
}

#[derive(Debug, Default)]
struct Tables(Mutex<Records>);

#[derive(Debug, Default)]
struct Records {
    by_table: HashMap<Key, Arc<[DescribedColumn]>>,
    /// Each table counts as one more column.
    column_count: usize,
}

impl DescribedTables {
    pub(crate) fn for_connection(&self, client: &str) -> Descriptions {
        let mut clients = locked(&self.clients);
        clients.retain(|_, tables| tables.strong_count() > 0);
        let entry = clients.entry(blake3::hash(client.as_bytes())).or_default();
        let client = entry.upgrade().unwrap_or_default();
        *entry = Arc::downgrade(&client);
        Descriptions { own: Tables::default(), client, newest: Arc::clone(&self.newest) }
    }
}

impl Descriptions {
    pub(super) fn record(&self, table: &(String, String), columns: Vec<DescribedColumn>) {
        let key = key_of(table);
        let shared = self.newest.get(key).filter(|newest| **newest == *columns);
        let columns = shared.unwrap_or_else(|| columns.into());
        for tables in [&self.own, &*self.client, &*self.newest] {
            tables.insert(key, &columns);
        }
    }

    pub(super) fn recorded(&self, table: &(String, String)) -> Vec<Vec<DescribedColumn>> {
        let key = key_of(table);
        [&self.own, &*self.client].iter().filter_map(|tables| Some(tables.get(key)?.to_vec())).collect()
    }

    /// Returns the size of its own and its client's indexes. The columns themselves are shared.
    pub(crate) fn held_bytes(&self) -> usize {
        2 * locked(&self.own.0).by_table.capacity() * size_of::<(Key, Arc<[DescribedColumn]>)>()
    }
}

impl Tables {
    fn get(&self, key: Key) -> Option<Arc<[DescribedColumn]>> {
        locked(&self.0).by_table.get(&key).cloned()
    }

    fn insert(&self, key: Key, columns: &Arc<[DescribedColumn]>) {
        let mut records = locked(&self.0);
        if let Some(earlier) = records.by_table.remove(&key) {
            records.column_count -= earlier.len() + 1;
        }
        if records.column_count + columns.len() < COLUMNS_MAX {
            records.column_count += columns.len() + 1;
            records.by_table.insert(key, Arc::clone(columns));
        }
    }
}

fn key_of(table: &(String, String)) -> Key {
    let mut hasher = DefaultHasher::new();
    table.hash(&mut hasher);
    hasher.finish()
}
