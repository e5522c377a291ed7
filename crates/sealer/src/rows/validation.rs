//! Tells a user whether a plan suits the records, before the first chunk fixes the column types for good.
//!
//! `Validation` is the result of a dry run. It reports *misfits*, the records that are rejected because they do not fit the
//! plan, and *early* columns, whose timestamps are all in 1970. A real seal reports its `Misfits` too.

use std::collections::BTreeMap;

use arrow_array::cast::AsArray;
use arrow_array::types::TimestampMicrosecondType;
use arrow_array::{Array, ArrayRef};
use arrow_schema::{DataType, TimeUnit};
use chunk_store::FileKind;
use rtrans::TransId;

use crate::rows::cursor::Document;
use crate::rows::tables::TableBatch;
use crate::rows::unmapped_values::UnmappedValues;

/// The result of a dry run: what sealing would do to the records of a chunk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Validation {
    /// The number of records.
    pub records: u64,
    /// The records that would be rejected.
    pub misfits: Option<Misfits>,
    /// The columns whose timestamps would all be in 1970, which suggests that the plan has the wrong unit.
    pub early: Vec<String>,
    /// The values that no column would store.
    pub unmapped: UnmappedValues,
}

/// The year 1970 in microseconds.
const MICROS_IN_1970: std::ops::Range<i64> = 0..365 * 24 * 3_600_000_000;

impl Validation {
    /// Returns a reason not to seal these records as a dataset's first chunk, which fixes the column types for good.
    pub fn doubt(&self) -> Option<String> {
        let rejected_majority = self.misfits.as_ref().filter(|misfits| misfits.records * 2 > self.records);
        if let Some(misfits) = rejected_majority {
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
    pub(crate) fn add(&mut self, table: &TableBatch) {
        if table.kind != FileKind::Table {
            return;
        }
        for (field, column) in table.batch.schema_ref().fields().iter().zip(table.batch.columns()) {
            if let Some(is_early) = is_all_in_1970(column) {
                let name = format!("{} in {}", field.name(), table.file);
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
fn is_all_in_1970(column: &ArrayRef) -> Option<bool> {
    let DataType::Timestamp(TimeUnit::Microsecond, _) = column.data_type() else { return None };
    let times = column.as_primitive_opt::<TimestampMicrosecondType>()?;
    (times.null_count() < times.len())
        .then(|| times.iter().flatten().all(|time| MICROS_IN_1970.contains(&time)))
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
    /// Whether the plan reads JSON from one of them that is not JSON.
    pub has_invalid_json: bool,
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

/// The maximum number of different reasons that are kept. More would not help to correct a plan.
const KINDS_MAX: usize = 3;

/// Returns a reason up to its second colon. That part names the file and the column, but not the value, so it is the
/// same for all records of one [`MisfitKind`].
fn reason_without_value(reason: &str) -> &str {
    let end = reason.match_indices(": ").nth(1).map_or(reason.len(), |(end, _)| end);
    reason.get(..end).unwrap_or(reason)
}

impl Misfits {
    /// Counts a rejected record. The first one creates the `Misfits`.
    pub(crate) fn count(
        misfits_so_far: &mut Option<Misfits>,
        id: TransId,
        reason: String,
        document: &Document<'_>,
    ) {
        let misfits = misfits_so_far.get_or_insert_with(|| Misfits {
            records: 0,
            first: id,
            reason: reason.clone(),
            kinds: Vec::new(),
            has_invalid_json: false,
        });
        misfits.has_invalid_json |= document.is_err();
        misfits.records += 1;
        if let Some(same_kind) = misfits
            .kinds
            .iter_mut()
            .find(|kind| reason_without_value(&kind.reason) == reason_without_value(&reason))
        {
            same_kind.records += 1;
        } else if misfits.kinds.len() < KINDS_MAX {
            misfits.kinds.push(MisfitKind { records: 1, first: id, reason });
        }
    }
}
