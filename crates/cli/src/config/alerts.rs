//! The `[alerts.NAME]` tables of the config file.

use std::fmt;
use std::time::Duration;

use quantity::{parse_duration, show_duration};
use serde::Deserialize;
use toml::{Table, Value};
use url::Url;

use crate::config::fields::field_names;
use crate::config::file::{UNNAMED_ALERT, ensure_known_keys, read};
use crate::config::value::RawSetting;

const DEFAULT_INTERVAL: Duration = Duration::from_mins(1);
const INTERVALS: std::ops::RangeInclusive<Duration> = Duration::from_secs(1)..=Duration::from_hours(24);

/// It does not quote the value, which may be a misplaced URL.
const INVALID_INTERVAL: &str = "every must be between 1s and 24h";

const NAME_BYTES_MAX: usize = 100;

/// A query whose rows are alerts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AlertRule {
    /// The `NAME` of `[alerts.NAME]`.
    pub name: String,
    /// The interval between two runs of the query.
    pub every: Duration,
    /// The query. Each row of its result is an alert.
    pub sql: String,
    /// The webhook to notify, if any.
    pub webhook: Option<SecretUrl>,
    /// The Alertmanager to notify: that of the rule, or else that of the top-level setting.
    pub alertmanager: Option<SecretUrl>,
}

/// The URL of a receiver. Whoever knows it can post there, so it is never printed.
#[derive(Clone, PartialEq, Eq)]
pub struct SecretUrl(pub Url);

#[derive(Debug, Deserialize)]
struct AlertTable {
    every: Option<RawSetting>,
    sql: String,
    webhook: Option<String>,
    alertmanager: Option<String>,
}

impl AlertRule {
    /// Returns the kinds of its receivers.
    pub fn receivers(&self) -> Vec<&'static str> {
        let kinds =
            [self.webhook.as_ref().map(|_| "webhook"), self.alertmanager.as_ref().map(|_| "alertmanager")];
        kinds.into_iter().flatten().collect()
    }

    pub(super) fn description(&self) -> String {
        format!("every {}, to {}", show_duration(self.every), self.receivers().join(" and "))
    }
}

impl SecretUrl {
    fn parse(key: &str, text: Option<&str>) -> Result<Option<SecretUrl>, String> {
        let Some(text) = text else { return Ok(None) };
        match Url::parse(text) {
            Ok(url) if ["http", "https"].contains(&url.scheme()) => Ok(Some(SecretUrl(url))),
            _ => Err(format!("{key} must be a URL that begins with http:// or https://")),
        }
    }
}

impl fmt::Debug for SecretUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SecretUrl")
    }
}

/// `alertmanager` is the top-level setting, which applies to each rule without its own.
pub(super) fn parse_rules(tables: &Table, alertmanager: Option<&str>) -> Result<Vec<AlertRule>, String> {
    let alertmanager = SecretUrl::parse("alertmanager", alertmanager)?;
    let parse = |(name, table): (&String, &Value)| {
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"_-".contains(&byte);
        if name.is_empty() || name.len() > NAME_BYTES_MAX || !name.bytes().all(is_plain) {
            return Err(format!(
                "the name of an alert has 1 to {NAME_BYTES_MAX} characters of A-Z a-z 0-9 _ -"
            ));
        }
        let table = table.as_table().ok_or(UNNAMED_ALERT)?;
        parse_rule(name, table, alertmanager.as_ref())
            .map_err(|problem| format!("[alerts.{name}]: {problem}"))
    };
    tables.iter().map(parse).collect()
}

fn parse_rule(name: &str, table: &Table, alertmanager: Option<&SecretUrl>) -> Result<AlertRule, String> {
    ensure_known_keys(table, field_names::<AlertTable>())?;
    let table: AlertTable = read(table)?;
    let every = table.every.map_or(Ok(DEFAULT_INTERVAL), |every| every.parse("every", parse_duration));
    let rule = AlertRule {
        name: name.to_owned(),
        every: every.ok().filter(|every| INTERVALS.contains(every)).ok_or(INVALID_INTERVAL)?,
        sql: table.sql.trim().to_owned(),
        webhook: SecretUrl::parse("webhook", table.webhook.as_deref())?,
        alertmanager: SecretUrl::parse("alertmanager", table.alertmanager.as_deref())?
            .or_else(|| alertmanager.cloned()),
    };
    if rule.receivers().is_empty() {
        return Err("nobody would be notified: set webhook or alertmanager".to_owned());
    }
    Ok(rule)
}
