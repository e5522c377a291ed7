//! The parts of the server's stream reports that the commands use. With `-o json`, commands print the full response.

use api::reports::alerts::AffectedQuery;
use api::reports::settings::SettingReport;
use api::reports::table::{ConsumerReport, StreamRow};
use data_manager::suggestion::nearest;
use serde::{Deserialize, Serialize, Serializer};
use serde_json::Value;

/// A parsed response together with its original JSON. It serializes as the original, so unknown fields are preserved.
#[derive(Debug)]
pub(crate) struct WithJson<T> {
    pub(crate) parsed: T,
    json: Value,
}

#[derive(Debug, Deserialize)]
pub(crate) struct StreamDetails {
    #[serde(flatten)]
    pub(crate) row: StreamRow,
    /// The directory of the stream's log.
    pub(crate) path: Option<String>,
    pub(crate) first: Option<u64>,
    pub(crate) next: u64,
    pub(crate) consumers: Vec<ConsumerReport>,
    pub(crate) store: String,
    pub(crate) columns: Vec<Column>,
    #[serde(default)]
    pub(crate) pins: Vec<StreamPin>,
    #[serde(default)]
    pub(crate) guesses: Vec<StreamPin>,
    #[serde(default)]
    pub(crate) notes: Vec<String>,
    pub(crate) expire: Vec<String>,
    /// The stream's id. Servers of older Loghold versions send neither this nor `settings`.
    pub(crate) id: Option<String>,
    #[serde(default)]
    pub(crate) settings: Vec<SettingReport>,
    pub(crate) erasing: Option<ErasureStatus>,
    #[serde(default)]
    pub(crate) affected: Vec<AffectedQuery>,
}

impl StreamDetails {
    /// Returns whether a column has this path or SQL name.
    pub(crate) fn has_column(&self, path: &str) -> bool {
        let is_same = |other: &str| other.replace('"', "") == path.replace('"', "");
        self.columns.iter().any(|column| is_same(&column.path) || is_same(&column.name))
    }

    /// Says that the table has no column `path`, and suggests a similar one. A parent of `path` is never suggested,
    /// because `path` may be a key inside a JSON column.
    pub(crate) fn unknown_column_note(&self, path: &str) -> String {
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
pub(crate) struct ErasureStatus {
    pub(crate) in_table: u64,
    pub(crate) in_files: u64,
    pub(crate) files_stay_ms: Option<u64>,
    pub(crate) in_log: u64,
    pub(crate) log_waits_for: Option<String>,
    #[serde(default)]
    pub(crate) is_log_kept: bool,
    pub(crate) others_leaving_log: Option<u64>,
    pub(crate) keys_reverted: Option<u64>,
    /// Servers of older Loghold versions omit `as_of` and `opened_ms` from the erasure status.
    pub(crate) as_of: Option<String>,
    pub(crate) opened_ms: Option<u64>,
    pub(crate) failure: Option<String>,
    pub(crate) beyond_reach: Vec<String>,
}

#[derive(Debug, Deserialize)]
pub(crate) struct StreamPin {
    pub(crate) path: String,
    /// The type with its format.
    #[serde(rename = "type")]
    pub(crate) kind: String,
    /// The version of a line format that has several.
    pub(crate) version: Option<u32>,
}

impl StreamPin {
    pub(crate) fn has_format(&self) -> bool {
        (self.kind.contains('(') && !self.kind.starts_with("decimal")) || self.kind.contains(" in ")
    }
}

#[derive(Debug, Deserialize)]
pub(crate) struct Column {
    /// The path of the column's values in a record, as `loghold stream pin` takes it.
    pub(crate) path: String,
    /// The column's name in SQL.
    pub(crate) name: String,
    #[serde(rename = "type")]
    pub(crate) kind: String,
    pub(crate) since: u64,
    pub(crate) widened_at: Option<u64>,
    pub(crate) is_pinned: bool,
    pub(crate) is_renamed: bool,
    pub(crate) misfits: u64,
    pub(crate) first_misfit: Option<u64>,
    pub(crate) conversions: u64,
    /// The type that a pin (a type override) would need to resolve the column's misfits (type mismatches).
    pub(crate) mend: Option<String>,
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
