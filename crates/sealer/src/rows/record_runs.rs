//! Reads a log's records for sealing. A corrupt record normally stops the sealer. Once an operator has accepted its
//! loss, this module reports it as *lost* instead, so that sealing can continue after it. Skipped ids count as
//! lost too.

use std::ops::Range;

use chunk_store::is_given_up;
use rtrans::{Batches, Error, Reader, RecordBatch, RecordRef, TransId, TypeNo};

use crate::plan::Plan;

/// A run of consecutive record ids.
pub(crate) enum RecordRun {
    /// Records that were read successfully.
    Read(RecordBatch),
    /// Skipped ids, or corrupt records whose loss was accepted. They keep their numbers in the table, but get no rows.
    Lost(Range<u64>),
}

impl RecordRun {
    /// Returns the records. Each lost record is represented by an empty one without an append time.
    pub(crate) fn records(&self) -> impl Iterator<Item = RecordRef<'_>> {
        let (mut batch_records, mut lost_ids) = match self {
            RecordRun::Read(batch) => (Some(batch.records()), 0..0),
            RecordRun::Lost(ids) => (None, ids.clone()),
        };
        let placeholder = |id| RecordRef { id, type_no: TypeNo(0), appended_at: None, bytes: &[] };
        std::iter::from_fn(move || match &mut batch_records {
            Some(records) => records.next(),
            None => lost_ids.next().and_then(TransId::new).map(placeholder),
        })
    }
}

/// Reads `batches`, which end before the id `end`, and turns known gaps into [`RecordRun::Lost`]. Only a table
/// with an inferred schema may lack rows, so with any other plan a gap is an error.
pub(crate) fn record_runs<'a>(
    plan: &'a Plan,
    log: &'a Reader,
    batches: Batches,
    end: TransId,
) -> impl Iterator<Item = Result<RecordRun, Error>> + 'a {
    // A manifest stores a range of ids, so each of them must be accounted for.
    let mut batches = batches.reporting_skips();
    std::iter::from_fn(move || {
        let first_id = batches.position()?;
        let batch = batches.next()?;
        // A failed read moves the position past the corrupt records, so it tells where they end.
        if matches!(batch, Err(Error::Corrupt(_)))
            && plan.auto_table().is_some()
            && let Some(last_id) = batches.position().and_then(|next_id| next_id.min(end).previous())
            && first_id <= last_id
            && is_given_up(log, first_id..=last_id)
        {
            return Some(Ok(RecordRun::Lost(first_id.get()..last_id.next().get())));
        }
        Some(batch.map(RecordRun::Read))
    })
}
