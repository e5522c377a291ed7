//! Reads the records of a log for a plan, and passes over the damaged ones that a person has given up.

use std::ops::Range;

use chunk_store::is_given_up;
use rtrans::{Batches, Error, Reader, RecordBatch, RecordRef, TransId, TypeNo};

use crate::plan::Plan;

/// Ids that follow each other.
pub(crate) enum Stretch {
    Read(RecordBatch),
    /// They keep their numbers in the table, and get no rows.
    GivenUp(Range<u64>),
}

impl Stretch {
    /// Returns its records. An empty one without a time stands for each that was given up.
    pub(crate) fn records(&self) -> impl Iterator<Item = RecordRef<'_>> {
        let (mut read, mut given_up) = match self {
            Stretch::Read(batch) => (Some(batch.records()), 0..0),
            Stretch::GivenUp(ids) => (None, ids.clone()),
        };
        let stand_in = |id| RecordRef { id, type_no: TypeNo(0), appended_at: None, bytes: &[] };
        std::iter::from_fn(move || match &mut read {
            Some(records) => records.next(),
            None => given_up.next().and_then(TransId::new).map(stand_in),
        })
    }
}

/// Returns the stretches of some batches, which end before the id `end`. Only a table that shapes itself can lack a row,
/// so any other plan gets the damage as an error.
pub(crate) fn stretches<'a>(
    (plan, log): (&'a Plan, &'a Reader),
    mut batches: Batches,
    end: TransId,
) -> impl Iterator<Item = Result<Stretch, Error>> + 'a {
    std::iter::from_fn(move || {
        let first = batches.position()?;
        let read = batches.next()?;
        if matches!(read, Err(Error::Corrupt(_)))
            && plan.auto_table().is_some()
            && let Some(last) = batches.position().and_then(|next| next.min(end).previous())
            && first <= last
            && is_given_up(log, first..=last)
        {
            return Some(Ok(Stretch::GivenUp(first.get()..last.next().get())));
        }
        Some(read.map(Stretch::Read))
    })
}
