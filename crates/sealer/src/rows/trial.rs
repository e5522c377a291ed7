//! Reports on records that do not fit a plan: `Trial` is the result of a dry run before sealing, and `Misfits` counts
//! the
//! rejected records.

use std::collections::BTreeMap;

use arrow_array::cast::AsArray;
use arrow_array::types::TimestampMicrosecondType;
use arrow_array::{Array, ArrayRef};
use arrow_schema::{DataType, TimeUnit};
use chunk_store::FileKind;
use rtrans::TransId;

use crate::rows::tables::TableBatch;

/// The key of [`Error::Plan`](crate::Error::Plan) when a first chunk should not be sealed.
pub const FIRST_CHUNK: &str = "first chunk";

/// Marks a record that is not valid JSON, in the reason of a [`MisfitKind`] and in the error for a [`FIRST_CHUNK`].
pub const NOT_JSON: &str = "no JSON";

/// The result of a dry run: what sealing would do to the records of a chunk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Trial {
    /// The number of records.
    pub records: u64,
    /// The records that would be rejected.
    pub misfits: Option<Misfits>,
    /// The columns whose timestamps would all be in 1970, which suggests that the plan has the wrong unit.
    pub early: Vec<String>,
}

/// The year 1970 in microseconds.
const OF_1970: std::ops::Range<i64> = 0..365 * 24 * 3_600_000_000;

impl Trial {
    /// Returns a reason not to seal these records as a dataset's first chunk, which fixes the column types for good.
    pub fn doubt(&self) -> Option<String> {
        let rejected = self.misfits.as_ref().filter(|misfits| misfits.records * 2 > self.records);
        if let Some(misfits) = rejected {
            let kinds = misfits
                .kinds
                .iter()
                .map(|kind| format!("{} as record {} ({})", kind.records, kind.first, kind.reason));
            let kinds = kinds.collect::<Vec<_>>().join(", ");
            return Some(format!(
                "{} of {} records would be rejected: {kinds}",
                misfits.records, self.records
            ));
        }
        let column = self.early.first()?;
        Some(format!(
            "all timestamps in {column} would be in 1970: a `timestamp_s` counts seconds, `timestamp_ms`, \
             `timestamp_us` and `timestamp_ns` finer units"
        ))
    }
}

/// Tracks, for each timestamp column, whether all its values are in 1970.
#[derive(Debug, Default)]
pub(crate) struct EarlyTimestamps(BTreeMap<String, bool>);

impl EarlyTimestamps {
    pub(crate) fn add(&mut self, filled: &TableBatch) {
        if filled.kind != FileKind::Table {
            return;
        }
        for (field, column) in filled.batch.schema_ref().fields().iter().zip(filled.batch.columns()) {
            if let Some(is_early) = is_early(column) {
                let name = format!("{} in {}", field.name(), filled.file);
                *self.0.entry(name).or_insert(true) &= is_early;
            }
        }
    }

    /// Returns the columns whose timestamps are all in 1970.
    pub(crate) fn early(self) -> Vec<String> {
        self.0.into_iter().filter_map(|(name, is_early)| is_early.then_some(name)).collect()
    }
}

/// Returns whether all timestamps of a column are in 1970, or `None` if it has none.
fn is_early(column: &ArrayRef) -> Option<bool> {
    let DataType::Timestamp(TimeUnit::Microsecond, _) = column.data_type() else { return None };
    let times = column.as_primitive_opt::<TimestampMicrosecondType>()?;
    (times.null_count() < times.len()).then(|| times.iter().flatten().all(|time| OF_1970.contains(&time)))
}

/// The records that were rejected because they do not fit the plan, and the reasons.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
pub struct Misfits {
    /// The number of records.
    pub records: u64,
    /// The first of them.
    pub first: TransId,
    /// The reason for the first one.
    pub reason: String,
    /// The different reasons, in the order in which they appeared. Only the first few are kept.
    pub kinds: Vec<MisfitKind>,
}

/// Records that did not fit for the same reason, apart from their values.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
pub struct MisfitKind {
    /// The number of records.
    pub records: u64,
    /// The first of them.
    pub first: TransId,
    /// The reason for the first one.
    pub reason: String,
}

/// More reasons would not help to correct a plan.
const KINDS_MAX: usize = 3;

/// Returns the part of a reason that all records of its kind share: the file and the column, without the
/// value.
fn kind(reason: &str) -> &str {
    let end = reason.match_indices(": ").nth(1).map_or(reason.len(), |(end, _)| end);
    reason.get(..end).unwrap_or(reason)
}

impl Misfits {
    /// Counts one more record.
    pub(crate) fn count(known: &mut Option<Misfits>, id: TransId, reason: String) {
        let misfits = known.get_or_insert_with(|| Misfits {
            records: 0,
            first: id,
            reason: reason.clone(),
            kinds: Vec::new(),
        });
        misfits.records += 1;
        if let Some(alike) = misfits.kinds.iter_mut().find(|known| kind(&known.reason) == kind(&reason)) {
            alike.records += 1;
        } else if misfits.kinds.len() < KINDS_MAX {
            misfits.kinds.push(MisfitKind { records: 1, first: id, reason });
        }
    }
}
