//! The known settings, and the values that each accepts.
//!
//! A value that would change the meaning of a query or the format of a result is honored or rejected, never ignored.

use std::time::Duration;

use super::time_zone::TimeZone;
use crate::error::{FEATURE_NOT_SUPPORTED, INVALID_PARAMETER_VALUE, SqlError};

#[derive(Debug)]
pub(super) struct Definition {
    pub(super) name: &'static str,
    pub(super) default: &'static str,
    pub(super) rule: Rule,
}

/// The values that a setting accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Rule {
    /// None, as in `PostgreSQL`.
    ReadOnly,
    /// Only its default, because the server implements no other.
    DefaultOnly,
    /// Only the connection's own user, because the token decides the rights.
    Identity,
    Any,
    Boolean,
    OneOf(&'static [&'static str]),
    Timeout,
    FloatDigits,
    Encoding,
    DateStyle,
    SearchPath,
    TimeZone,
}

/// The settings whose values the client gets at startup and after each change.
pub(super) const REPORTED: &[&str] = &[
    "application_name",
    "client_encoding",
    "DateStyle",
    "default_transaction_read_only",
    "in_hot_standby",
    "integer_datetimes",
    "IntervalStyle",
    "is_superuser",
    "server_encoding",
    "server_version",
    "session_authorization",
    "standard_conforming_strings",
    "TimeZone",
];

const ISOLATION_LEVELS: Rule =
    Rule::OneOf(&["serializable", "repeatable read", "read committed", "read uncommitted"]);

const MESSAGE_LEVELS: Rule = Rule::OneOf(&[
    "debug5", "debug4", "debug3", "debug2", "debug1", "debug", "log", "info", "notice", "warning", "error",
]);

pub(super) const DEFINITIONS: &[Definition] = &[
    define("application_name", "", Rule::Any),
    define("client_encoding", "UTF8", Rule::Encoding),
    define("client_min_messages", "notice", MESSAGE_LEVELS),
    define("DateStyle", "ISO, MDY", Rule::DateStyle),
    define("default_transaction_deferrable", "off", Rule::Boolean),
    define("default_transaction_isolation", "read committed", ISOLATION_LEVELS),
    define("default_transaction_read_only", "on", Rule::Boolean),
    define("extra_float_digits", "1", Rule::FloatDigits),
    define(query_wire::CACHE_SETTING, "on", Rule::Boolean),
    define("role", "none", Rule::Identity),
    define("search_path", "\"$user\", public", Rule::SearchPath),
    define("session_authorization", "", Rule::Identity),
    define("statement_timeout", "0", Rule::Timeout),
    define("TimeZone", "UTC", Rule::TimeZone),
    define("transaction_deferrable", "off", Rule::Boolean),
    define("transaction_isolation", "read committed", ISOLATION_LEVELS),
    define("transaction_read_only", "on", Rule::Boolean),
    define("array_nulls", "on", Rule::DefaultOnly),
    define("bytea_output", "hex", Rule::DefaultOnly),
    define("default_table_access_method", "heap", Rule::DefaultOnly),
    define("default_tablespace", "", Rule::DefaultOnly),
    define("IntervalStyle", "postgres", Rule::DefaultOnly),
    define("lc_monetary", "C", Rule::DefaultOnly),
    define("lc_numeric", "C", Rule::DefaultOnly),
    define("lc_time", "C", Rule::DefaultOnly),
    define("quote_all_identifiers", "off", Rule::DefaultOnly),
    define("standard_conforming_strings", "on", Rule::DefaultOnly),
    define("timezone_abbreviations", "Default", Rule::DefaultOnly),
    define("transform_null_equals", "off", Rule::DefaultOnly),
    define("in_hot_standby", "off", Rule::ReadOnly),
    define("integer_datetimes", "on", Rule::ReadOnly),
    define("is_superuser", "off", Rule::ReadOnly),
    define("lc_collate", "C", Rule::ReadOnly),
    define("lc_ctype", "C.UTF-8", Rule::ReadOnly),
    define("max_identifier_length", "63", Rule::ReadOnly),
    define("max_index_keys", "32", Rule::ReadOnly),
    define("server_encoding", "UTF8", Rule::ReadOnly),
    define("server_version", "15.0", Rule::ReadOnly),
    define("server_version_num", "150000", Rule::ReadOnly),
    // Clients set these by habit. They have no effect here, and change no result in `PostgreSQL`.
    define("check_function_bodies", "on", Rule::Boolean),
    define("enable_seqscan", "on", Rule::Boolean),
    define("escape_string_warning", "on", Rule::Boolean),
    define("idle_in_transaction_session_timeout", "0", Rule::Timeout),
    define("idle_session_timeout", "0", Rule::Timeout),
    define("jit", "off", Rule::Boolean),
    define("lc_messages", "C", Rule::Any),
    define("lock_timeout", "0", Rule::Timeout),
    define("max_parallel_workers_per_gather", "0", Rule::Any),
    define("plan_cache_mode", "auto", Rule::Any),
    define("row_security", "on", Rule::Boolean),
    define("synchronous_commit", "on", Rule::Any),
    define("work_mem", "4MB", Rule::Any),
];

/// The units of a timeout in milliseconds, largest first.
const TIME_UNITS: &[(&str, u32)] =
    &[("d", 86_400_000), ("h", 3_600_000), ("min", 60_000), ("s", 1000), ("ms", 1)];

const fn define(name: &'static str, default: &'static str, rule: Rule) -> Definition {
    Definition { name, default, rule }
}

impl Definition {
    pub(super) fn find(name: &str) -> Option<&'static Definition> {
        DEFINITIONS.iter().find(|definition| definition.name.eq_ignore_ascii_case(name))
    }

    /// Checks a value for a connection of `user`, and returns it as `SHOW` prints it.
    pub(super) fn normalize(&self, value: &str, user: &str) -> Result<String, SqlError> {
        let name = self.name;
        let invalid = || {
            let message = format!("invalid value for parameter \"{name}\": \"{value}\"");
            SqlError::new(INVALID_PARAMETER_VALUE, message)
        };
        let unsupported = |hint: &str| {
            let message = format!("unsupported value for parameter \"{name}\": \"{value}\"");
            SqlError::new(FEATURE_NOT_SUPPORTED, message).hint(hint)
        };
        let is_default = boolean(value).unwrap_or(value).eq_ignore_ascii_case(self.default);
        match self.rule {
            Rule::ReadOnly => Err(self.read_only_error()),
            Rule::Identity if value == user => Ok(value.to_owned()),
            Rule::DefaultOnly | Rule::Identity if is_default => Ok(self.default.to_owned()),
            Rule::DateStyle if is_iso_mdy(value) => Ok(self.default.to_owned()),
            Rule::DefaultOnly | Rule::DateStyle => {
                Err(unsupported(&format!("only \"{}\" is supported", self.default)))
            }
            Rule::Identity => {
                Err(unsupported("the token determines the permissions: connect with another token"))
            }
            Rule::Any => Ok(value.to_owned()),
            Rule::Boolean => boolean(value).map(str::to_owned).ok_or_else(invalid),
            Rule::OneOf(choices) => {
                let choice = choices.iter().copied().find(|choice| choice.eq_ignore_ascii_case(value));
                choice.map(str::to_owned).ok_or_else(invalid)
            }
            Rule::Timeout => timeout_millis(value).map(show_timeout).ok_or_else(invalid),
            Rule::FloatDigits => match value.trim().parse::<i8>() {
                Ok(digits @ 1..=3) => Ok(digits.to_string()),
                Ok(-15..=0) => Err(unsupported("floats are always printed exactly: use 1, 2 or 3")),
                _ => Err(invalid()),
            },
            Rule::Encoding => {
                encoding(value).map(str::to_owned).ok_or_else(|| unsupported("set the encoding to UTF8"))
            }
            Rule::SearchPath if starts_with_public(value) => Ok(value.to_owned()),
            Rule::SearchPath => {
                Err(unsupported("the search path must start with public: write other tables as schema.table"))
            }
            Rule::TimeZone => TimeZone::parse(value).map(|zone| zone.shown).ok_or_else(|| {
                invalid().hint("use a name such as 'Europe/Berlin', or the hours east of UTC such as 5.5")
            }),
        }
    }

    pub(super) fn read_only_error(&self) -> SqlError {
        SqlError::new("55P02", format!("parameter \"{}\" cannot be changed", self.name))
    }
}

/// Parses a number with an optional unit.
pub(super) fn timeout_millis(value: &str) -> Option<u32> {
    let unit_start = value.find(|letter: char| letter.is_ascii_alphabetic()).unwrap_or(value.len());
    let (number, unit) = value.split_at(unit_start);
    let unit_millis = match unit.trim() {
        "" => 1.0,
        "us" => 0.001,
        unit => f64::from(TIME_UNITS.iter().find(|(name, _)| *name == unit)?.1),
    };
    let seconds = number.trim().parse::<f64>().ok()? * unit_millis / 1000.0;
    let millis = (Duration::try_from_secs_f64(seconds).ok()?.as_micros() + 500) / 1000;
    i32::try_from(millis).ok().map(i32::unsigned_abs)
}

fn show_timeout(millis: u32) -> String {
    match TIME_UNITS.iter().find(|(_, size)| millis > 0 && millis.is_multiple_of(*size)) {
        Some((unit, size)) => format!("{}{unit}", millis / size),
        None => "0".to_owned(),
    }
}

fn boolean(value: &str) -> Option<&'static str> {
    match value.to_ascii_lowercase().as_str() {
        "on" | "true" | "t" | "yes" | "y" | "1" => Some("on"),
        "off" | "false" | "f" | "no" | "n" | "0" => Some("off"),
        _ => None,
    }
}

/// Punctuation does not count: asyncpg sends `'utf-8'` with the quotes. `SQL_ASCII`, which psql sends in the C locale,
/// means no conversion, and so also gets UTF-8 from `PostgreSQL`.
fn encoding(value: &str) -> Option<&'static str> {
    let letters: String = value.chars().filter(char::is_ascii_alphanumeric).collect();
    match letters.to_ascii_lowercase().as_str() {
        "utf8" | "unicode" => Some("UTF8"),
        "sqlascii" => Some("SQL_ASCII"),
        _ => None,
    }
}

fn is_iso_mdy(value: &str) -> bool {
    let is_supported =
        |word: &str| matches!(word, "iso" | "mdy" | "us" | "noneuro" | "noneuropean" | "default");
    value.to_ascii_lowercase().split(',').map(str::trim).all(is_supported)
}

/// The engine resolves names in `pg_catalog` and `public` alone. With another schema before `public`, a name could mean
/// a different table than the client intends.
fn starts_with_public(path: &str) -> bool {
    let mut schemas = path.split(',').map(str::trim).map(|schema| {
        let quoted = schema.strip_prefix('"').and_then(|rest| rest.strip_suffix('"'));
        quoted.map_or_else(|| schema.to_ascii_lowercase(), str::to_owned)
    });
    let first = schemas.find(|schema| !matches!(schema.as_str(), "$user" | "pg_catalog" | "pg_temp"));
    first.is_some_and(|schema| schema == "public")
}
