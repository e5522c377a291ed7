//! `Definition`: a setting as `declarations.txt` declares it.

use std::sync::LazyLock;

use crate::settings::numbers;
use crate::{CACHE_SETTING, PostgresSession, QueryError, QueryErrorKind};

/// The declarations of the settings whose values are Loghold's own, and of two that `PostgreSQL` accepts without listing them.
const ADDED: &str = "\
default_with_oids|user|bool|||||off
is_superuser|internal|bool|||||off
role|user|string|||||none
server_version|internal|string|||||15.0
server_version_num|internal|integer||150000|150000||150000
session_authorization|user|string|||||
ssl_renegotiation_limit|user|integer||0|0||0";

/// The defaults that differ from those which are compiled into `PostgreSQL`.
const OWN_DEFAULTS: [(&str, &str); 10] = [
    ("client_encoding", "UTF8"),
    ("default_transaction_read_only", "on"),
    ("jit", "off"),
    ("lc_ctype", "C.UTF-8"),
    ("lc_messages", "C"),
    ("max_parallel_workers_per_gather", "0"),
    ("server_encoding", "UTF8"),
    ("TimeZone", "UTC"),
    ("timezone_abbreviations", "Default"),
    ("transaction_read_only", "on"),
];

/// Sorted by their names in lower case.
static DEFINITIONS: LazyLock<Vec<Definition>> = LazyLock::new(|| {
    let declared = include_str!("declarations.txt").lines().filter(|line| !line.starts_with('#'));
    let parse = |line| Definition::parse(line).expect("the declarations are valid");
    let mut definitions: Vec<Definition> = declared.chain(ADDED.lines()).map(parse).collect();
    definitions.push(Definition { name: CACHE_SETTING, ..parse("|user|bool|||||on") });
    definitions.sort_by_cached_key(|definition| definition.name.to_ascii_lowercase());
    definitions
});

/// A setting. The fields have the values of `pg_settings`, and are empty where that has NULL.
#[derive(Debug)]
pub struct Definition {
    /// Its canonical spelling.
    pub name: &'static str,
    /// Who may change it, such as `user` or `postmaster`.
    pub context: &'static str,
    /// `bool`, `enum`, `integer`, `real` or `string`.
    pub kind: &'static str,
    /// The unit of a number without one, such as `ms` or `8kB`.
    pub unit: &'static str,
    /// The least number, in `unit`.
    pub minimum: &'static str,
    /// The greatest number, in `unit`.
    pub maximum: &'static str,
    /// The values of an `enum`, separated by commas.
    pub choices: &'static str,
    /// As `SHOW` prints it.
    pub default: String,
}

impl Definition {
    /// Returns all settings, sorted by name.
    pub fn all() -> &'static [Definition] {
        &DEFINITIONS
    }

    /// Finds a setting by its name in any case.
    pub fn find(name: &str) -> Option<&'static Definition> {
        let lowercase = |name: &'static str| name.bytes().map(|byte| byte.to_ascii_lowercase());
        let sought = name.to_ascii_lowercase();
        let index = DEFINITIONS.binary_search_by(|definition| lowercase(definition.name).cmp(sought.bytes()));
        DEFINITIONS.get(index.ok()?)
    }

    /// Fails for a setting of the server, which no connection can change.
    pub fn ensure_changeable(&self) -> Result<(), QueryError> {
        if matches!(self.context, "user" | "superuser") {
            return Ok(());
        }
        Err(error("55P02", format!("parameter \"{}\" cannot be changed", self.name)))
    }

    /// Returns the number that a value stands for, in the setting's unit.
    pub fn number(&self, value: &str) -> Option<f64> {
        let number = numbers::parse(value, self.unit)?;
        match self.kind {
            "integer" => Some(number.round()),
            "real" => Some(number),
            _ => None,
        }
    }

    fn parse(line: &'static str) -> Option<Definition> {
        let [name, context, kind, unit, minimum, maximum, choices, default] =
            line.splitn(8, '|').collect::<Vec<_>>().try_into().ok()?;
        let default = OWN_DEFAULTS.iter().find(|(own, _)| *own == name).map_or(default, |(_, own)| own);
        let default =
            if unit.is_empty() { default.to_owned() } else { numbers::show(default.parse().ok()?, unit) };
        Some(Definition { name, context, kind, unit, minimum, maximum, choices, default })
    }
}

/// Returns the name that is the key of a setting. A custom setting has a dot in its name.
pub fn canonical_name(name: &str) -> Result<String, QueryError> {
    match Definition::find(name) {
        Some(definition) => Ok(definition.name.to_owned()),
        None if name.contains('.') => Ok(name.to_ascii_lowercase()),
        None => Err(unrecognized(name)),
    }
}

/// Returns the value that a setting has for a query, as `SHOW` prints it.
pub fn value_of<'s>(session: &'s PostgresSession, name: &str) -> Option<&'s str> {
    match session.settings.iter().find(|(changed, _)| changed.eq_ignore_ascii_case(name)) {
        Some((_, value)) => Some(value),
        None => Some(&Definition::find(name)?.default),
    }
}

/// Returns the error for a name that is no setting.
pub fn unrecognized(name: &str) -> QueryError {
    error("42704", format!("unrecognized configuration parameter \"{name}\""))
        .hint("SHOW ALL lists the parameters")
}

pub(crate) fn error(code: &str, message: String) -> QueryError {
    QueryError::new(QueryErrorKind::Query, message).sql_state(code)
}
