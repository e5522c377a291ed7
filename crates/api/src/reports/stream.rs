//! The report of one stream: its log, its columns, its pins and its settings.

use data_manager::suggestion::nearest;
use rtrans::TransId;
use schemars::JsonSchema;
use sealer::{Kind, ShapedColumn};
use serde::{Deserialize, Serialize};
use streams::{LogRetention, LogState, Stream};

use crate::reports::alerts::AffectedQuery;
use crate::reports::erasure::ErasingReport;
use crate::reports::path::PathReport;
use crate::reports::settings::SettingReport;
use crate::reports::table::{ConsumerReport, StreamRow};

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct StreamReport {
    #[serde(flatten)]
    pub row: StreamRow,
    #[serde(flatten)]
    pub log: LogReport,
    /// An id that no other stream has had, whatever its name. Null after an upgrade until the store first responds.
    pub id: Option<String>,
    /// The URL of its store.
    pub store: String,
    pub columns: Vec<ColumnReport>,
    /// The table's pins (type overrides).
    pub pins: Vec<PinReport>,
    /// The last record whose row may lack the value of a dropped column. Omitted if no column was ever dropped.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dropped_upto: Option<u64>,
    /// The types that producers have declared. They may widen, and `auto` is left to the first value.
    pub guesses: Vec<PinReport>,
    /// Notes about records and keys that have no column, and about rejected appends.
    pub notes: Vec<String>,
    /// The table retention (TTL) limits.
    pub expire: Vec<String>,
    pub settings: Vec<SettingReport>,
    /// Null unless an erasure is pending.
    pub erasing: Option<ErasingReport>,
    /// In the response to a pin, the alert rules and views whose result it has changed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub affected: Vec<AffectedQuery>,
}

/// The state of the log. Its fields are stable.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct LogReport {
    #[serde(flatten)]
    pub path: PathReport,
    pub first: Option<u64>,
    pub last: Option<u64>,
    /// The id of the next record. A log has one even if all its records were trimmed.
    pub next: u64,
    pub consumers: Vec<ConsumerReport>,
    /// The log retention rules (`--keep`) in effect.
    pub keep: Vec<String>,
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct PinReport {
    pub path: String,
    /// Its type with the format, such as `fields(logfmt)`, or `dropped`.
    #[serde(rename = "type")]
    pub kind: String,
    /// The version of a pattern or of `syslog`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<u32>,
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct ColumnReport {
    /// The column's path in a record, as used by a pin.
    pub path: String,
    /// The column's name in SQL.
    pub name: String,
    #[serde(rename = "type")]
    pub kind: String,
    /// The record that created the column.
    pub since: u64,
    /// The record whose fractional value widened the column from long to double.
    pub widened_at: Option<u64>,
    pub is_pinned: bool,
    /// Whether the column was renamed because another key already had its name.
    pub is_renamed: bool,
    /// The number of values that are stored in `_rest` instead of the column.
    pub misfits: u64,
    pub first_misfit: Option<u64>,
    /// The number of cells that were converted; their original form is in `_exact`.
    pub conversions: u64,
    /// A pin type that would fit all misfits.
    #[serde(rename = "mend")]
    pub suggested_pin: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sent_as: Option<SentAs>,
}

/// How the dates or timestamps of a column were written, unless `_exact` has them.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct SentAs {
    /// A format for `strftime`.
    pub format: String,
    /// How far their time zone is ahead of UTC.
    pub offset_minutes: i64,
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct Removed {
    pub removed: String,
    /// The stream id, returned by a dry run.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
}

impl StreamReport {
    /// Returns whether a column has this path or SQL name.
    pub fn has_column(&self, path: &str) -> bool {
        let is_same = |other: &str| other.replace('"', "") == path.replace('"', "");
        self.columns.iter().any(|column| is_same(&column.path) || is_same(&column.name))
    }

    /// Says that the table has no column `path`, and suggests a similar one. A parent of `path` is never suggested,
    /// because `path` may be a key inside a JSON column.
    pub fn unknown_column_note(&self, path: &str) -> String {
        let is_parent =
            |other: &str| path.strip_prefix(other).is_some_and(|rest| rest.starts_with(['.', '[']));
        let paths = self.columns.iter().map(|column| column.path.as_str());
        let candidates: Vec<&str> = paths.filter(|other| !is_parent(other)).collect();
        let suggestion = nearest(path, &candidates).map(|similar| format!("; did you mean {similar}?"));
        format!("the table has no column {path}{}", suggestion.unwrap_or_default())
    }
}

impl LogReport {
    pub fn of(stream: &Stream, LogState { first, next, consumers, retention: keep }: LogState) -> LogReport {
        LogReport {
            path: PathReport::new(stream.location().path()),
            first: first.map(TransId::get),
            last: first.and(next.previous()).map(TransId::get),
            next: next.get(),
            consumers: consumers.into_iter().map(ConsumerReport::from).collect(),
            keep: keep.iter().map(LogRetention::to_string).collect(),
        }
    }
}

impl PinReport {
    /// Returns whether the pin parses strings or numbers.
    pub fn has_format(&self) -> bool {
        (self.kind.contains('(') && !self.kind.starts_with("decimal")) || self.kind.contains(" in ")
    }
}

impl From<ShapedColumn> for ColumnReport {
    fn from(column: ShapedColumn) -> ColumnReport {
        let suggested_pin = advised_pin(&column).map(|kind| kind.to_string());
        let ShapedColumn {
            path,
            name,
            since,
            widened_at,
            is_pinned,
            is_renamed,
            misfits,
            first_misfit,
            conversions,
            ..
        } = column;
        let kind = column.kind.to_string();
        ColumnReport {
            path,
            name,
            kind,
            since,
            widened_at,
            is_pinned,
            is_renamed,
            misfits,
            first_misfit,
            conversions,
            suggested_pin,
            sent_as: column.sent_as.map(|(format, offset_minutes)| SentAs { format, offset_minutes }),
        }
    }
}

/// The schema knows a type that takes the misfits. A pin also rewrites the other cells, so text takes the place of a type
/// that may not hold those.
fn advised_pin(column: &ShapedColumn) -> Option<Kind> {
    let fitting = column.suggested_kind?;
    let is_narrower = match (column.kind, fitting) {
        (Kind::Decimal(digits, scale), Kind::Decimal(new_digits, new_scale)) => {
            new_scale < scale || new_digits - new_scale < digits - scale
        }
        // A converted cell may have been a string.
        (Kind::Time, Kind::Long | Kind::Double) => column.conversions > 0,
        _ => false,
    };
    Some(if is_narrower { Kind::Text } else { fitting })
}
