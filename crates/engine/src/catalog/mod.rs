//! `pg_catalog` and `information_schema`: tables and functions that describe what one query's token may read.
//!
//! Each query that uses them gets a [`Catalog`] of its own, so nothing of it reaches another client.
//!
//! | module | job |
//! |---|---|
//! | `system_tables` | the tables: `declarations.txt` has their columns, and `contents.txt` their values |
//! | `provider`, `rows` | compute the rows of a table when it is scanned |
//! | `join_keys` | restricts a table of columns to the tables that a join can match |
//! | `listed` | the columns that a client has been told, which guard its binary `COPY` |
//! | `settings` | the search path, and the calls of `set_config` |
//! | `functions`, `udf` | the functions about the connection and its tables |
//! | `objects` | converts between the names and OIDs of tables, types and other objects |

mod functions;
mod join_keys;
mod listed;
mod objects;
mod provider;
mod rows;
mod settings;
mod system_tables;
mod udf;

use std::collections::{HashMap, HashSet};
use std::ops::Range;
use std::sync::Arc;

use chrono::{DateTime, Utc};
use datafusion::error::Result;
use query_wire::{PostgresSession, QueryError, QueryErrorKind, TableList};

pub(crate) use crate::catalog::functions::{is_function, needs_tables, parameter_type};
pub(crate) use crate::catalog::join_keys::PushJoinKeys;
pub(crate) use crate::catalog::listed::ListedColumns;
pub(crate) use crate::catalog::provider::{CatalogTable, View, hidden_columns};
pub(crate) use crate::catalog::settings::{SettingChanges, has_other_schemas, searched_schemas};
pub(crate) use crate::catalog::system_tables::SystemTable;
pub(crate) use crate::catalog::udf::functions;
use crate::error::unknown_name;

/// The schema that has the server's own namespace on the `PostgreSQL` port.
pub(crate) const PUBLIC: &str = "public";
const PG_CATALOG: &str = "pg_catalog";
const INFORMATION_SCHEMA: &str = "information_schema";
const FIXED_SCHEMAS: [(&str, u32); 3] = [(PG_CATALOG, 11), (PUBLIC, 2200), (INFORMATION_SCHEMA, 13_207)];

/// On the `PostgreSQL` port, another namespace gets this prefix if it has the name of a fixed schema.
const RENAMED_PREFIX: &str = "namespace:";

/// The user and the database over HTTP, where a client names neither.
const HTTP_NAME: &str = "loghold";

/// All OIDs are below 2^31, because some drivers read them as signed integers.
const OWN_OIDS: Range<u32> = 1 << 30..1 << 31;
const OTHER_OIDS: Range<u32> = 1 << 29..1 << 30;

#[derive(Debug, Default)]
pub(crate) struct Catalog {
    session: PostgresSession,
    is_http: bool,
    now: DateTime<Utc>,
    /// The schemas in which a bare name is looked up, in order.
    searched_schemas: Vec<String>,
    /// `None` if the statement may not change settings.
    setting_changes: Option<Arc<SettingChanges>>,
    schemas: Vec<Schema>,
    tables: Vec<Table>,
    /// Indexes into `tables`. The name is that of the schema and that of the table.
    by_name: HashMap<(String, String), usize>,
    by_oid: HashMap<u32, usize>,
}

#[derive(Clone, Debug)]
struct Schema {
    oid: u32,
    name: String,
}

#[derive(Debug)]
struct Table {
    oid: u32,
    schema: Schema,
    name: String,
    origin: Origin,
}

#[derive(Debug)]
enum Origin {
    System(&'static SystemTable),
    /// The server has the table in this namespace.
    Server(String),
    View {
        namespace: String,
        sql: String,
    },
}

impl Table {
    fn is_view(&self) -> bool {
        match self.origin {
            Origin::System(table) => table.is_view,
            Origin::Server(_) => false,
            Origin::View { .. } => true,
        }
    }

    fn view_sql(&self) -> Option<&str> {
        if let Origin::View { sql, .. } = &self.origin { Some(sql) } else { None }
    }
}

impl Catalog {
    /// Creates the catalog of a query over HTTP, whose schemas are the namespaces.
    pub(crate) fn for_http(list: TableList) -> Catalog {
        let name = HTTP_NAME.to_owned();
        let session = PostgresSession { user: name.clone(), database: name, ..PostgresSession::default() };
        let mut catalog = Catalog { session, is_http: true, ..Catalog::default() };
        catalog.add_server_tables(list);
        catalog
    }

    pub(crate) fn for_postgres(
        session: &PostgresSession,
        list: TableList,
        setting_changes: Option<Arc<SettingChanges>>,
    ) -> Catalog {
        let schemas = FIXED_SCHEMAS.map(|(name, oid)| Schema { oid, name: name.to_owned() }).into();
        let mut catalog = Catalog {
            session: session.clone(),
            now: Utc::now(),
            searched_schemas: searched_schemas(session),
            setting_changes,
            schemas,
            ..Catalog::default()
        };
        for table in SystemTable::all() {
            let schema = catalog.add_schema(table.schema, &mut HashSet::new());
            let name = table.name.to_owned();
            catalog.add_table(Table { oid: table.oid, schema, name, origin: Origin::System(table) });
        }
        catalog.add_server_tables(list);
        catalog
    }

    fn add_server_tables(&mut self, TableList { own_namespace, own, others, views }: TableList) {
        let mut taken = HashSet::new();
        if let Some(namespace) = own_namespace {
            let schema = self.add_schema(if self.is_http { &namespace } else { PUBLIC }, &mut taken);
            for name in own {
                let oid = assign_oid(&name, OWN_OIDS, &mut taken);
                let origin = Origin::Server(namespace.clone());
                self.add_table(Table { oid, schema: schema.clone(), name, origin });
            }
            for (name, sql) in views {
                let oid = assign_oid(&name, OWN_OIDS, &mut taken);
                let origin = Origin::View { namespace: namespace.clone(), sql };
                self.add_table(Table { oid, schema: schema.clone(), name, origin });
            }
        }
        for (namespace, name) in others {
            let prefix = if !self.is_http && is_fixed_schema(&namespace) { RENAMED_PREFIX } else { "" };
            let schema = self.add_schema(&format!("{prefix}{namespace}"), &mut taken);
            let oid = assign_oid(&format!("{namespace}.{name}"), OTHER_OIDS, &mut taken);
            self.add_table(Table { oid, schema, name, origin: Origin::Server(namespace) });
        }
    }

    /// Returns the schema of this name, which is added if it is new.
    fn add_schema(&mut self, name: &str, taken: &mut HashSet<u32>) -> Schema {
        if let Some(schema) = self.schemas.iter().find(|schema| schema.name == name) {
            return schema.clone();
        }
        let schema = Schema { oid: assign_oid(name, OTHER_OIDS, taken), name: name.to_owned() };
        self.schemas.push(schema.clone());
        schema
    }

    fn add_table(&mut self, table: Table) {
        self.by_name.insert((table.schema.name.clone(), table.name.clone()), self.tables.len());
        self.by_oid.insert(table.oid, self.tables.len());
        self.tables.push(table);
    }

    fn table_with_oid(&self, oid: u32) -> Option<&Table> {
        self.tables.get(*self.by_oid.get(&oid)?)
    }

    /// Finds a table. Without a schema, it follows the search path.
    fn table_named(&self, schema: Option<&str>, name: &str) -> Option<&Table> {
        let find = |schema: &str| self.tables.get(*self.by_name.get(&(schema.to_owned(), name.to_owned()))?);
        schema.map_or_else(|| self.searched_schemas.iter().find_map(|schema| find(schema)), find)
    }

    /// Returns the id of the current transaction, which is also that of each row. Nothing records when a row has changed,
    /// so each counts as new, and a client that syncs by `xmin` misses none.
    fn transaction_id(&self) -> i64 {
        const START_OF_2020: i64 = 1_577_836_800;
        (self.now.timestamp() - START_OF_2020).max(0)
    }

    /// Returns whether the table's bare name means it.
    fn is_visible(&self, table: &Table) -> bool {
        self.table_named(None, &table.name).is_some_and(|found| found.oid == table.oid)
    }

    /// Returns whether the server has a table in a namespace of this name.
    pub(crate) fn has_server_table(&self, namespace: &str, name: &str) -> bool {
        self.table_named(Some(namespace), name).is_some_and(|table| matches!(table.origin, Origin::Server(_)))
    }
}

pub(crate) fn is_system_schema(name: &str) -> bool {
    is_fixed_schema(name) && !name.eq_ignore_ascii_case(PUBLIC)
}

fn is_fixed_schema(name: &str) -> bool {
    FIXED_SCHEMAS.iter().any(|(fixed, _)| fixed.eq_ignore_ascii_case(name))
}

/// Returns the namespace that has a table on the `PostgreSQL` port, or `None` for the server's own. It is not a system
/// table.
pub(crate) fn namespace_of<'s>(schema: Option<&'s str>, table: &str) -> Result<Option<&'s str>> {
    let Some(schema) = schema.filter(|schema| !schema.eq_ignore_ascii_case(PUBLIC)) else { return Ok(None) };
    if is_fixed_schema(schema) {
        let error = QueryError::new(QueryErrorKind::NoTable, format!("there is no table {schema}.{table}"));
        let known = SystemTable::all().iter().filter(|known| known.schema.eq_ignore_ascii_case(schema));
        return Err(unknown_name(error, table, known.map(|known| known.name)));
    }
    Ok(Some(
        schema.strip_prefix(RENAMED_PREFIX).filter(|namespace| is_fixed_schema(namespace)).unwrap_or(schema),
    ))
}

/// Returns an OID that depends only on the name, so that it is the same in every query and after a restart. If two
/// names have the same hash, the later one takes the next free OID. The server lists older streams first, so a new
/// stream never changes the OID of another.
fn assign_oid(name: &str, range: Range<u32>, taken: &mut HashSet<u32>) -> u32 {
    let mut oid = range.start + hash(name) % (range.end - range.start);
    while !taken.insert(oid) {
        oid = if oid + 1 == range.end { range.start } else { oid + 1 };
    }
    oid
}

/// FNV-1a, which unlike the standard library's hashers is the same in every version.
fn hash(name: &str) -> u32 {
    name.bytes().fold(0x811c_9dc5, |hash, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193))
}
