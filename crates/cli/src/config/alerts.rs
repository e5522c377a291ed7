//! The `[alerts.NAME]` tables of the config file.

use std::fmt;
use std::path::Path;
use std::time::Duration;

use quantity::{parse_duration, show_duration};
use serde::Deserialize;
use toml::{Table, Value};
use url::Url;

use crate::config::fields::field_names;
use crate::config::file::{UNNAMED_ALERT, ensure_known_keys, read};
use crate::config::value::{OneOrMany, RawSetting};
use crate::process::input::read_secrets;

const DEFAULT_INTERVAL: Duration = Duration::from_mins(1);
const INTERVALS: std::ops::RangeInclusive<Duration> = Duration::from_secs(1)..=Duration::from_hours(24);

/// It does not quote the value, which may be a misplaced URL.
const INVALID_INTERVAL: &str = "every must be between 1s and 24h";

const NAME_BYTES_MAX: usize = 100;
const URL_FILE_BYTES_MAX: usize = 64 << 10;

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
    /// The body that the webhook expects.
    pub format: WebhookFormat,
    /// The peers of the Alertmanager to notify: those of the rule, or else those of the top-level setting.
    pub alertmanagers: Vec<SecretUrl>,
}

/// The body of a webhook's messages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum WebhookFormat {
    /// All fields of an alert, and a `text` for Slack.
    #[default]
    Json,
    /// Only that `text`, for receivers that reject other fields.
    Text,
    /// A message for Discord.
    Discord,
    /// An Adaptive Card for the workflows of Microsoft Teams.
    Teams,
}

/// The URL of a receiver. Whoever knows it can post there, so it is never printed.
#[derive(Clone, PartialEq, Eq)]
pub struct SecretUrl(pub Url);

#[derive(Debug, Deserialize)]
struct AlertTable {
    every: Option<RawSetting>,
    sql: String,
    webhook: Option<String>,
    #[serde(rename = "webhook-file")]
    webhook_file: Option<String>,
    format: Option<String>,
    #[serde(default)]
    alertmanager: OneOrMany<String>,
    #[serde(rename = "alertmanager-file")]
    alertmanager_file: Option<String>,
}

impl AlertRule {
    /// Returns the kinds of its receivers.
    pub fn receivers(&self) -> Vec<&'static str> {
        let kinds =
            [self.webhook.as_ref().map(|_| "webhook"), self.alertmanagers.first().map(|_| "alertmanager")];
        kinds.into_iter().flatten().collect()
    }

    pub(super) fn description(&self) -> String {
        format!("every {}, to {}", show_duration(self.every), self.receivers().join(" and "))
    }
}

impl WebhookFormat {
    fn parse(name: &str) -> Result<WebhookFormat, String> {
        match name.to_ascii_lowercase().as_str() {
            "json" | "slack" => Ok(WebhookFormat::Json),
            "text" => Ok(WebhookFormat::Text),
            "discord" => Ok(WebhookFormat::Discord),
            "teams" => Ok(WebhookFormat::Teams),
            _ => Err("format must be json, slack, text, discord or teams".to_owned()),
        }
    }
}

impl SecretUrl {
    /// Returns the distinct URLs of a setting, or of the file that its variant `KEY-file` names, which has one on each line.
    fn parse_all(key: &str, texts: &[String], file: Option<&str>) -> Result<Vec<SecretUrl>, String> {
        let (key, texts) = match file {
            None => (key.to_owned(), texts.to_vec()),
            Some(_) if !texts.is_empty() => return Err(format!("set either {key} or {key}-file")),
            Some(file) => (format!("each line of {key}-file"), read_lines(key, file)?),
        };

        let mut urls = Vec::new();
        for text in &texts {
            let url =
                Url::parse(text).ok().filter(|url| ["http", "https"].contains(&url.scheme())).map(SecretUrl);
            let url =
                url.ok_or_else(|| format!("{key} must be a URL that begins with http:// or https://"))?;
            if !urls.contains(&url) {
                urls.push(url);
            }
        }
        Ok(urls)
    }
}

fn read_lines(key: &str, file: &str) -> Result<Vec<String>, String> {
    if file.contains("://") {
        return Err(format!("{key}-file expects a file name, and not the URL itself"));
    }
    let bytes = read_secrets(Path::new(file), URL_FILE_BYTES_MAX);
    let bytes = bytes.map_err(|failure| format!("{key}-file: {}", failure.message))?;
    let text = String::from_utf8_lossy(&bytes);
    let lines = text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'));
    let lines: Vec<String> = lines.map(str::to_owned).collect();
    if lines.is_empty() { Err(format!("{key}-file: {file} has no URL")) } else { Ok(lines) }
}

impl fmt::Debug for SecretUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SecretUrl")
    }
}

/// The top-level Alertmanager applies to each rule without its own.
pub(super) fn parse_rules(
    tables: &Table,
    alertmanager: &[String],
    alertmanager_file: Option<&str>,
) -> Result<Vec<AlertRule>, String> {
    let alertmanagers = SecretUrl::parse_all("alertmanager", alertmanager, alertmanager_file)?;
    let parse = |(name, table): (&String, &Value)| {
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"_-".contains(&byte);
        if name.is_empty() || name.len() > NAME_BYTES_MAX || !name.bytes().all(is_plain) {
            return Err(format!(
                "the name of an alert has 1 to {NAME_BYTES_MAX} characters of A-Z a-z 0-9 _ -"
            ));
        }
        let table = table.as_table().ok_or(UNNAMED_ALERT)?;
        parse_rule(name, table, &alertmanagers).map_err(|problem| format!("[alerts.{name}]: {problem}"))
    };
    tables.iter().map(parse).collect()
}

fn parse_rule(name: &str, table: &Table, alertmanagers: &[SecretUrl]) -> Result<AlertRule, String> {
    ensure_known_keys(table, field_names::<AlertTable>())?;
    let table: AlertTable = read(table)?;
    let every = table.every.map_or(Ok(DEFAULT_INTERVAL), |every| every.parse("every", parse_duration));
    let mut webhooks =
        SecretUrl::parse_all("webhook", table.webhook.as_slice(), table.webhook_file.as_deref())?;
    if webhooks.len() > 1 {
        return Err("webhook-file must have one URL".to_owned());
    }
    if webhooks.is_empty() && table.format.is_some() {
        return Err("format needs webhook".to_owned());
    }
    let own =
        SecretUrl::parse_all("alertmanager", &table.alertmanager.0, table.alertmanager_file.as_deref())?;

    let rule = AlertRule {
        name: name.to_owned(),
        every: every.ok().filter(|every| INTERVALS.contains(every)).ok_or(INVALID_INTERVAL)?,
        sql: table.sql.trim().to_owned(),
        webhook: webhooks.pop(),
        format: table.format.as_deref().map_or(Ok(WebhookFormat::Json), WebhookFormat::parse)?,
        alertmanagers: if own.is_empty() { alertmanagers.to_vec() } else { own },
    };
    if rule.receivers().is_empty() {
        return Err("nobody would be notified: set webhook or alertmanager".to_owned());
    }
    Ok(rule)
}
