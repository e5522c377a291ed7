//! The values of a connection's settings.

use std::collections::BTreeMap;

use query_wire::PostgresSession;
use query_wire::settings::{Definition, SETTING_BYTES_MAX, canonical_name};

use crate::error::{INVALID_PARAMETER_VALUE, PROGRAM_LIMIT_EXCEEDED, SqlError};
use crate::sql::{Assignment, Scope};

/// The limit for each of the startup, `SET` and `SET LOCAL`. Each query carries these settings to the engine.
const CHANGED_SETTINGS_MAX: usize = 64;

/// The settings whose values the client gets at startup and after each change.
const REPORTED: &[&str] = &[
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

/// The settings that last for one transaction, and otherwise follow the setting with `default_` before their name.
const TRANSACTION_MODES: [&str; 3] =
    ["transaction_isolation", "transaction_read_only", "transaction_deferrable"];

/// Values by the canonical name of their setting.
type Values = BTreeMap<String, String>;

#[derive(Debug, Default)]
pub(super) struct Settings {
    /// The values from the startup message, to which `RESET` returns.
    initial: Values,
    pub(super) changes: Changes,
    /// The state that the client knows from `ParameterStatus` messages. `None` before the first of them.
    reported: Option<Changes>,
}

/// The effect of all `SET` commands, which a rollback undoes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Changes {
    session: Values,
    /// These last until the end of the transaction, and take precedence.
    local: Values,
}

impl Settings {
    pub(super) fn new(user: &str) -> Settings {
        let initial = Values::from([("session_authorization".to_owned(), user.to_owned())]);
        Settings { initial, ..Settings::default() }
    }

    /// Returns the current value of a setting, given its canonical name.
    pub(super) fn get(&self, name: &str) -> Option<&str> {
        self.get_after(&self.changes, name)
    }

    fn get_after<'a>(&'a self, changes: &'a Changes, name: &str) -> Option<&'a str> {
        if let Some(value) = changes.local.get(name) {
            return Some(value);
        }
        if is_transaction_mode(name) {
            return self.get_after(changes, &format!("default_{name}"));
        }
        changes.session.get(name).map(String::as_str).or_else(|| self.initial_value(name))
    }

    fn initial_value(&self, name: &str) -> Option<&str> {
        self.initial.get(name).map(String::as_str).or_else(|| Some(&Definition::find(name)?.default))
    }

    /// Returns the names and values of all settings, sorted by name.
    pub(super) fn all(&self) -> Vec<(String, String)> {
        self.changed_and(Definition::all().iter().map(|definition| definition.name))
    }

    /// Returns those that may differ from their defaults.
    pub(super) fn changed(&self) -> Vec<(String, String)> {
        self.changed_and(TRANSACTION_MODES.into_iter())
    }

    fn changed_and(&self, others: impl Iterator<Item = &'static str>) -> Vec<(String, String)> {
        let changed = [&self.initial, &self.changes.session, &self.changes.local];
        let mut names: Vec<&str> = others.collect();
        names.extend(changed.into_iter().flat_map(Values::keys).map(String::as_str));
        names.sort_by_cached_key(|name| name.to_ascii_lowercase());
        names.dedup();
        names.into_iter().filter_map(|name| Some((name.to_owned(), self.get(name)?.to_owned()))).collect()
    }

    /// Applies a parameter of the startup message. May return a warning.
    pub(super) fn initialize(&mut self, name: &str, value: &str) -> Result<Option<SqlError>, SqlError> {
        let name = canonical_name(name)?;
        let (value, warning) = self.normalize(&name, value)?;
        insert(&mut self.initial, name, value)?;
        Ok(warning)
    }

    /// Applies a `SET` or a `RESET`. May return a warning.
    pub(super) fn set(
        &mut self,
        scope: Scope,
        assignment: &Assignment,
    ) -> Result<Option<SqlError>, SqlError> {
        let name = canonical_name(&assignment.name)?;
        if let Some(definition) = Definition::find(&name) {
            definition.ensure_changeable()?;
        }
        let (value, warning) = match (name.as_str(), assignment.values.as_slice()) {
            (_, []) => (self.initial_value(&name).unwrap_or_default().to_owned(), None),
            ("search_path", schemas) if !assignment.is_verbatim => {
                let schemas: Vec<String> = schemas.iter().map(|schema| quote_name(schema)).collect();
                self.normalize(&name, &schemas.join(", "))?
            }
            ("DateStyle" | "temp_tablespaces", words) => self.normalize(&name, &words.join(", "))?,
            (_, [value]) => self.normalize(&name, value)?,
            _ => {
                let message = format!("SET {name} takes only one argument");
                return Err(SqlError::new(INVALID_PARAMETER_VALUE, message));
            }
        };
        if scope == Scope::Transaction || is_transaction_mode(&name) {
            insert(&mut self.changes.local, name, value)?;
        } else {
            self.changes.local.remove(&name);
            insert(&mut self.changes.session, name, value)?;
        }
        Ok(warning)
    }

    /// A stricter isolation level is accepted because drivers request it by default. It is not recorded, so that `SHOW`
    /// prints the level that applies.
    fn normalize(&self, name: &str, value: &str) -> Result<(String, Option<SqlError>), SqlError> {
        let user = self.initial_value("session_authorization").unwrap_or_default().to_owned();
        let session = PostgresSession { user, settings: self.changed(), ..PostgresSession::default() };
        let value = query_wire::settings::normalize(name, value, &session)?;
        if matches!(name, "transaction_isolation" | "default_transaction_isolation")
            && !value.starts_with("read ")
        {
            let message = format!("isolation level \"{value}\" is not supported: using \"read committed\"");
            let warning = SqlError::new("01000", message)
                .hint("each statement reads the newest data: filter on _record to read the same rows twice");
            return Ok(("read committed".to_owned(), Some(warning)));
        }
        Ok((value, None))
    }

    /// Returns the reported settings that have changed since the last call.
    pub(super) fn take_unreported(&mut self) -> Vec<(&'static str, String)> {
        if self.reported.as_ref() == Some(&self.changes) {
            return Vec::new();
        }
        let before = self.reported.replace(self.changes.clone());
        let mut unreported = Vec::new();
        for &name in REPORTED {
            let value = self.get(name);
            if before.as_ref().is_none_or(|before| self.get_after(before, name) != value) {
                unreported.push((name, value.unwrap_or_default().to_owned()));
            }
        }
        unreported
    }

    pub(super) fn size_bytes(&self) -> usize {
        size_bytes(&self.initial)
            + self.changes.size_bytes()
            + self.reported.as_ref().map_or(0, Changes::size_bytes)
    }
}

impl Changes {
    /// Returns what lasts after a commit.
    pub(super) fn committed(&self) -> Changes {
        Changes { session: self.session.clone(), local: Values::new() }
    }

    /// Takes over the isolation level and the other modes of another transaction.
    pub(super) fn copy_transaction_modes(&mut self, other: &Changes) {
        let modes = other.local.iter().filter(|(name, _)| is_transaction_mode(name));
        self.local.extend(modes.map(|(name, value)| (name.clone(), value.clone())));
    }

    pub(super) fn size_bytes(&self) -> usize {
        size_bytes(&self.session) + size_bytes(&self.local)
    }
}

fn is_transaction_mode(name: &str) -> bool {
    TRANSACTION_MODES.contains(&name)
}

fn insert(values: &mut Values, name: String, value: String) -> Result<(), SqlError> {
    if name.len() + value.len() > SETTING_BYTES_MAX {
        let message = format!("the name and value of a parameter may have at most {SETTING_BYTES_MAX} bytes");
        return Err(SqlError::new(PROGRAM_LIMIT_EXCEEDED, message));
    }
    if values.len() >= CHANGED_SETTINGS_MAX && !values.contains_key(&name) {
        let message = format!("a connection may change at most {CHANGED_SETTINGS_MAX} parameters");
        return Err(SqlError::new(PROGRAM_LIMIT_EXCEEDED, message).hint("run RESET ALL"));
    }
    values.insert(name, value);
    Ok(())
}

fn size_bytes(values: &Values) -> usize {
    values.iter().map(|(name, value)| 2 * size_of::<String>() + name.len() + value.len()).sum()
}

fn quote_name(name: &str) -> String {
    let is_plain = name.starts_with(|first: char| !first.is_ascii_digit())
        && name.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'_'));
    if is_plain { name.to_owned() } else { format!("\"{}\"", name.replace('"', "\"\"")) }
}
