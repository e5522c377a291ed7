//! The schema of the config file, and its TOML parsing.

use std::fmt::Display;
use std::path::PathBuf;

use quantity::{parse_bytes, parse_rate};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use toml::{Table, Value};

use crate::args::GlobalArguments;
use crate::args::dir::path_mistake;
use crate::config::fields::field_names;
use crate::config::value::{OneOrMany, RawSetting};
use crate::text::destructive::nearest_harmless;
use crate::text::mirror::parse_mirror;

pub(super) const UNNAMED_ALERT: &str = "each alert needs a table with its name, as in [alerts.errors]";

/// The top-level keys of the config file.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
pub(super) struct ConfigFile {
    pub(super) dir: Option<RawSetting>,
    pub(super) store: Option<RawSetting>,
    pub(super) ack: Option<RawSetting>,
    pub(super) put_every: Option<RawSetting>,
    pub(super) advertise: Option<RawSetting>,
    pub(super) external_url: Option<RawSetting>,
    pub(super) seal_after: Option<RawSetting>,
    pub(super) expire: OneOrMany<RawSetting>,
    pub(super) grace: Option<RawSetting>,
    pub(super) namespace: Option<RawSetting>,
    pub(super) kafka: Option<RawSetting>,
    pub(super) kafka_advertised: Option<RawSetting>,
    pub(super) kafka_partitions: Option<RawSetting>,
    pub(super) kafka_accept_replicas: bool,
    pub(super) schema_registry: Option<RawSetting>,
    pub(super) postgres: Option<RawSetting>,
    pub(super) store_iceberg: bool,
    pub(super) group_expiry: Option<RawSetting>,
    pub(super) streams_max: Option<RawSetting>,
    pub(super) memory: Option<RawSetting>,
    pub(super) append_wait: Option<RawSetting>,
    pub(super) queries: Option<RawSetting>,
    pub(super) query_memory: Option<RawSetting>,
    pub(super) query_disk: Option<RawSetting>,
    pub(super) query_time: Option<RawSetting>,
    pub(super) bucket: OneOrMany<RawSetting>,
    pub(super) s3: Option<RawSetting>,
    pub(super) s3_advertised: Option<RawSetting>,
    pub(super) source: Option<RawSetting>,
    pub(super) keys: Option<RawSetting>,
    pub(super) http: Option<RawSetting>,
    pub(super) http_token: Option<RawSetting>,
    pub(super) json_messages: bool,
    pub(super) tls_cert: Option<RawSetting>,
    pub(super) tls_key: Option<RawSetting>,
    pub(super) plan: Option<RawSetting>,
    pub(super) log: Option<RawSetting>,
    pub(super) keep: OneOrMany<RawSetting>,
    pub(super) fleet: Option<RawSetting>,
    pub(super) cache_size: Option<RawSetting>,
    pub(super) stale_max: Option<RawSetting>,
    pub(super) seal: OneOrMany<Table>,
    pub(super) apply: OneOrMany<Table>,
    pub(super) alertmanager: OneOrMany<String>,
    pub(super) alertmanager_file: Option<String>,
    pub(super) alerts: Table,
}

#[derive(Debug, Deserialize)]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag of the command")]
pub(super) struct SealTable {
    pub(super) plan: RawSetting,
    pub(super) log: Option<RawSetting>,
    #[serde(default)]
    pub(super) force: bool,
    #[serde(default)]
    pub(super) example: bool,
    #[serde(default)]
    pub(super) once: bool,
    #[serde(default)]
    pub(super) end: bool,
    #[serde(default)]
    pub(super) why: bool,
}

#[derive(Debug, Deserialize)]
pub(super) struct ApplyTable {
    pub(super) from: RawSetting,
    pub(super) blocks: Option<RawSetting>,
    pub(super) log: Option<RawSetting>,
    pub(super) consumer: Option<RawSetting>,
    pub(super) patience: Option<RawSetting>,
}

/// The global options, which are allowed at the top level and in each `[[seal]]` or `[[apply]]` table.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag of the command line")]
pub(super) struct GlobalKeys {
    data_dir: OneOrMany<RawSetting>,
    quiet: bool,
    verbose: bool,
    allow_private: bool,
    allow_files: bool,
    limit_rate: Option<RawSetting>,
    keep_free: Option<RawSetting>,
    connections: Option<RawSetting>,
    ca_file: OneOrMany<RawSetting>,
    mirror: OneOrMany<RawSetting>,
    header_file: Option<RawSetting>,
}

/// Applies values from the config file over the defaults. The wrapped closure returns whether the command line or the
/// environment sets a given option, in which case the file's value is ignored.
pub(super) struct Overlay<'a>(pub(super) &'a dyn Fn(&str) -> bool);

impl Overlay<'_> {
    pub(super) fn set<T: Into<S>, S, E: Display>(
        &self,
        key: &str,
        setting: &mut S,
        text: Option<RawSetting>,
        parse: fn(&str) -> Result<T, E>,
    ) -> Result<(), String> {
        if !self.0(key)
            && let Some(text) = text
        {
            *setting = text.parse(key, parse)?.into();
        }
        Ok(())
    }

    pub(super) fn set_list<T, E: Display>(
        &self,
        key: &str,
        setting: &mut Vec<T>,
        OneOrMany(texts): OneOrMany<RawSetting>,
        parse: fn(&str) -> Result<T, E>,
    ) -> Result<(), String> {
        if !self.0(key) {
            *setting = texts.into_iter().map(|text| text.parse(key, parse)).collect::<Result<_, _>>()?;
        }
        Ok(())
    }

    pub(super) fn set_flag(&self, key: &str, setting: &mut bool, is_on: bool) {
        *setting |= is_on && !self.0(key);
    }
}

impl GlobalKeys {
    pub(super) fn merge_into(
        self,
        overlay: &Overlay<'_>,
        global: &mut GlobalArguments,
    ) -> Result<(), String> {
        let connections = |text: &str| {
            text.parse::<u32>()
                .ok()
                .filter(|count| (1..=1024).contains(count))
                .ok_or("must be in the range 1..=1024")
        };
        overlay.set_list("data-dir", &mut global.data_dir, self.data_dir, parse_dir)?;
        overlay.set_flag("quiet", &mut global.quiet, self.quiet);
        overlay.set_flag("verbose", &mut global.verbose, self.verbose);
        overlay.set_flag("allow-private", &mut global.allow_private, self.allow_private);
        overlay.set_flag("allow-files", &mut global.allow_files, self.allow_files);
        overlay.set("limit-rate", &mut global.limit_rate, self.limit_rate, parse_rate)?;
        overlay.set("keep-free", &mut global.keep_free, self.keep_free, parse_bytes)?;
        overlay.set("connections", &mut global.connections, self.connections, connections)?;
        overlay.set_list("ca-file", &mut global.ca_file, self.ca_file, parse_path)?;
        overlay.set_list("mirror", &mut global.mirror, self.mirror, parse_mirror)?;
        overlay.set("header-file", &mut global.header_file, self.header_file, parse_path)?;
        if global.quiet && global.verbose {
            Err("quiet and verbose cannot be used together".to_owned())
        } else {
            Ok(())
        }
    }
}

pub(super) fn parse_path(text: &str) -> Result<PathBuf, String> {
    if text.is_empty() { Err("must not be empty".to_owned()) } else { Ok(text.into()) }
}

pub(super) fn parse_dir(text: &str) -> Result<PathBuf, String> {
    let dir = parse_path(text)?;
    match path_mistake(&dir) {
        Some(problem) => Err(problem),
        None => Ok(dir),
    }
}

/// Parses TOML, and normalizes all keys to the lowercase kebab-case of option names.
pub(super) fn parse(text: &str) -> Result<Table, String> {
    let table = toml::from_str(text).map_err(|error| {
        let before = error.span().and_then(|span| text.get(..span.start)).unwrap_or_default();
        format!(
            "line {}: {}",
            before.matches('\n').count() + 1,
            error.message().trim_end().replace('\n', ", ")
        )
    })?;
    normalize_keys(table)
}

fn normalize_keys(table: Table) -> Result<Table, String> {
    fn normalize_value(value: Value) -> Result<Value, String> {
        match value {
            Value::Table(table) => normalize_keys(table).map(Value::Table),
            Value::Array(values) => {
                values.into_iter().map(normalize_value).collect::<Result<_, _>>().map(Value::Array)
            }
            value => Ok(value),
        }
    }
    let mut normalized = Table::new();
    for (key, value) in table {
        let name = key.replace('_', "-").to_ascii_lowercase();
        let value = match (name.as_str(), value) {
            // The names of alerts are the user's own.
            ("alerts", Value::Table(rules)) => {
                let rules = rules.into_iter().map(|(name, rule)| Ok((name, normalize_value(rule)?)));
                Value::Table(rules.collect::<Result<_, String>>()?)
            }
            ("alerts", _) => return Err(UNNAMED_ALERT.to_owned()),
            (_, value) => normalize_value(value)?,
        };
        if normalized.insert(name, value).is_some() {
            return Err(format!("{key} is given twice"));
        }
    }
    Ok(normalized)
}

/// Deserializes a table as both `A` and `B`, and rejects keys that belong to neither.
pub(super) fn read_table<A: DeserializeOwned, B: DeserializeOwned>(table: &Table) -> Result<(A, B), String> {
    ensure_known_keys(table, &[field_names::<A>(), field_names::<B>()].concat())?;
    Ok((read(table)?, read(table)?))
}

pub(super) fn ensure_known_keys(table: &Table, known: &[&'static str]) -> Result<(), String> {
    let Some(key) = table.keys().find(|key| !known.contains(&key.as_str())) else { return Ok(()) };
    let suggestion = nearest_harmless(key, known).map(|similar| format!(": did you mean {similar}?"));
    Err(format!("there is no setting {key}{}", suggestion.unwrap_or_default()))
}

pub(super) fn read<T: DeserializeOwned>(table: &Table) -> Result<T, String> {
    serde_path_to_error::deserialize(Value::Table(table.clone())).map_err(|error| {
        let key = error.path().to_string();
        let message = error.inner().message();
        match message.strip_prefix("missing field ") {
            Some(missing) => format!("the setting {} is missing", missing.trim_matches('`')),
            None if message.contains("expected a boolean") => format!("{key} must be true or false"),
            None if message.contains("expected a map") => format!("[[{key}]] must be a table"),
            None => format!("{key} has an invalid value"),
        }
    })
}

/// Converts a TOML value or array to command-line values. `false` yields no value.
pub(super) fn to_arg_values(value: &Value) -> Vec<String> {
    match value {
        Value::Array(values) => values.iter().flat_map(to_arg_values).collect(),
        Value::String(text) => vec![text.clone()],
        Value::Integer(number) => vec![number.to_string()],
        Value::Boolean(true) => vec!["true".to_owned()],
        _ => Vec::new(),
    }
}

/// Returns the command line that is equivalent to a `[[seal]]` or `[[apply]]` table.
pub(super) fn job_command_line(command: &str, table: &Table) -> String {
    let words = table.iter().flat_map(|(key, value)| {
        to_arg_values(value)
            .into_iter()
            .map(move |text| if value.is_bool() { format!("--{key}") } else { format!("--{key}={text}") })
    });
    [format!("{command} --follow")].into_iter().chain(words).collect::<Vec<_>>().join(" ")
}
