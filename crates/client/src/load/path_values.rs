//! The values that a file's path adds to its records: its name, and its Hive partitions. A directory such as `year=2026`
//! stands for a column that its files lack.

use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;

use chrono::NaiveDate;
use cli::process::input::display_name;
use intake::raw_json::entries;
use intake::{Format, is_json_object, push_json_string};
use percent_encoding::percent_decode_str;
use sealer::Kind;

/// A month, an hour or a day of the year may have leading zeros. A longer number with them is a code.
const PADDED_DIGITS_MAX: usize = 3;

/// How Hive, Spark and Arrow spell null, and how `DuckDB` does.
const NULLS: [&str; 2] = ["__HIVE_DEFAULT_PARTITION__", "NULL"];

/// The type of each partition key, judged by all its values. So `month=10` is text if there is also `month=09`.
#[derive(Debug, Default)]
pub(super) struct PartitionTypes(BTreeMap<String, Kind>);

#[derive(Clone, Debug)]
pub(super) struct PathValue {
    pub(super) key: String,
    /// `None` if all values of the key are null.
    pub(super) kind: Option<Kind>,
    pub(super) text: Option<String>,
    pub(super) is_file_name: bool,
}

/// Adds the values of one file to its records.
#[derive(Debug, Default)]
pub(super) struct Additions {
    /// Each value with its entry of a JSON object.
    entries: Vec<(PathValue, Vec<u8>)>,
    /// `None` for Parquet.
    format: Option<Format>,
    record_bytes_max: usize,
    record: Vec<u8>,
}

impl PartitionTypes {
    pub(super) fn of<'a>(paths: impl Iterator<Item = &'a Path>) -> PartitionTypes {
        let mut types = BTreeMap::new();
        for (key, text) in paths.flat_map(directories) {
            let Some(kind) = text.as_deref().map(kind_of) else { continue };
            let known = types.entry(key).or_insert(kind);
            if *known != kind {
                *known = Kind::Text;
            }
        }
        PartitionTypes(types)
    }

    /// `name_column` is the key that gets the file's name.
    pub(super) fn values_of(&self, path: &Path, name_column: Option<&str>) -> Vec<PathValue> {
        let value =
            |(key, text)| PathValue { kind: self.0.get(&key).copied(), key, text, is_file_name: false };
        let mut values: Vec<PathValue> = directories(path).into_iter().map(value).collect();
        if let Some(key) = name_column {
            let text = Some(display_name(path));
            values.push(PathValue { key: key.to_owned(), kind: Some(Kind::Text), text, is_file_name: true });
        }
        values
    }
}

impl Additions {
    /// `has_numbers` tells whether the table's column for a value has numbers. Those get `01` as 1.
    pub(super) fn new(
        values: &[PathValue],
        format: Option<Format>,
        record_bytes_max: usize,
        has_numbers: impl Fn(&PathValue) -> bool,
    ) -> Additions {
        let mut entries = Vec::new();
        for value in values {
            let Some(text) = &value.text else { continue };
            let mut entry = Vec::new();
            push_json_string(&mut entry, value.key.as_bytes());
            entry.push(b':');
            match text.parse::<i64>() {
                Ok(number)
                    if has_numbers(value)
                        && (text.len() <= PADDED_DIGITS_MAX || number.to_string() == *text) =>
                {
                    entry.extend(number.to_string().bytes());
                }
                _ => push_json_string(&mut entry, text.as_bytes()),
            }
            entries.push((value.clone(), entry));
        }
        Additions { entries, format, record_bytes_max, record: Vec::new() }
    }

    /// Returns the record with the values whose keys it lacks. Anything but an object becomes the value of `_text`.
    pub(super) fn add_to<'a>(&'a mut self, record: &'a [u8]) -> Result<&'a [u8], intake::Error> {
        if self.entries.is_empty() {
            return Ok(record);
        }

        let is_object = match self.format {
            Some(Format::Csv | Format::Json) => record.starts_with(b"{"),
            _ => is_json_object(record),
        };
        self.record.clear();
        if let Some(open) = record.trim_ascii().strip_suffix(b"}").filter(|_| is_object) {
            self.record.extend_from_slice(open.trim_ascii_end());
        } else {
            self.record.extend_from_slice(b"{\"_text\":");
            push_json_string(&mut self.record, record);
        }

        // The header of a table was compared with the keys before.
        let may_have_keys = is_object && matches!(self.format, Some(Format::Json | Format::Lines));
        for (value, entry) in &self.entries {
            if may_have_keys && entries(record.trim_ascii()).any(|own| own.has_key(&value.key)) {
                if value.is_file_name {
                    return Err(intake::Error::Malformed(name_conflict(&value.key)));
                }
                continue;
            }
            self.record.extend_from_slice(if self.record.len() > 1 { b"," } else { b"" });
            self.record.extend_from_slice(entry);
        }
        self.record.push(b'}');

        if self.record.len() > self.record_bytes_max {
            return Err(intake::Error::TooLarge(
                "a record is too large with the values of its path".to_owned(),
            ));
        }
        Ok(&self.record)
    }
}

pub(super) fn name_conflict(key: &str) -> String {
    format!("it has the column {key} itself: give --filename another name")
}

impl fmt::Display for PathValue {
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
