//! `ResumePoint`: where a log continues after the sealed records. The sealer starts its next chunk there, and readers
//! switch there from the chunks to the log.
//!
//! A record has an *id* in the log and a *number* in the store. The two are equal for the log that was sealed first. A
//! log that continues the store later has other ids. A *timeline note*, an object in the store, then records which id
//! follows the last chunk.
//!
//! A plan for a blockchain can *link* its blocks: each block names the hash of its parent. Another machine may have
//! the same blockchain in a log with other ids. In such a log the next block is found by its block number, and its
//! parent hash is checked when it is read.
//!
//! In this file, `head` is the manifest of the last sealed chunk.

use chunk_store::{Error, Halt, Join, Manifest, ManifestChain, Origin, compare_log};
use rtrans::{Reader, Record, TransId};

use crate::plan::{Late, Plan};
use crate::rows::cursor::{RecordCursor, cursor_document};
use crate::values::json_path::Keys;

/// The first unsealed record of a log, and its number in the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ResumePoint {
    pub(crate) in_log: TransId,
    in_store: TransId,
    /// Whether the point was found by block number, because the log does not contain the last sealed record.
    pub(crate) is_by_block: bool,
}

impl ResumePoint {
    /// Returns the resume point at this record of the log. In an empty store a record keeps its id.
    fn at(head: Option<&Manifest>, in_log: TransId) -> ResumePoint {
        let in_store = head.map_or(in_log, |head| TransId::after(TransId::new(head.last_transid)));
        ResumePoint { in_log, in_store, is_by_block: false }
    }

    /// Returns the resume point for a log whose ids equal the store's record numbers.
    fn with_same_ids(head: &Manifest) -> ResumePoint {
        ResumePoint::at(Some(head), TransId::after(TransId::new(head.last_transid)))
    }

    /// Finds the resume point. `None` while the log is behind the store: it lacks some sealed records, and has no later
    /// ones. May read more manifests into `chain`.
    ///
    /// # Errors
    /// [`Halt::LogDiffers`] when the log has another history, and the plan does not link blocks;
    /// [`Halt::TrimmedUnsealed`] when blocks are linked, and the next one was trimmed; errors of the store and
    /// the log.
    pub(crate) fn find(
        plan: &Plan,
        chain: &mut ManifestChain,
        origin: &mut Origin,
        log: &Reader,
    ) -> Result<Option<ResumePoint>, Error> {
        if let Some((head, hash)) = linked_head(plan, chain.head()) {
            return ResumePoint::by_block(plan, head, hash, log);
        }
        Ok(match origin.join(chain, log)? {
            Join::At(in_log) => Some(ResumePoint::at(chain.head(), in_log)),
            Join::Behind => None,
        })
    }

    /// Finds the resume point without the store's timeline notes. `None` if it cannot be found without them.
    pub(crate) fn by_last_record(
        plan: &Plan,
        head: Option<&Manifest>,
        log: &Reader,
    ) -> Result<Option<ResumePoint>, Error> {
        let result = match (linked_head(plan, head), head) {
            (Some((head, hash)), _) => ResumePoint::by_block(plan, head, hash, log),
            (None, Some(head)) => compare_log(head, log).map(|()| Some(ResumePoint::with_same_ids(head))),
            (None, None) => Ok(Some(ResumePoint::at(None, log.first_id()))),
        };
        match result {
            Err(Error::Halted(_)) => Ok(None),
            result => Ok(result?.filter(|resume| resume.in_log >= log.first_id())),
        }
    }

    /// Finds the resume point if blocks are linked by their hashes. Any log with the same blocks may continue them.
    fn by_block(
        plan: &Plan,
        head: &Manifest,
        hash: &str,
        log: &Reader,
    ) -> Result<Option<ResumePoint>, Error> {
        let same_ids = ResumePoint::with_same_ids(head);
        let comparison = compare_log(head, log);
        let first = log.first_id();
        let is_trimmed = match comparison {
            Ok(()) if first <= same_ids.in_log => return Ok(Some(same_ids)),
            // Nothing was compared, because the log begins later.
            Ok(()) => true,
            Err(Error::Halted(Halt::LogDiffers { .. })) => false,
            Err(error) => return Err(error),
        };

        let Some(in_log) = first_after_block(plan, log, head.last_block)? else { return Ok(None) };
        // After a trim, only the parent hash can show that no block is missing before this one.
        if is_trimmed && !matches!(check_parent_link(plan, log, in_log, hash)?, Ok(true)) {
            return Err(Halt::TrimmedUnsealed { next: same_ids.in_log, first }.into());
        }
        Ok(Some(ResumePoint { in_log, is_by_block: true, ..same_ids }))
    }

    /// Like [`ResumePoint::find`], for a reader. Trimmed records are no error here, because the reader reports them
    /// when it reaches them. The only parent hash that is checked is the one between the store and another log.
    ///
    /// # Errors
    /// Those of [`ResumePoint::find`]; [`Halt::ParentDiffers`] when the log is on another fork.
    pub(crate) fn for_reader(
        plan: &Plan,
        chain: &mut ManifestChain,
        origin: &mut Origin,
        log: &Reader,
    ) -> Result<Option<ResumePoint>, Error> {
        ensure_same_dataset(plan, chain)?;
        let result = ResumePoint::find(plan, chain, origin, log);
        origin.ensure_complete()?;
        match (result, linked_head(plan, chain.head())) {
            (Err(Error::Halted(Halt::TrimmedUnsealed { .. })), Some((head, _))) => {
                Ok(Some(ResumePoint::with_same_ids(head)))
            }
            (Ok(Some(resume)), Some((_, hash))) if resume.is_by_block => {
                check_parent_link(plan, log, resume.in_log, hash)??;
                Ok(Some(resume))
            }
            (result, _) => result,
        }
    }

    /// Returns the resume point at a later record of the log, with the same offset between ids and numbers.
    pub(crate) fn moved_to(self, in_log: TransId) -> ResumePoint {
        ResumePoint { in_log, in_store: self.to_store(in_log), ..self }
    }

    /// Returns what has to be added to an id of the log, modulo 2^64, to get the number in the store.
    pub(crate) fn shift(self) -> u64 {
        self.in_store.get().wrapping_sub(self.in_log.get())
    }

    /// Returns the number that a record of the log has in the store.
    pub(crate) fn to_store(self, id: TransId) -> TransId {
        shift_id(id, self.in_log, self.in_store)
    }

    /// Returns the record of the log that has this number in the store.
    pub(crate) fn to_log(self, id: TransId) -> TransId {
        shift_id(id, self.in_store, self.in_log)
    }
}

/// Returns the last chunk and its last hash, if blocks are linked.
fn linked_head<'a>(plan: &Plan, head: Option<&'a Manifest>) -> Option<(&'a Manifest, &'a str)> {
    plan.parent.as_ref()?;
    let head = head?;
    Some((head, head.last_hash.as_deref()?))
}

/// Checks that a store is empty, or has the plan's dataset.
pub(crate) fn ensure_same_dataset(plan: &Plan, chain: &ManifestChain) -> Result<(), Error> {
    let Some(foreign_chunk) = chain.last().filter(|last| last.dataset != plan.dataset) else { return Ok(()) };
    let what =
        format!("the store holds {:?}, but the plan specifies {:?}", foreign_chunk.dataset, plan.dataset);
    Err(Error::plan("dataset", what))
}

/// Checks the chain against the plan, the log's records, and the sealer's consumer `position`, which must have been
/// read before the chain. Returns the resume point, or `None` if the log is behind the store. May read more manifests
/// into `chain`.
///
/// # Errors
/// [`Error::Plan`] when the store belongs to another dataset; [`Halt::StoreBehind`], [`Halt::LogDiffers`];
/// errors of the store and the log.
pub(crate) fn check_compatibility(
    plan: &Plan,
    chain: &mut ManifestChain,
    origin: &mut Origin,
    log: &Reader,
    position: Option<TransId>,
) -> Result<Option<ResumePoint>, Error> {
    ensure_same_dataset(plan, chain)?;
    let resume = ResumePoint::find(plan, chain, origin, log)?;

    // Only a log with linked blocks may be behind the store. Any other log would give its next record the id of a
    // sealed one, so that record would never be sealed.
    if let (None, Some(head), None) = (resume, chain.head(), linked_head(plan, chain.head())) {
        let sealed = TransId::new(head.last_transid).unwrap_or(TransId::FIRST);
        return Err(Halt::LogDiffers { sealed, last: log.last() }.into());
    }

    // Find the last sealed id of the log, which the position must not exceed. With an empty store there is none, even
    // if the log's first records were trimmed.
    let sealed =
        resume.map_or_else(|| log.next_id().previous(), |resume| chain.head().and(resume.in_log.previous()));
    match position.filter(|position| Some(*position) > sealed) {
        Some(position) => Err(Halt::StoreBehind { position, sealed }.into()),
        None => origin.ensure_complete().map(|()| resume),
    }
}

/// Shifts an id by the distance from `from` to `to`.
fn shift_id(id: TransId, from: TransId, to: TransId) -> TransId {
    let number = to.get().saturating_add(id.get()).saturating_sub(from.get());
    TransId::new(number).unwrap_or(TransId::FIRST)
}

/// Checks that the block that begins with record `first` has the parent `hash`. The inner result is `Ok(true)` if it
/// does, the [`Halt`] if it does not, and `Ok(false)` if the log does not have that block yet.
fn check_parent_link(
    plan: &Plan,
    log: &Reader,
    first: TransId,
    hash: &str,
) -> Result<Result<bool, Halt>, Error> {
    let mut cursor = RecordCursor::new(0, Some(hash.to_owned()));
    for batch in log.batches(first..) {
        for record in batch?.records() {
            let document = cursor_document(plan, &Keys::All, record.type_no.0, record.bytes);
            if let Err(halt) = cursor.step(plan, record.id, record.type_no.0, &document) {
                return Ok(Err(halt));
            }
            // The cursor takes on a new hash only after it has accepted the block.
            if cursor.last_hash.as_deref() != Some(hash) {
                return Ok(Ok(true));
            }
        }
    }
    Ok(Ok(false))
}

/// Returns the first record whose block number is above `block`. Block numbers normally never decrease, so a binary
/// search finds it. With [`Late::Reject`] the log may have records that are out of order, so it is searched linearly.
fn first_after_block(plan: &Plan, log: &Reader, block: u64) -> Result<Option<TransId>, Error> {
    let (Some(first), Some(last)) = (log.first(), log.last()) else { return Ok(None) };
    if plan.late == Late::Reject {
        let mut search_start = first.get();
        while let Some((id, number)) = first_with_block_number(plan, log, search_start..last.get() + 1)? {
            if number > block {
                return Ok(Some(id));
            }
            search_start = id.get() + 1;
        }
        return Ok(None);
    }

    let mut low = first.get();
    let mut high = last.get() + 1;
    let mut first_match = None;
    while low < high {
        let middle = low + (high - low) / 2;
        match first_with_block_number(plan, log, middle..high)? {
            Some((id, number)) if number <= block => low = id.get() + 1,
            Some((id, _)) => {
                high = middle;
                first_match = Some(id);
            }
            None => high = middle,
        }
    }
    Ok(first_match)
}

/// Returns the first of these records that has a block number, and that number.
pub(crate) fn first_with_block_number(
    plan: &Plan,
    log: &Reader,
    ids: std::ops::Range<u64>,
) -> Result<Option<(TransId, u64)>, Error> {
    let mut next = TransId::new(ids.start).unwrap_or(TransId::FIRST);
    while let Some(id) = Some(log.first_from(next)).filter(|id| id.get() < ids.end) {
        let Some(record) = log.read(id)? else { return Ok(None) };
        if let Some(block) = block_number_of(plan, &record) {
            return Ok(Some((id, block)));
        }
        next = id.next();
    }
    Ok(None)
}

/// Returns the block number of a record, if it has one.
pub(crate) fn block_number_of(plan: &Plan, record: &Record) -> Option<u64> {
    let document = cursor_document(plan, &Keys::All, record.type_no.0, &record.bytes);
    let assigned = RecordCursor::new(0, None).step_unlinked(plan, record.id, &document).ok()?;
    assigned.misfit.is_none().then_some(assigned.block)
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn numbers_go_to_the_store_and_back() {
        let id = |number| TransId::new(number).unwrap();
        let resume = ResumePoint { in_log: id(10), in_store: id(4), is_by_block: true };
        for (in_log, in_store) in [(10, 4), (12, 6), (8, 2)] {
            assert_eq!(resume.to_store(id(in_log)), id(in_store));
            assert_eq!(resume.to_log(id(in_store)), id(in_log));
        }
        assert_eq!(
            resume.to_store(id(2)),
            TransId::FIRST,
            "it is sealed under another number, or not at all"
        );
    }
}
