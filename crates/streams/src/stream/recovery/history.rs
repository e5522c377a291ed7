//! `TableHistory`: which records a table has, and how much of a log agrees with it.

use std::collections::BTreeMap;

use chunk_store::{ManifestChain, Origin, Store};
use rtrans::{Reader, TransId};
use sealer::first_in_step;

use crate::error::Error;
use crate::metadata::name::SEALER;
use crate::stream::rows;

#[derive(Debug)]
pub(super) struct TableHistory {
    pub(super) chain: ManifestChain,
    pub(super) origin: Origin,
    /// The id after the last sealed record.
    pub(super) end: TransId,
}

/// How a log relates to a table.
#[derive(Clone, Copy, Debug)]
pub(super) struct Prefix {
    /// The records before this one have the same ids in both.
    pub(super) end: TransId,
    /// The first record that the table lacks. It is after `end` only if an earlier version has sealed under other ids.
    pub(super) unsealed: TransId,
    /// Whether the store takes its next rows from this log.
    pub(super) is_source: bool,
}

impl TableHistory {
    pub(super) fn read(store: &Store) -> Result<TableHistory, Error> {
        TableHistory::read_after(ManifestChain::of(store))
    }

    /// Reads only the manifests that `chain` lacks.
    pub(super) fn read_after(mut chain: ManifestChain) -> Result<TableHistory, Error> {
        chain.refresh()?;
        let origin = Origin::of(&mut chain)?;
        origin.ensure_complete()?;
        let end = TransId::after(chain.head().and_then(|head| TransId::new(head.last_transid)));
        Ok(TableHistory { chain, origin, end })
    }

    /// Returns `None` if the store cannot prove which records of the log it has.
    pub(super) fn prefix_of(&self, log: &Reader) -> Result<Option<Prefix>, Error> {
        let Some(head) = self.chain.head() else {
            return Ok(Some(Prefix { end: self.end, unsealed: self.end, is_source: true }));
        };
        let next = match self.origin.compare(head, log) {
            Ok(next) => Some(next),
            Err(sealer::Error::Halted(_)) => None,
            // The last sealed record cannot be read, so the timelines alone decide.
            Err(_) => self.origin.first_unsealed(log).filter(|first| *first == self.end),
        };
        let Some(unsealed) = next.or_else(|| self.origin.first_unsealed(log)) else { return Ok(None) };
        let end = match next {
            Some(next) if next == self.end => next,
            Some(next) => first_in_step(log, self.chain.store(), [next, self.end])?.min(self.end),
            None => self.first_with_other_id(log, unsealed.min(self.end))?,
        };
        Ok(Some(Prefix { end, unsealed, is_source: next.is_some() }))
    }

    /// Returns whether the table was sealed past the record `id`, which is not erased, but has no row of it. Rows expire
    /// oldest first, so an earlier row rules that out.
    pub(super) fn has_lost(&self, id: TransId) -> bool {
        let has_row = |ids| rows::records(self.chain.store(), ids).next().is_some();
        id < self.end && !has_row(id.get()..id.next().get()) && has_row(1..id.get())
    }
}

/// Returns the last record of each timeline of a log.
pub(super) fn timelines_of(log: &Reader) -> BTreeMap<u64, u64> {
    let starts = log.timelines();
    let ends = starts.iter().skip(1).map(|start| start.id).chain([log.next_id()]);
    starts.iter().zip(ends).map(|(start, end)| (start.timeline(), end.get() - 1)).collect()
}

/// Returns the first record that the sealer of a log has not confirmed.
pub(super) fn sealer_position(log: &Reader) -> Result<TransId, Error> {
    Ok(TransId::after(log.consumer_status(SEALER)?.and_then(|sealer| sealer.position)))
}

/// Returns the first record of a log that another history lacks, given the last record of each of its `timelines`.
pub(super) fn first_not_in(log: &Reader, timelines: &BTreeMap<u64, u64>) -> TransId {
    let shared = timelines_of(log)
        .into_iter()
        .filter_map(|(timeline, last)| Some(last.min(*timelines.get(&timeline)?)));
    TransId::after(shared.max().and_then(TransId::new))
}
