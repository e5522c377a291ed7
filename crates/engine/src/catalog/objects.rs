//! Converts between the name and the OID of an object, whose kind is a type such as `regclass` or `regtype`.
//!
//! A value of such a type is the object's name, so it prints correctly wherever it gets. Where a query needs the number,
//! the dialect converts it.

use datafusion::error::Result;
use engine_rows::postgres::{PgType, parse_ident, quote_ident, sql_error};

use crate::catalog::{Catalog, OTHER_OIDS, PG_CATALOG, hash};

/// The OID of the only role, which has the name that the client has sent.
pub(super) const ROLE_OID: u32 = 10;

/// The name of the OID 0, which stands for no object.
const NO_OBJECT: &str = "-";

/// Returns the types in `pg_type`: all but the pseudo-types, which have no array type.
pub(super) fn listed_types() -> impl Iterator<Item = PgType> {
    PgType::all().filter(|pg_type| pg_type.array().is_some())
}

/// Returns the name of a type's function for input or output. Drivers recognize arrays and binary formats by it.
pub(super) fn io_function(pg_type: PgType, suffix: &str) -> String {
    use PgType::{Array, Date, Interval, Json, Jsonb, Numeric, Time, Timestamp, Timestamptz, Uuid};
    match pg_type {
        Array(_) => format!("array_{suffix}"),
        Json | Jsonb | Date | Time | Timestamp | Timestamptz | Interval | Numeric | Uuid => {
            format!("{}_{suffix}", pg_type.name())
        }
        _ => format!("{}{suffix}", pg_type.name()),
    }
}

/// Returns the functions that the system tables name.
fn function_names() -> impl Iterator<Item = String> {
    let of_type = |pg_type| ["in", "out", "recv", "send"].map(|suffix| io_function(pg_type, suffix));
    listed_types().flat_map(of_type).chain(["heap_tableam_handler".to_owned()])
}

/// Returns the name of one of those functions with the types of its parameters, as a `regprocedure` prints it.
fn signature(function: &str) -> String {
    use PgType::{Array, Bpchar, Interval, Numeric, Time, Timestamp, Timestamptz, Varchar};
    let parameters = listed_types().find_map(|pg_type| {
        let has_modifier = matches!(
            pg_type,
            Array(_) | Bpchar | Interval | Numeric | Time | Timestamp | Timestamptz | Varchar
        );
        let modifier = if has_modifier { ",oid,integer" } else { "" };
        match ["in", "recv", "out", "send"]
            .into_iter()
            .find(|suffix| io_function(pg_type, suffix) == function)?
        {
            "in" => Some(format!("cstring{modifier}")),
            "recv" => Some(format!("internal{modifier}")),
            _ if pg_type.element().is_some() => Some("anyarray".to_owned()),
            _ => Some(pg_type.sql_name()),
        }
    });
    format!("{function}({})", parameters.as_deref().unwrap_or("internal"))
}

pub(super) fn function_oid(name: &str) -> u32 {
    hash(name) % OTHER_OIDS.start
}

impl Catalog {
    /// Returns the OID of an object, given its name or its OID in digits. A table that the token may not read gives the
    /// same error as one that does not exist.
    pub(super) fn oid_of(&self, kind: PgType, text: &str) -> Result<u32> {
        let (code, noun) = match kind {
            PgType::Regclass => ("42P01", "relation"),
            PgType::Regnamespace => ("3F000", "schema"),
            PgType::Regproc | PgType::Regprocedure => ("42883", "function"),
            PgType::Regrole => ("42704", "role"),
            _ => ("42704", "type"),
        };
        let oid = if text == NO_OBJECT { Some(0) } else { text.parse().ok() };
        oid.or_else(|| self.find_oid(kind, text))
            .ok_or_else(|| sql_error(code, format!("{noun} \"{text}\" does not exist")))
    }

    pub(super) fn find_oid(&self, kind: PgType, name: &str) -> Option<u32> {
        if kind == PgType::Regtype {
            return PgType::from_sql_name(name.trim()).map(PgType::oid);
        }
        if kind == PgType::Regprocedure {
            // None of the functions is overloaded.
            return self.find_oid(PgType::Regproc, name.split_once('(')?.0);
        }
        // Unlike an identifier, the name of an object may begin with a digit, as a stream's may.
        let path =
            parse_ident(name, true).unwrap_or_else(|_| name.split('.').map(str::to_lowercase).collect());
        let path: Vec<&str> = path.iter().map(String::as_str).collect();
        let table = |schema, name| self.table_named(schema, name).map(|table| table.oid);
        match (kind, path.as_slice()) {
            (PgType::Regclass, &[name]) => table(None, name),
            (PgType::Regclass, &[schema, name]) => table(Some(schema), name),
            (PgType::Regclass, &[database, schema, name]) if database == self.session.database => {
                table(Some(schema), name)
            }
            (PgType::Regnamespace, &[name]) => {
                self.schemas.iter().find(|schema| schema.name == name).map(|schema| schema.oid)
            }
            (PgType::Regrole, &[name]) => (name == self.session.user).then_some(ROLE_OID),
            (PgType::Regproc, &[name] | &[PG_CATALOG, name]) => {
                function_names().any(|known| known == name).then(|| function_oid(name))
            }
            _ => None,
        }
    }

    /// Returns the name of an object as a query would write it, or the OID in digits if there is no such object.
    pub(super) fn name_of(&self, kind: PgType, oid: u32) -> String {
        let name = match kind {
            _ if oid == 0 => Some(NO_OBJECT.to_owned()),
            PgType::Regclass => self.table_with_oid(oid).map(|table| {
                let name = quote_ident(&table.name);
                if self.is_visible(table) {
                    name
                } else {
                    format!("{}.{name}", quote_ident(&table.schema.name))
                }
            }),
            PgType::Regnamespace => {
                self.schemas.iter().find(|schema| schema.oid == oid).map(|schema| quote_ident(&schema.name))
            }
            PgType::Regrole => (oid == ROLE_OID).then(|| quote_ident(&self.session.user)),
            PgType::Regproc => function_names().find(|name| function_oid(name) == oid),
            PgType::Regprocedure => {
                function_names().find(|name| function_oid(name) == oid).map(|name| signature(&name))
            }
            _ => PgType::from_oid(oid).map(PgType::sql_name),
        };
        name.unwrap_or_else(|| oid.to_string())
    }
}
