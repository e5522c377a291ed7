//! Hive partitioning: a directory such as `year=2026` stands for a column that its files lack.

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};

use chrono::NaiveDate;
use percent_encoding::percent_decode_str;
use sealer::Kind;

use crate::commands::stream::parquet::scalars::write_string;

/// How Hive, Spark and Arrow spell null, and how `DuckDB` does.
const NULLS: [&str; 2] = ["__HIVE_DEFAULT_PARTITION__", "NULL"];

/// The type of each partition key, judged by all its values. So `month=10` is text if there is also `month=09`.
#[derive(Debug, Default)]
pub(super) struct PartitionTypes(BTreeMap<String, Kind>);

#[derive(Clone, Debug)]
pub(super) struct PartitionValue {
    pub(super) key: String,
    /// `None` if all values of the key are null.
    pub(super) kind: Option<Kind>,
    pub(super) text: Option<String>,
}

impl PartitionTypes {
    pub(super) fn of(paths: &[PathBuf]) -> PartitionTypes {
        let mut types = BTreeMap::new();
        for (key, text) in paths.iter().flat_map(|path| directories(path)) {
            let Some(kind) = text.as_deref().map(kind_of) else { continue };
            let known = types.entry(key).or_insert(kind);
            if *known != kind {
                *known = Kind::Text;
            }
        }
        PartitionTypes(types)
    }

    pub(super) fn values_of(&self, path: &Path) -> Vec<PartitionValue> {
        let value = |(key, text)| PartitionValue { kind: self.0.get(&key).copied(), key, text };
        directories(path).into_iter().map(value).collect()
    }
}

impl PartitionValue {
    /// Returns the value as JSON, or `None` if it is null.
    pub(super) fn json(&self) -> Option<String> {
        let text = self.text.as_ref()?;
        if self.kind == Some(Kind::Long) {
            return Some(text.clone());
        }
        let mut json = String::new();
        write_string(text, &mut json);
        Some(json)
    }
}

impl fmt::Display for PartitionValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}={}", self.key, self.text.as_deref().unwrap_or(NULLS[0]))
    }
}

/// Returns the keys and values in a file's path, as the user gave it. If a key occurs twice, the inner one counts.
fn directories(path: &Path) -> Vec<(String, Option<String>)> {
    let decode = |text: &str| percent_decode_str(text).decode_utf8().unwrap_or(text.into()).into_owned();
    let mut values = Vec::new();
    for directory in path.parent().into_iter().flatten() {
        let name = directory.to_string_lossy();
        let Some((key, text)) = name.split_once('=').filter(|(key, _)| !key.is_empty()) else { continue };
        let key = decode(key);
        values.retain(|(known, _)| *known != key);
        values.push((key, (!NULLS.contains(&text)).then(|| decode(text))));
    }
    values
}

/// A value is a number or a date only if that type spells it the same way, so that `007` keeps its zeros.
fn kind_of(text: &str) -> Kind {
    let is_date = |date: NaiveDate| text.len() == 10 && !text.starts_with("0000") && date.to_string() == text;
    if text.parse::<i64>().is_ok_and(|number| number.to_string() == text) {
        Kind::Long
    } else if text.parse().is_ok_and(is_date) {
        Kind::Date
    } else {
        Kind::Text
    }
}
