//! The parts of the server's stream reports that the commands use. With `-o json`, commands print the full response.

use data_manager::suggestion::nearest;
use serde::{Deserialize, Serialize, Serializer};
use serde_json::Value;

use crate::reports::settings::SettingReport;
use crate::reports::table::{ConsumerReport, StreamRow};

/// A parsed response together with its original JSON. It serializes as the original, so unknown fields are preserved.
#[derive(Debug)]
pub(super) struct WithJson<T> {
    pub(super) parsed: T,
    json: Value,
}

#[derive(Debug, Deserialize)]
pub(super) struct StreamDetails {
    #[serde(flatten)]
    pub(super) row: StreamRow,
    /// The directory of the stream's log.
    pub(super) path: Option<String>,
    pub(super) first: Option<u64>,
    pub(super) next: u64,
    pub(super) consumers: Vec<ConsumerReport>,
    pub(super) store: String,
    pub(super) columns: Vec<Column>,
    #[serde(default)]
    pub(super) pins: Vec<StreamPin>,
    #[serde(default)]
    pub(super) guesses: Vec<StreamPin>,
    #[serde(default)]
    pub(super) notes: Vec<String>,
    pub(super) expire: Vec<String>,
    /// The stream's id. Servers of older Loghold versions send neither this nor `settings`.
    pub(super) id: Option<String>,
    #[serde(default)]
    pub(super) settings: Vec<SettingReport>,
    pub(super) erasing: Option<ErasureStatus>,
}

impl StreamDetails {
    /// Returns whether a column has this path or SQL name.
    pub(super) fn has_column(&self, path: &str) -> bool {
        let is_same = |other: &str| other.replace('"', "") == path.replace('"', "");
        self.columns.iter().any(|column| is_same(&column.path) || is_same(&column.name))
    }

    /// Says that the table has no column `path`, and suggests a similar one. A parent of `path` is never suggested,
    /// because `path` may be a key inside a JSON column.
    pub(super) fn unknown_column_note(&self, path: &str) -> String {
        let is_parent =
            |other: &str| path.strip_prefix(other).is_some_and(|rest| rest.starts_with(['.', '[']));
        let paths = self.columns.iter().map(|column| column.path.as_str());
        let candidates: Vec<&str> = paths.filter(|other| !is_parent(other)).collect();
        let suggestion = nearest(path, &candidates).map(|similar| format!("; did you mean {similar}?"));
        format!("the table has no column {path}{}", suggestion.unwrap_or_default())
    }
}

/// The progress of a stream's erasures. Each `in_*` field counts the erased records whose data may still be in that
/// location.
#[derive(Debug, Deserialize)]
pub(super) struct ErasureStatus {
    pub(super) in_table: u64,
    pub(super) in_files: u64,
    pub(super) files_stay_ms: Option<u64>,
    pub(super) in_log: u64,
    pub(super) log_waits_for: Option<String>,
    #[serde(default)]
    pub(super) is_log_kept: bool,
    pub(super) others_leaving_log: Option<u64>,
    pub(super) keys_reverted: Option<u64>,
    /// Servers of older Loghold versions omit `as_of` and `opened_ms` from the erasure status.
    pub(super) as_of: Option<String>,
    pub(super) opened_ms: Option<u64>,
    pub(super) failure: Option<String>,
    pub(super) beyond_reach: Vec<String>,
}

#[derive(Debug, Deserialize)]
pub(super) struct StreamPin {
    pub(super) path: String,
    /// The type with its format.
    #[serde(rename = "type")]
    pub(super) kind: String,
    /// The version of a line format that has several.
    pub(super) version: Option<u32>,
}

impl StreamPin {
    pub(super) fn has_format(&self) -> bool {
        (self.kind.contains('(') && !self.kind.starts_with("decimal")) || self.kind.contains(" in ")
    }
}

#[derive(Debug, Deserialize)]
pub(super) struct Column {
    /// The path of the column's values in a record, as `loghold stream pin` takes it.
    pub(super) path: String,
    /// The column's name in SQL.
    pub(super) name: String,
    #[serde(rename = "type")]
    pub(super) kind: String,
    pub(super) since: u64,
    pub(super) widened_at: Option<u64>,
    pub(super) is_pinned: bool,
    pub(super) is_renamed: bool,
    pub(super) misfits: u64,
    pub(super) first_misfit: Option<u64>,
    pub(super) conversions: u64,
    /// The type that a pin (a type override) would need to resolve the column's misfits (type mismatches).
    pub(super) mend: Option<String>,
}

impl<'de, T: serde::de::DeserializeOwned> Deserialize<'de> for WithJson<T> {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<WithJson<T>, D::Error> {
        let all = Value::deserialize(deserializer)?;
        Ok(WithJson { parsed: T::deserialize(&all).map_err(serde::de::Error::custom)?, json: all })
    }
}

impl<T> Serialize for WithJson<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.json.serialize(serializer)
    }
}
