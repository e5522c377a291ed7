//! `PostgreSQL`'s functions about the connection, its tables and their names. Arguments and results are text here.

use std::ops::RangeInclusive;

use chrono::DateTime;
use datafusion::error::Result;
use engine_rows::postgres::PgType::{
    self, Array, Bool, Int4, Int8, Name, Oid, Regclass, Regnamespace, Regproc, Regprocedure, Regrole,
    Regtype, Text, Timestamptz,
};
use engine_rows::postgres::{parse_ident, quote_ident, quote_literal, sql_error};
use query_wire::settings::{search_path, unrecognized, value_of};

use crate::catalog::objects::ROLE_OID;
use crate::catalog::{Catalog, Table};
use crate::error::{external_error, rejected};

/// Separates the elements of a result that is an array. No name has this character.
pub(super) const ELEMENT_SEPARATOR: &str = "\0";

const PRIVILEGES: [&str; 12] = [
    "select",
    "insert",
    "update",
    "delete",
    "truncate",
    "references",
    "trigger",
    "create",
    "usage",
    "connect",
    "temp",
    "temporary",
];

/// The arguments of one row. Trailing NULLs are left out, and with any other NULL the result is NULL.
pub(super) struct Call<'c> {
    pub(super) catalog: &'c Catalog,
    pub(super) returns: PgType,
    pub(super) arguments: &'c [&'c str],
}

type Evaluate = fn(&Call<'_>) -> Result<Option<String>>;

#[derive(Debug)]
pub(super) struct Definition {
    /// The functions with this definition, separated by blanks.
    names: &'static str,
    pub(super) arity: RangeInclusive<usize>,
    pub(super) returns: PgType,
    pub(super) evaluate: Evaluate,
}

const fn define(
    names: &'static str,
    arity: RangeInclusive<usize>,
    returns: PgType,
    evaluate: Evaluate,
) -> Definition {
    Definition { names, arity, returns, evaluate }
}

/// The functions that work without the list of tables.
static SESSION_FUNCTIONS: &[Definition] = &[
    define("version", 0..=0, Text, |call| {
        let version = call.setting("server_version")?;
        text(format!("PostgreSQL {version} (Loghold {})", env!("CARGO_PKG_VERSION")))
    }),
    define("current_database current_catalog", 0..=0, Name, |call| text(&call.catalog.session.database)),
    define("current_user current_role session_user user", 0..=0, Name, |call| {
        text(&call.catalog.session.user)
    }),
    define("current_schema", 0..=0, Name, |call| {
        Ok(call.catalog.existing(&search_path(&call.catalog.session)).into_iter().next())
    }),
    define("current_schemas", 1..=1, Array(&Name), |call| {
        let Catalog { session, searched_schemas, .. } = call.catalog;
        let schemas = if is_true(call.first()) { searched_schemas } else { &search_path(session) };
        text(call.catalog.existing(schemas).join(ELEMENT_SEPARATOR))
    }),
    define("current_setting", 1..=2, Text, |call| match call.arguments {
        [name, missing_ok] if is_true(missing_ok) => Ok(call.setting(name).ok()),
        _ => call.setting(call.first()).map(Some),
    }),
    define("set_config", 3..=3, Text, |call| match call.arguments {
        [name, value, is_local @ ..] => {
            text(call.catalog.set_config(name, value, is_local.first().is_some_and(|it| is_true(it)))?)
        }
        _ => Err(rejected("0A000", "set_config of NULL is not supported", "use RESET")),
    }),
    define("pg_postmaster_start_time pg_conf_load_time", 0..=0, Timestamptz, |call| {
        Ok(DateTime::from_timestamp(call.catalog.session.server_started_at, 0).map(|time| time.to_rfc3339()))
    }),
    define("txid_current", 0..=0, Int8, |call| text(call.catalog.transaction_id().to_string())),
    define("pg_backend_pid", 0..=0, Int4, |call| text(call.catalog.session.process_id.to_string())),
    define("pg_client_encoding getdatabaseencoding", 0..=0, Name, |_| text("UTF8")),
    define("pg_encoding_to_char", 1..=1, Name, |call| Ok((call.first() == "6").then(|| "UTF8".to_owned()))),
    define("pg_get_userbyid", 1..=1, Name, |call| match call.oid(Regrole)? {
        ROLE_OID => text(&call.catalog.session.user),
        oid => text(format!("unknown (OID={oid})")),
    }),
    define("pg_has_role", 2..=3, Bool, |call| boolean(call.object(Regrole, 1)? == ROLE_OID)),
    define("has_database_privilege", 2..=3, Bool, |call| call.has_privilege("connect")),
    define("pg_is_in_recovery pg_is_other_temp_schema pg_relation_is_publishable", 0..=1, Bool, |_| {
        boolean(false)
    }),
    define("pg_my_temp_schema", 0..=0, Oid, |_| text("0")),
    define("pg_advisory_unlock_all pg_tablespace_location", 0..=1, Text, |_| text("")),
    define("pg_size_pretty", 1..=1, Text, |call| text(pretty_size(call.first())?)),
    define("quote_ident", 1..=1, Text, |call| text(quote_ident(call.first()))),
    define("quote_literal", 1..=1, Text, |call| text(quote_literal(call.first()))),
    define("quote_nullable", 1..=1, Text, |call| match call.arguments {
        [value] => text(quote_literal(value)),
        _ => text("NULL"),
    }),
    define("parse_ident", 1..=2, Array(&Text), |call| {
        let is_strict = call.arguments.get(1).is_none_or(|strict| is_true(strict));
        text(parse_ident(call.first(), is_strict)?.join(ELEMENT_SEPARATOR))
    }),
    define("format_type", 2..=2, Text, format_type),
    define("pg_type_is_visible", 1..=1, Bool, |call| {
        PgType::from_oid(call.oid(Regtype)?).map_or(Ok(None), |_| boolean(true))
    }),
    define("regtype pg_typeof", 1..=1, Regtype, object_name),
    define("regproc", 1..=1, Regproc, object_name),
    define("regprocedure", 1..=1, Regprocedure, object_name),
    define("regrole", 1..=1, Regrole, object_name),
    define("to_regtype", 1..=1, Regtype, found_object_name),
    define("to_regrole", 1..=1, Regrole, found_object_name),
    // Loghold has no comments, defaults, indexes, constraints, sequences, stored functions or collations. For
    // an object that does not exist, `PostgreSQL` returns NULL too.
    define(
        "obj_description col_description shobj_description pg_get_expr pg_get_indexdef pg_get_constraintdef \
         pg_get_ruledef pg_get_triggerdef pg_get_partkeydef pg_get_serial_sequence pg_get_functiondef \
         pg_get_function_arguments pg_get_function_identity_arguments pg_get_function_result",
        1..=3,
        Text,
        |_| Ok(None),
    ),
    define("pg_function_is_visible pg_collation_is_visible", 1..=1, Bool, |_| Ok(None)),
    // The catalog does not know sizes.
    define(
        "pg_relation_size pg_table_size pg_indexes_size pg_total_relation_size pg_database_size pg_tablespace_size \
         pg_stat_get_live_tuples",
        1..=2,
        Int8,
        |_| Ok(None),
    ),
];

static TABLE_FUNCTIONS: &[Definition] = &[
    define("regclass", 1..=1, Regclass, object_name),
    define("regnamespace", 1..=1, Regnamespace, object_name),
    define("to_regclass", 1..=1, Regclass, found_object_name),
    define("to_regnamespace", 1..=1, Regnamespace, found_object_name),
    // The dialect calls it with a name and its type.
    define("pg_object_oid", 2..=2, Oid, |call| {
        let kind = call.arguments.last().and_then(|kind| PgType::from_name(kind));
        kind.map_or(Ok(None), |kind| text(call.oid(kind)?.to_string()))
    }),
    define("pg_table_is_visible", 1..=1, Bool, |call| {
        let table = call.catalog.table_with_oid(call.oid(Regclass)?);
        table.map_or(Ok(None), |table| boolean(call.catalog.is_visible(table)))
    }),
    define("pg_get_viewdef", 1..=2, Text, |call| {
        let table = call.catalog.table_with_oid(call.oid(Regclass)?);
        Ok(table.and_then(Table::view_sql).map(str::to_owned))
    }),
    define("has_table_privilege has_any_column_privilege", 2..=3, Bool, |call| has_table_privilege(call, 1)),
    define("has_column_privilege", 3..=4, Bool, |call| has_table_privilege(call, 2)),
    define("has_schema_privilege", 2..=3, Bool, |call| {
        // Unlike that of a table, the name of a schema is not an identifier here.
        let name = call.before_last(1);
        let is_it = |oid: u32, known: &str| known == name || name.parse() == Ok(oid);
        if call.catalog.schemas.iter().any(|schema| is_it(schema.oid, &schema.name)) {
            return call.has_privilege("usage");
        }
        call.catalog.oid_of(Regnamespace, name).map(|_| None)
    }),
];

/// The functions that are evaluated although their last argument is NULL.
pub(super) const NON_STRICT_FUNCTIONS: [&str; 3] = ["format_type", "quote_nullable", "set_config"];

/// The types of the first parameters of those functions that take anything but text, as `PostgreSQL` infers them.
const PARAMETER_TYPES: [(&str, &[PgType]); 12] = [
    ("current_schemas", &[Bool]),
    ("current_setting parse_ident", &[Text, Bool]),
    ("set_config", &[Text, Text, Bool]),
    ("pg_encoding_to_char", &[Int4]),
    ("pg_size_pretty", &[Int8]),
    ("format_type col_description", &[Oid, Int4]),
    ("pg_get_indexdef", &[Oid, Int4, Bool]),
    ("pg_get_constraintdef pg_get_ruledef pg_get_triggerdef", &[Oid, Bool]),
    ("pg_get_expr", &[Text, Oid, Bool]),
    ("pg_get_viewdef", &[Text, Bool]),
    ("pg_table_is_visible pg_type_is_visible pg_function_is_visible pg_collation_is_visible", &[Oid]),
    (
        "obj_description shobj_description pg_get_userbyid pg_get_partkeydef pg_get_functiondef \
         pg_get_function_arguments pg_get_function_identity_arguments pg_get_function_result \
         pg_is_other_temp_schema pg_tablespace_location pg_stat_get_live_tuples",
        &[Oid],
    ),
];

/// Returns the type of a function's parameter, which are counted from 0.
pub(crate) fn parameter_type(function: &str, index: usize) -> Option<PgType> {
    let (_, types) =
        PARAMETER_TYPES.iter().find(|(names, _)| names.split(' ').any(|name| name == function))?;
    types.get(index).copied()
}

pub(super) fn definitions() -> impl Iterator<Item = (&'static str, &'static Definition)> {
    let all = SESSION_FUNCTIONS.iter().chain(TABLE_FUNCTIONS);
    all.flat_map(|definition| definition.names.split(' ').map(move |name| (name, definition)))
}

pub(crate) fn is_function(name: &str) -> bool {
    has_function(SESSION_FUNCTIONS, name) || needs_tables(name)
}

/// Returns whether a function needs the list of tables.
pub(crate) fn needs_tables(name: &str) -> bool {
    has_function(TABLE_FUNCTIONS, name)
}

fn has_function(definitions: &[Definition], name: &str) -> bool {
    definitions.iter().any(|it| it.names.contains(name) && it.names.split(' ').any(|known| known == name))
}

impl Call<'_> {
    fn first(&self) -> &str {
        self.arguments.first().copied().unwrap_or_default()
    }

    /// Returns an argument by its distance from the last. A function about privileges may have a user before it.
    fn before_last(&self, distance: usize) -> &str {
        self.arguments.iter().nth_back(distance).copied().unwrap_or_default()
    }

    fn number(&self, index: usize) -> Result<i64> {
        let digits = self.arguments.get(index).copied().unwrap_or_default();
        digits
            .parse()
            .map_err(|_| sql_error("22P02", format!("invalid input syntax for type bigint: \"{digits}\"")))
    }

    fn oid(&self, kind: PgType) -> Result<u32> {
        self.catalog.oid_of(kind, self.first())
    }

    fn object(&self, kind: PgType, distance: usize) -> Result<u32> {
        match self.before_last(distance) {
            name if kind == Regrole && name == self.catalog.session.user => Ok(ROLE_OID),
            name => self.catalog.oid_of(kind, name),
        }
    }

    fn setting(&self, name: &str) -> Result<String> {
        value_of(&self.catalog.session, name)
            .map(str::to_owned)
            .ok_or_else(|| external_error(unrecognized(name)))
    }

    /// Returns whether the last argument, a list of privileges, has the one that a reader holds.
    fn has_privilege(&self, held: &str) -> Result<Option<String>> {
        let mut is_held = false;
        for privilege in self.before_last(0).to_lowercase().split(',').map(str::trim) {
            if !PRIVILEGES.contains(&privilege.trim_end_matches(" with grant option")) {
                return Err(sql_error("22023", format!("unrecognized privilege type: \"{privilege}\"")));
            }
            is_held |= privilege == held;
        }
        boolean(is_held)
    }
}

#[expect(clippy::unnecessary_wraps, reason = "it builds the result of an `Evaluate`")]
fn text(value: impl Into<String>) -> Result<Option<String>> {
    Ok(Some(value.into()))
}

fn boolean(value: bool) -> Result<Option<String>> {
    text(value.to_string())
}

fn is_true(value: &str) -> bool {
    ["true", "t", "yes", "y", "on", "1"].iter().any(|spelling| spelling.eq_ignore_ascii_case(value))
}

fn object_name(call: &Call<'_>) -> Result<Option<String>> {
    text(call.catalog.name_of(call.returns, call.oid(call.returns)?))
}

fn found_object_name(call: &Call<'_>) -> Result<Option<String>> {
    let oid = call.catalog.find_oid(call.returns, call.first());
    oid.map_or(Ok(None), |oid| text(call.catalog.name_of(call.returns, oid)))
}

fn has_table_privilege(call: &Call<'_>, distance: usize) -> Result<Option<String>> {
    let table = call.catalog.table_with_oid(call.object(Regclass, distance)?);
    table.map_or(Ok(None), |_| call.has_privilege("select"))
}

fn format_type(call: &Call<'_>) -> Result<Option<String>> {
    let modifier = match call.arguments {
        [] => return Ok(None),
        [_] => -1,
        _ => call.number(1)?,
    };
    let oid = call.oid(Regtype)?;
    let Some(pg_type) = PgType::from_oid(oid) else { return text(if oid == 0 { "-" } else { "???" }) };
    let scalar = pg_type.element().unwrap_or(pg_type);
    let name = scalar.sql_name();
    // The modifier of a type with variable length counts the four bytes of that length.
    let size = modifier.saturating_sub(4);
    let name = match scalar {
        PgType::Numeric if size >= 0 => format!("{name}({},{})", size >> 16, size & 0x7ff),
        PgType::Varchar | PgType::Bpchar if size >= 0 => format!("{name}({size})"),
        PgType::Time | PgType::Timestamp | Timestamptz if modifier >= 0 => {
            name.replacen(' ', &format!("({modifier}) "), 1)
        }
        _ => name,
    };
    text(if scalar == pg_type { name } else { format!("{name}[]") })
}

fn pretty_size(size: &str) -> Result<String> {
    let (whole, fraction) = size.split_once('.').unwrap_or((size, ""));
    let bytes = whole.parse::<i128>().ok().filter(|_| fraction.bytes().all(|byte| byte.is_ascii_digit()));
    let bytes = bytes
        .ok_or_else(|| sql_error("22P02", format!("invalid input syntax for type numeric: \"{size}\"")))?;
    if bytes.unsigned_abs() < 10 << 10 {
        return Ok(format!("{size} bytes"));
    }
    let mut halves = bytes / 512;
    let mut unit = "kB";
    for larger in ["MB", "GB", "TB", "PB"] {
        if halves.abs() < (20 << 10) - 1 {
            break;
        }
        halves /= 1024;
        unit = larger;
    }
    Ok(format!("{} {unit}", halves.midpoint(halves.signum())))
}
