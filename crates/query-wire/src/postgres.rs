//! What a query from the `PostgreSQL` port has besides its SQL.
//!
//! The result of such a query is a sequence of that protocol's backend messages, which the server passes on without
//! decoding the values. A result frame may end in the middle of a message.
//!
//! | action | messages |
//! |---|---|
//! | `Describe` | `ParameterDescription`, then `RowDescription`, or `NoData` for a `COPY` |
//! | `Execute` | `RowDescription`, a `DataRow` for each row, `CommandComplete` |
//! | `Execute` of a `COPY` | `CopyOutResponse`, `CopyData` messages, `CopyDone`, `CommandComplete` |
//!
//! The result of a statement that calls `set_config` begins with a `ParameterStatus` for each call. The name in it has
//! the prefix [`LOCAL_PREFIX`] if the value lasts only for the transaction.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::ops::Range;

use serde::{Deserialize, Serialize};

/// The message of the error after which drivers prepare a statement again.
pub const STALE_STATEMENT: &str = "cached plan must not change result type";

/// The setting that is `off` if a connection's queries bypass the cache of partial aggregates.
pub const CACHE_SETTING: &str = "loghold.cache";

/// Marks a change of a setting as that of `SET LOCAL`. The name of no setting begins with it.
pub const LOCAL_PREFIX: char = '\u{1}';

/// A statement's context on the `PostgreSQL` port, and what to do with the statement.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct PostgresRequest {
    /// The state of the client's connection.
    pub session: PostgresSession,
    /// The type OID of each parameter, starting with `$1`. The engine infers a type that is 0 or missing.
    pub parameter_types: Vec<u32>,
    /// Those that the client has declared. The others of `parameter_types` were inferred by an earlier `Describe`.
    pub declared_types: Vec<u32>,
    /// What to do with the statement.
    pub action: PostgresAction,
    /// For a `COPY`, the query within it that the client has a description of.
    pub described_query: Option<DescribedQuery>,
}

/// A query whose columns a client was told about.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct DescribedQuery {
    /// Its place in the statement's text, unless it is the whole query.
    pub subquery: Option<Range<usize>>,
    /// The columns as they were then.
    pub columns: Vec<DescribedColumn>,
}

/// A column as a client was told about it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DescribedColumn {
    /// A hash of its name, which keeps the size independent of the name's.
    pub name_hash: u64,
    /// The OID of its type.
    pub type_oid: u32,
}

/// A cursor, as `pg_cursors` lists it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct PostgresCursor {
    /// Its name.
    pub name: String,
    /// Whether it was declared `WITH HOLD`.
    pub is_holdable: bool,
    /// Whether it was declared `BINARY`.
    pub is_binary: bool,
}

/// The state of a connection that a query can observe.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct PostgresSession {
    /// The user name that the client sent. It grants nothing: only the token does.
    pub user: String,
    /// The database name that the client sent. Every name leads to the same tables.
    pub database: String,
    /// The connection's id, as in its cancellation key.
    pub process_id: i32,
    /// The time zone, as an IANA name, or as an offset east of UTC such as `+05:30`.
    pub time_zone: String,
    /// The name and value of each setting that may differ from its default, as `SHOW` prints them.
    pub settings: Vec<(String, String)>,
    /// The connection's named portals.
    pub cursors: Vec<PostgresCursor>,
    /// When the server opened the port, in seconds since 1970.
    pub server_started_at: i64,
}

/// What the engine does with a statement.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum PostgresAction {
    /// Plans it, and returns the types of its parameters and columns. Reads no row.
    Describe,
    /// Runs it.
    Execute {
        /// The value of each parameter, starting with `$1`.
        parameters: Vec<PostgresParameter>,
        /// The format of each column. One entry applies to all columns, and none means text.
        result_formats: Vec<ValueFormat>,
    },
}

/// A parameter's value, as the client sent it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct PostgresParameter {
    /// The format of `value`.
    pub format: ValueFormat,
    /// The bytes of the value, or `None` for NULL.
    pub value: Option<Vec<u8>>,
}

/// One of the two encodings that `PostgreSQL` defines for each type.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ValueFormat {
    /// Format code 0.
    Text,
    /// Format code 1.
    Binary,
}

impl DescribedColumn {
    /// Describes a column.
    pub fn new(name: &str, type_oid: u32) -> DescribedColumn {
        let mut hasher = DefaultHasher::new();
        name.hash(&mut hasher);
        DescribedColumn { name_hash: hasher.finish(), type_oid }
    }
}

impl PostgresRequest {
    /// Returns roughly how much memory its strings and values take.
    pub fn size_bytes(&self) -> usize {
        let settings = self.session.settings.iter().map(|(name, value)| name.len() + value.len());
        let parameters = match &self.action {
            PostgresAction::Describe => &[][..],
            PostgresAction::Execute { parameters, .. } => parameters,
        };
        let values = parameters.iter().map(|parameter| parameter.value.as_ref().map_or(0, Vec::len));
        let cursors = self.session.cursors.iter().map(|cursor| cursor.name.len());
        settings.chain(values).chain(cursors).sum::<usize>()
            + size_of_val(parameters)
            + self.described_query.as_ref().map_or(0, |query| size_of_val(query.columns.as_slice()))
    }
}
