//! `TableHistory`: which records a table has, and how much of a log agrees with it.

use std::collections::BTreeMap;
use std::ops::Range;

use chunk_store::{ManifestChain, Origin, Store};
use rtrans::{Reader, TransId};
use sealer::first_in_step;

use crate::error::Error;
use crate::log::damage::append_time;
use crate::metadata::name::{SEALER, random_number};
use crate::stream::rows;

/// How many of a log's last sealed records must match their rows to show that both have the same ids.
const COMPARED: u64 = 4096;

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
        let mut chain = ManifestChain::of(store);
        chain.refresh()?;
        let origin = Origin::of(&mut chain)?;
        origin.expect_whole()?;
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

    /// Returns the table's id for a record that an earlier version has sealed, or was about to, under another id.
    pub(super) fn shifted(&self, prefix: Prefix, id: u64) -> Option<u64> {
        let is_shifted = prefix.is_source && prefix.unsealed != self.end && id >= prefix.end.get();
        is_shifted.then(|| (id + self.end.get()).saturating_sub(prefix.unsealed.get()))
    }

    /// Returns the first record before `end` that is sealed under another id, or else `end`.
    fn first_with_other_id(&self, log: &Reader, end: TransId) -> Result<TransId, Error> {
        let first = log.first_id().get();
        if self.first_mismatch(log, end.get().saturating_sub(COMPARED).max(first)..end.get())?.is_none() {
            return Ok(end);
        }
        Ok(self.first_mismatch(log, first..end.get())?.unwrap_or(end))
    }

    /// Compares records with their rows by the microsecond of their append.
    fn first_mismatch(&self, log: &Reader, ids: Range<u64>) -> Result<Option<TransId>, Error> {
        for row in rows::records(self.chain.store(), ids) {
            let row = match row {
                Err(Error::Tables(sealer::Error::Damaged { .. })) => break,
                row => row?,
            };
            if !log.is_absent(row.id)
                && append_time(log, row.id).is_some_and(|at| Some(at) != row.appended_at)
            {
                return Ok(Some(row.id));
            }
        }
        Ok(None)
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

/// Returns the number for a new timeline after `earlier`. Its random part keeps two copies of a log apart.
pub(super) fn timeline_after(earlier: u64) -> u64 {
    earlier + 1 + random_number() % (1 << 20)
}
