//! `Reading`: a sequential scan over a dataset's chunks and then its log, while both grow. A record that moves from the
//! log into a chunk during the scan is returned exactly once.
//!
//! The caller requests a range of *blocks*. A block is a single record, or consecutive records with the same block
//! number. The scan returns [`Line`]s, each of which is a record, a row, or the notice of a rollback.

use chunk_store::{Error, Halt, ManifestChain, Origin, Store};
use std::collections::VecDeque;
use std::iter;
use std::ops::Range;
use std::time::Duration;

use rtrans::{Follow, Reader, Record, RecordRef, TransId};
use serde_json::{Map, Value};

use crate::files::field_ids::FieldIds;
use crate::files::removed::is_removed;
use crate::plan::{Numbering, Plan};
use crate::read::stored_rows::ChunkRows;
use crate::rows::cursor::{RecordCursor, document};
use crate::rows::tables::{Row, TableBuilders};
use crate::seal::chunk_builder::ChunkBase;
use crate::seal::resume_point::{ResumePoint, block_number_of};
use crate::values::column::TypeSet;
use crate::values::json_path::Keys;

/// One item of a [`Reading`]: a record, a row, or the notice of a rollback.
#[derive(Clone, Debug, PartialEq)]
pub enum Line {
    /// A record as it was appended, if the dataset keeps whole records. A record from a table with an inferred schema
    /// has the same values, but may have its keys in another order.
    Record {
        /// Its block.
        block: u64,
        /// The record.
        record: Record,
    },
    /// A row of a typed table or of the rejected records, if the dataset does not keep whole records.
    Row {
        /// Its block.
        block: u64,
        /// The record that the row was made from.
        id: TransId,
        /// The name of the table: that of its file without `.parquet`.
        table: String,
        /// The values by column.
        values: Map<String, Value>,
    },
    /// The log was rolled back: the lines after this record are no longer valid, and new ones follow.
    RolledBack {
        /// The last record that is still valid.
        after: Option<TransId>,
    },
}

impl Line {
    /// Returns the block; `None` for a rollback.
    pub fn block(&self) -> Option<u64> {
        match self {
            Line::Record { block, .. } | Line::Row { block, .. } => Some(*block),
            Line::RolledBack { .. } => None,
        }
    }

    /// Returns the id of the record; `None` for a rollback.
    pub fn id(&self) -> Option<TransId> {
        match self {
            Line::Record { record, .. } => Some(record.id),
            Line::Row { id, .. } => Some(*id),
            Line::RolledBack { .. } => None,
        }
    }
}

/// The blocks that a [`Reading`] has covered so far, and what was missing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
pub struct Covered {
    /// The first block with a line.
    pub first: Option<u64>,
    /// The last block with a line.
    pub last: Option<u64>,
    /// The number of lines, without rollbacks.
    pub lines: u64,
    /// The requested blocks that had no line, up to the last block.
    pub gaps: Vec<Range<u64>>,
    /// Records that are neither in a chunk nor in the log any more: the first and the last of each range.
    pub lost: Vec<(TransId, TransId)>,
}

impl Covered {
    /// Counts a line. Block numbers never decrease, except after a rollback.
    pub(crate) fn add(&mut self, requested_blocks: &Range<u64>, block: u64) {
        let expected_block = self.last.map_or(requested_blocks.start, |last| last.saturating_add(1));
        if block > expected_block {
            self.gaps.push(expected_block..block);
        }
        self.first.get_or_insert(block);
        self.last = self.last.max(Some(block));
        self.lines += 1;
    }

    /// Forgets the blocks from `first_removed` on, after a rollback.
    pub(crate) fn truncate(&mut self, first_removed: u64) {
        self.gaps.retain_mut(|gap| {
            gap.end = gap.end.min(first_removed);
            gap.start < gap.end
        });
        self.last = self.last.map(|last| last.min(first_removed.saturating_sub(1)));
        if self.first.is_some_and(|first| first >= first_removed) {
            self.first = None;
            self.last = None;
        }
    }
}

/// A scan of a range of blocks: first from the chunks, then from the log. Records that are sealed, trimmed or compacted
/// during the scan are found at their new location.
///
/// The scan's position is the number that the next record has in the store, even if the log gives that record another
/// id. So no record is returned twice, and records that are missing are reported.
#[doc(alias("scan"))]
pub struct Reading {
    chain: ManifestChain,
    origin: Origin,
    /// The log whose unsealed records follow the chunks, and the plan by which it is sealed.
    log: Option<(Plan, Reader)>,
    /// The requested blocks.
    requested_blocks: Range<u64>,
    /// The store's number for the next record to return.
    next: TransId,
    phase: Phase,
    covered: Covered,
}

enum Phase {
    /// The next record has to be found in a chunk or in the log.
    Seek,
    /// Reading a chunk, which ends with the given record.
    Chunk(Box<ChunkRows>, TransId),
    /// Following the log.
    Log(Box<LogTail>),
    Done,
}

/// The state of a scan that has passed the last chunk, and follows the log.
struct LogTail {
    /// Where the log continues after the chunks.
    resume: ResumePoint,
    follow: Follow,
    cursor: RecordCursor,
    types: TypeSet,
    /// The lines of the last record that are not returned yet.
    rows: VecDeque<Line>,
}

impl std::fmt::Debug for Reading {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Reading")
            .field("wanted", &self.requested_blocks)
            .field("next", &self.next)
            .finish_non_exhaustive()
    }
}

impl Reading {
    /// Creates a scan of these blocks in the chunks of a store. If `head` has a log and the plan by which it is
    /// sealed, the log's unsealed records follow the chunks.
    pub fn new(store: &Store, head: Option<(Plan, Reader)>, blocks: Range<u64>) -> Reading {
        let phase = if blocks.is_empty() { Phase::Done } else { Phase::Seek };
        let chain = ManifestChain::of(store);
        let origin = Origin::default();
        Reading {
            chain,
            origin,
            log: head,
            requested_blocks: blocks,
            next: TransId::FIRST,
            phase,
            covered: Covered::default(),
        }
    }

    /// Returns what was covered so far.
    pub fn covered(&self) -> &Covered {
        &self.covered
    }

    /// Returns true if the whole range was read, so that no line will follow.
    pub fn is_done(&self) -> bool {
        matches!(self.phase, Phase::Done)
    }

    /// Returns the next line. Returns `None` if no line arrived within `timeout`, or if the whole range was read.
    ///
    /// # Errors
    /// [`Error::Damaged`] when a chunk differs from its manifest; [`Error::Halted`] when the log has another
    /// history than the chunks; [`Error::Store`], [`Error::Log`]. After a
    /// transient error the call can be repeated, and continues with the same line.
    pub fn next_within(&mut self, timeout: Duration) -> Result<Option<Line>, Error> {
        loop {
            let line = match &mut self.phase {
                Phase::Done => return Ok(None),
                Phase::Seek => {
                    if self.seek(timeout)? {
                        continue;
                    }
                    return Ok(None);
                }
                Phase::Chunk(rows, last) => {
                    let Some(line) = rows.next()? else {
                        self.next = last.next();
                        self.phase = Phase::Seek;
                        continue;
                    };
                    line
                }
                Phase::Log(_) => match self.next_from_log(timeout)? {
                    Some(line) => line,
                    None if matches!(self.phase, Phase::Seek) => continue,
                    None => return Ok(None),
                },
            };

            let Some(block) = line.block() else { return Ok(Some(line)) };
            if block >= self.requested_blocks.end {
                self.phase = Phase::Done;
                return Ok(None);
            }
            // A compacted chunk may begin before the next record.
            let is_new = !matches!(self.phase, Phase::Chunk(..)) || line.id() >= Some(self.next);
            if block >= self.requested_blocks.start && is_new {
                self.covered.add(&self.requested_blocks, block);
                return Ok(Some(line));
            }
        }
    }

    /// Finds the next record in a chunk or in the log, and enters the phase that reads it. Returns `true` if the
    /// caller should continue at once, in that phase or with another seek. Returns `false` if the record does not
    /// exist yet, or is beyond the range.
    fn seek(&mut self, timeout: Duration) -> Result<bool, Error> {
        let first_block = self.requested_blocks.start;
        let next_record = self.next.get();
        // The store is polled for new chunks only after the cached ones were read.
        if self.chain.live_from(next_record, first_block).is_none() {
            self.chain.refresh()?;
        }
        if let Some(chunk) = self.chain.live_from(next_record, first_block) {
            let Some(last) = TransId::new(chunk.last_transid) else { return Ok(false) };
            if chunk.first_block >= self.requested_blocks.end {
                self.phase = Phase::Done;
                return Ok(false);
            }
            match ChunkRows::open(self.chain.store(), chunk) {
                // The records are in another chunk by now, or have expired.
                Err(Error::Damaged { name, .. }) if is_removed(&mut self.chain, &name)? => {}
                rows => self.phase = Phase::Chunk(Box::new(rows?), last),
            }
            return Ok(true);
        }

        // No chunk has the record, so continue in the log, if there is one.
        let last_chunk = self.chain.head();
        if let Some(head) = last_chunk.and_then(|head| TransId::new(head.last_transid)) {
            self.next = self.next.max(head.next());
        }
        let Some((plan, log)) = &self.log else {
            // This check may read more manifests. If it does, seek again.
            let sequence_before = self.chain.next_sequence();
            Origin::ensure_all_manifests(&mut self.chain)?;
            return Ok(self.chain.next_sequence() != sequence_before);
        };
        if plan.numbering == Numbering::OnePerBlock {
            // The number of the first requested record follows from its block number.
            let first_requested =
                self.requested_blocks.start.saturating_sub(plan.first_block).saturating_add(1);
            self.next = self.next.max(TransId::new(first_requested).unwrap_or(TransId::FIRST));
        }

        log.refresh()?;
        let sequence_before = self.chain.next_sequence();
        let before_join = log.moment();
        let resume = ResumePoint::for_reader(plan, &mut self.chain, &mut self.origin, log)?;
        if self.chain.next_sequence() != sequence_before {
            // The next record may be in one of the new chunks.
            return Ok(true);
        }
        let Some(resume) = resume else {
            // Other machines have sealed more than this log contains. It may catch up.
            return match log.follow(log.next_id()).next_within(timeout) {
                Ok(_) | Err(rtrans::Error::RolledBack { .. } | rtrans::Error::Trimmed { .. }) => Ok(false),
                Err(error) => Err(error.into()),
            };
        };

        let types = FieldIds::of(&self.chain)?.types;
        let base = ChunkBase::of(&self.chain, resume);
        let last = log.last().filter(|last| *last >= resume.in_log);
        let cursor = match last.map(|last| base.cursor_to(plan, log, last)) {
            // `follow` reports the trim later, and `handle_trim` checks whether those records were sealed.
            None | Some(Err(Error::Halted(Halt::TrimmedUnsealed { .. }))) => base.cursor(plan),
            Some(cursor) => cursor?,
        };
        let follow = log.follow(resume.to_log(self.next));
        // `follow` reports only later rollbacks, so start over if one has just happened.
        if let Err(rtrans::Error::RolledBack { .. }) = log.expect_kept(resume.to_log(self.next), before_join)
        {
            return Ok(true);
        }
        let tail = LogTail { resume, follow, cursor, types, rows: VecDeque::new() };
        self.phase = Phase::Log(Box::new(tail));
        Ok(true)
    }

    /// Returns the next line from the log. After a trim or a rollback, the phase goes back to [`Phase::Seek`].
    fn next_from_log(&mut self, timeout: Duration) -> Result<Option<Line>, Error> {
        let (Phase::Log(tail), Some((plan, _))) = (&mut self.phase, &self.log) else { return Ok(None) };
        loop {
            if let Some(line) = tail.rows.pop_front() {
                return Ok(Some(line));
            }

            let expected = tail.follow.position();
            match tail.follow.next_within(timeout) {
                Ok(None) => return Ok(None),
                // A log that was behind its store has skipped the ids whose records are only in chunks.
                Ok(Some(record)) if Some(record.id) > expected => {
                    let first = tail.resume.to_store(record.id);
                    return self.handle_trim(first).map(|()| None);
                }
                Ok(Some(record)) => {
                    let id = tail.resume.to_store(record.id);
                    match lines_of(plan, tail.types, &mut tail.cursor, record, id) {
                        Ok(rows) => tail.rows.extend(rows),
                        Err(error) => {
                            // The next call reads this record again.
                            self.phase = Phase::Seek;
                            return Err(error);
                        }
                    }
                    // Its rows are in the queue, so the record counts as returned.
                    self.next = id.next();
                }
                Err(rtrans::Error::Trimmed { first }) => {
                    let first = tail.resume.to_store(first);
                    return self.handle_trim(first).map(|()| None);
                }
                Err(rtrans::Error::RolledBack { after }) => {
                    let resume = tail.resume;
                    return Ok(self.handle_rollback(after, resume));
                }
                Err(error) => return Err(error.into()),
            }
        }
    }

    /// Continues after the next record was trimmed from the log, or skipped: it is in a chunk by now, or it is lost.
    /// `first_in_log` is the store's number for the log's first remaining record.
    fn handle_trim(&mut self, first_in_log: TransId) -> Result<(), Error> {
        self.chain.refresh()?;
        let last_sealed = self.chain.head().map_or(0, |head| head.last_transid);
        if last_sealed < self.next.get() {
            if let Some(last) = first_in_log.previous().filter(|last| *last >= self.next) {
                self.covered.lost.push((self.next, last));
            }
            self.next = self.next.max(first_in_log);
        }
        self.phase = Phase::Seek;
        Ok(())
    }

    /// Rewinds after the log was rolled back to the record `in_log`. Returns the notice for the caller, if it needs
    /// one.
    fn handle_rollback(&mut self, in_log: Option<TransId>, resume: ResumePoint) -> Option<Line> {
        let after = in_log.map(|id| resume.to_store(id));
        let restart_at = TransId::after(after);
        // If nothing after that record was returned, the caller need not know of the rollback.
        let was_returned = self.next > restart_at && self.covered.lines > 0;
        self.next = self.next.min(restart_at);
        self.phase = Phase::Seek;

        if let Some((plan, log)) = &self.log {
            let first_invalid_block = match (&plan.numbering, in_log) {
                (Numbering::OnePerBlock, _) => {
                    plan.first_block.saturating_add(restart_at.get().saturating_sub(1))
                }
                (Numbering::Fields(_), Some(after)) => {
                    // If the record cannot be read any more, all blocks count as invalid.
                    let record = log.read(after).ok().flatten();
                    record.and_then(|record| block_number_of(plan, &record)).map_or(0, |block| block + 1)
                }
                (Numbering::Fields(_), None) => plan.first_block,
            };
            self.covered.truncate(first_invalid_block);
        }
        was_returned.then_some(Line::RolledBack { after })
    }
}

/// Converts a log record into the lines that it would have in a chunk. `id` is its number in the store.
fn lines_of(
    plan: &Plan,
    types: TypeSet,
    cursor: &mut RecordCursor,
    record: Record,
    id: TransId,
) -> Result<Vec<Line>, Error> {
    let document = document(plan, &Keys::All, record.type_no.0, &record.bytes);
    // Only the sealer checks parent hashes. A reader returns whatever the log contains.
    let assigned = cursor.step_unlinked(plan, record.id, &document)?;
    if plan.keeps_records() {
        return Ok(vec![Line::Record { block: assigned.block, record: Record { id, ..record } }]);
    }

    let mut tables = TableBuilders::new(plan, types, &Keys::All);
    let Record { type_no, appended_at, ref bytes, .. } = record;
    let record = RecordRef { id, type_no, appended_at, bytes };
    tables.push(Row { assigned: &assigned, record, document: &document });
    let mut rows = ChunkRows::of(tables.finish()?);
    iter::from_fn(|| rows.next().transpose()).collect()
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn gaps_are_what_lies_between_lines() {
        let mut covered = Covered::default();
        for block in [7, 7, 8, 20] {
            covered.add(&(5..100), block);
        }
        assert_eq!((covered.first, covered.last, covered.lines), (Some(7), Some(20), 4));
        assert_eq!(covered.gaps, [5..7, 9..20]);
        covered.truncate(10);
        assert_eq!((covered.last, covered.gaps.as_slice()), (Some(9), [5..7, 9..10].as_slice()));
        covered.truncate(5);
        assert_eq!((covered.first, covered.last), (None, None));
    }
}
