//! Reads a log's records for sealing, and skips corrupt records whose loss an operator has accepted.

use std::ops::Range;

use chunk_store::is_given_up;
use rtrans::{Batches, Error, Reader, RecordBatch, RecordRef, TransId, TypeNo};

use crate::plan::Plan;

/// A run of consecutive record ids.
pub(crate) enum RecordRun {
    Read(RecordBatch),
    /// Corrupt records whose loss was accepted. They keep their numbers in the table, but get no rows.
    Lost(Range<u64>),
}

impl RecordRun {
    /// Returns the records. Each lost record is represented by an empty one without an append time.
    pub(crate) fn records(&self) -> impl Iterator<Item = RecordRef<'_>> {
        let (mut read, mut given_up) = match self {
            RecordRun::Read(batch) => (Some(batch.records()), 0..0),
            RecordRun::Lost(ids) => (None, ids.clone()),
        };
        let stand_in = |id| RecordRef { id, type_no: TypeNo(0), appended_at: None, bytes: &[] };
        std::iter::from_fn(move || match &mut read {
            Some(records) => records.next(),
            None => given_up.next().and_then(TransId::new).map(stand_in),
        })
    }
}

/// Reads `batches`, which end before the id `end`, and turns accepted losses into [`RecordRun::Lost`]. Only a table
/// with an inferred schema may lack rows, so with any other plan the corruption remains an error.
pub(crate) fn record_runs<'a>(
    plan: &'a Plan,
    log: &'a Reader,
    mut batches: Batches,
    end: TransId,
) -> impl Iterator<Item = Result<RecordRun, Error>> + 'a {
    std::iter::from_fn(move || {
        let first = batches.position()?;
        let read = batches.next()?;
        if matches!(read, Err(Error::Corrupt(_)))
            && plan.auto_table().is_some()
            && let Some(last) = batches.position().and_then(|next| next.min(end).previous())
            && first <= last
            && is_given_up(log, first..=last)
        {
            return Some(Ok(RecordRun::Lost(first.get()..last.next().get())));
        }
        Some(read.map(RecordRun::Read))
    })
}
