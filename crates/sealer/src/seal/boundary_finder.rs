//! `BoundaryFinder`: scans the unsealed records of a log to find where the next chunk ends.
//!
//! A chunk consists of whole *blocks*. A block is a single record, or consecutive records with the same block number.
//! It is *complete* when no further record can join it, and *final* when the plan's finality rule allows sealing it:
//! either a given number of blocks follow it (the *lag*), or the log's writer has finalized its records (the *mark*
//! is the last finalized record).
//!
//! A chunk ends when it reaches the plan's size limit, or when its first record reaches the plan's age limit.

use chunk_store::{Error, is_given_up, record_digest, slowest_relay};
use std::collections::VecDeque;
use std::time::Duration;

use host::Clock;
use rtrans::{Likeness, Place, Reader, Record, RecordRef, TransId};

use crate::plan::{Finality, Late, Numbering, Pending, Plan};
use crate::rows::cursor::{RecordCursor, cursor_document, cursor_keys};
use crate::rows::record_runs::record_runs;
use crate::rows::validation::Misfits;
use crate::seal::chunk_builder::{ChunkBase, halt_if_trimmed};
use crate::values::json::Json;
use crate::values::json_path::Keys;

/// After skipping ahead, the most records that are read backwards to find one with a block number.
const LOOKBACK_MAX: usize = 1_000;

/// The state of an incremental scan. Each call continues where the previous one stopped.
#[derive(Clone, Debug)]
pub(crate) struct BoundaryFinder {
    /// The first record of the next chunk.
    pub(crate) first: TransId,
    cursor: RecordCursor,
    /// The JSON keys that are needed to find a record's block and its parent.
    keys: Keys,
    /// The next record to scan.
    next_to_scan: TransId,
    /// The size of the sealable blocks: those that are complete and final.
    pub(crate) sealable: Pending,
    /// The last record of the sealable blocks.
    sealable_last: Option<TransId>,
    /// The size of all scanned records.
    scanned: Pending,
    /// The scanned blocks that are not sealable yet, oldest first. The newest one may still grow.
    pending_blocks: VecDeque<PendingBlock>,
    /// The last scanned record and its digest, by which a rollback is detected.
    last_scanned: Option<(Place, String)>,
    /// The records that have no block number.
    pub(crate) unplaced: Option<Misfits>,
    /// The last record of the log, if the caller wants everything sealed. The last block then counts as complete, and
    /// the chunk need not be full.
    pub(crate) end: Option<TransId>,
    /// Whether to skip parsing the records that cannot end a chunk. Errors in them then appear only when the chunk is
    /// built, so a sealer that finalizes records before it builds their chunk must not set this.
    pub(crate) may_skip: bool,
    /// The first record that a relay (a replicator of the log) has not confirmed, or `limit` if that is earlier. The
    /// scan stops there, because a failover could lose the record.
    first_unconfirmed: Option<TransId>,
    /// The first record that the sealer's caller holds back.
    pub(crate) limit: Option<TransId>,
    /// When sealable records were first seen, on the monotonic clock.
    waiting_since: Option<Duration>,
}

/// A scanned block that is not sealable yet.
#[derive(Clone, Copy, Debug)]
struct PendingBlock {
    number: u64,
    /// The last record of the block so far.
    last: TransId,
    /// The size of all records from the start of the chunk up to `last`.
    total_size: Pending,
}

/// Returns whether the log still has the record at `place`, and therefore the same history up to there. The digest is
/// compared too, because a program that keeps no timelines may have written to the log. `id` is the id with which
/// `digest` was computed. An unreadable record counts as present if an operator has accepted its loss.
pub(crate) fn has_record(log: &Reader, place: Place, id: TransId, digest: &str) -> bool {
    let is_same = |record: Record| record_digest(id, record.type_no, &record.bytes) == digest;
    log.look(place).is_ok_and(|likeness| likeness == Likeness::Same)
        && log.read(place.id).ok().flatten().map_or_else(|| is_given_up(log, place.id..=place.id), is_same)
}

impl BoundaryFinder {
    pub(crate) fn new(plan: &Plan, base: &ChunkBase<'_>) -> BoundaryFinder {
        BoundaryFinder {
            first: base.next(),
            cursor: base.cursor(plan),
            keys: cursor_keys(plan),
            next_to_scan: base.next(),
            sealable: Pending::default(),
            sealable_last: None,
            scanned: Pending::default(),
            pending_blocks: VecDeque::new(),
            last_scanned: None,
            unplaced: None,
            end: None,
            may_skip: false,
            first_unconfirmed: None,
            limit: None,
            waiting_since: None,
        }
    }

    /// Returns whether this scan is still valid: the next chunk still begins with `first`, and the last scanned record
    /// is unchanged, so nothing before it was rolled back either.
    pub(crate) fn can_continue(&self, first: TransId, log: &Reader) -> bool {
        self.first == first
            && self
                .last_scanned
                .as_ref()
                .is_none_or(|(place, digest)| has_record(log, *place, place.id, digest))
    }

    /// Scans until a chunk is full or the log ends. Returns the last record of the next chunk, or `None` if no chunk
    /// is due. `mark` is the last finalized record, which matters only for [`Finality::Mark`].
    pub(crate) fn find_end(
        &mut self,
        plan: &Plan,
        log: &Reader,
        mark: Option<TransId>,
        clock: &Clock,
    ) -> Result<Option<TransId>, Error> {
        let first_unrelayed = slowest_relay(log)?.map(|relay| TransId::after(relay.position));
        self.first_unconfirmed = [first_unrelayed, self.limit].into_iter().flatten().min();

        let has_ordered_blocks = matches!(plan.numbering, Numbering::Fields(_)) && plan.late == Late::Stop;
        if self.may_skip && has_ordered_blocks && self.next_to_scan == self.first {
            let before_skip = self.clone();
            if self.skip_ahead(plan, log)? {
                self.scan(plan, log, mark)?;
            }
            if plan.cut.is_full(&self.sealable) {
                return Ok(self.sealable_last.filter(|last| self.is_confirmed(*last)));
            }
            // There is no full chunk yet, so it matters which blocks are complete. Scan again without skipping.
            *self = BoundaryFinder { may_skip: false, ..before_skip };
        }

        self.scan(plan, log, mark)?;
        let is_chunk_due =
            plan.cut.is_full(&self.sealable) || self.has_reached_age(plan, clock) || self.end.is_some();
        // The end is checked again, because a relay's position moves back when its servers have lost records.
        Ok(self.sealable_last.filter(|last| is_chunk_due && self.is_confirmed(*last)))
    }

    /// Returns whether the sealable records have reached the plan's age limit. After a jump of the wall clock their
    /// append times may lie in the future, so the time that they have waited on the monotonic clock counts too.
    fn has_reached_age(&mut self, plan: &Plan, clock: &Clock) -> bool {
        let Some(age_max) = plan.cut.age.filter(|_| self.sealable.records > 0) else { return false };
        let now = clock.monotonic();
        plan.cut.is_due(&self.sealable, clock.wall())
            || now.saturating_sub(*self.waiting_since.get_or_insert(now)) >= age_max
    }

    /// Skips whole batches without parsing them, as long as they do not fill a chunk. Returns whether the block of the
    /// last skipped record was found.
    fn skip_ahead(&mut self, plan: &Plan, log: &Reader) -> Result<bool, Error> {
        let first = self.first;
        for batch in log.batches(first..).reporting_skips() {
            let mut size_with_batch = self.scanned;
            let mut batch_end = first;
            for record in batch.map_err(|error| halt_if_trimmed(first, error))?.records() {
                size_with_batch.add(record.bytes.len(), record.appended_at);
                batch_end = record.id.next();
            }
            if plan.cut.is_full(&size_with_batch) || !self.is_confirmed(batch_end) {
                break;
            }
            self.scanned = size_with_batch;
            self.next_to_scan = batch_end;
        }

        // The scan needs the block of the last skipped record, so search backwards for a block number.
        let skipped_ids = (first.get()..self.next_to_scan.get()).rev().filter_map(TransId::new);
        for id in skipped_ids.take(LOOKBACK_MAX) {
            let Some(record) = log.read(id)? else { break };
            let document = cursor_document(plan, &self.keys, record.type_no.0, &record.bytes);
            if let Some(block) = self.cursor.names(plan, &document) {
                if let Some(last) = self.next_to_scan.previous() {
                    self.pending_blocks.push_back(PendingBlock {
                        number: block,
                        last,
                        total_size: self.scanned,
                    });
                }
                // Parent hashes are checked only from here on.
                self.cursor = RecordCursor::new(block, None);
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Reads records until a chunk is full, or until the next record cannot be sealed yet.
    fn scan(&mut self, plan: &Plan, log: &Reader, mark: Option<TransId>) -> Result<(), Error> {
        self.advance_sealable(plan, mark);
        // Take the timeline before reading, so that a rollback during the scan invalidates `last_scanned`.
        let timeline = log.place(log.next_id()).timeline();
        // Fast path: each record is a block of its own, and final as soon as it is read.
        let is_final_when_read = plan.numbering == Numbering::OnePerBlock
            && plan.finality == Finality::Lag(0)
            && plan.parent.is_none();

        let mut batches =
            record_runs(plan, log, log.batches(self.next_to_scan..).in_passing(), log.next_id());
        while !self.should_stop(plan, mark)
            && let Some(batch) = batches.next()
        {
            let batch = batch.map_err(|error| halt_if_trimmed(self.first, error))?;
            let mut last_scanned = None;
            for record in batch.records() {
                if is_final_when_read {
                    self.cursor.step(plan, record.id, record.type_no.0, &Ok(Json::Null))?;
                    self.scanned.add(record.bytes.len(), record.appended_at);
                    self.sealable = self.scanned;
                    self.sealable_last = Some(record.id);
                    self.next_to_scan = record.id.next();
                } else {
                    self.add_record(plan, record)?;
                    self.advance_sealable(plan, mark);
                }
                last_scanned = Some(record);
                if self.should_stop(plan, mark) {
                    break;
                }
            }

            if let Some(record) = last_scanned {
                let digest = record_digest(record.id, record.type_no, record.bytes);
                self.last_scanned = Some((Place::new(record.id, timeline), digest));
            }
        }
        Ok(())
    }

    /// Returns whether the chunk is full, or the next record cannot be sealed yet.
    fn should_stop(&self, plan: &Plan, mark: Option<TransId>) -> bool {
        plan.cut.is_full(&self.sealable)
            || self.end.is_some_and(|end| self.next_to_scan > end)
            || (plan.finality == Finality::Mark && Some(self.next_to_scan) > mark)
            || !self.is_confirmed(self.next_to_scan)
    }

    fn is_confirmed(&self, id: TransId) -> bool {
        self.first_unconfirmed.is_none_or(|first_unconfirmed| id < first_unconfirmed)
    }

    /// Adds a record to its block among the pending blocks.
    fn add_record(&mut self, plan: &Plan, record: RecordRef<'_>) -> Result<(), Error> {
        let document = cursor_document(plan, &self.keys, record.type_no.0, record.bytes);
        let assigned = self.cursor.step(plan, record.id, record.type_no.0, &document)?;
        let lacks_block_number = assigned.misfit.is_some();
        if let Some(misfit) = assigned.misfit {
            Misfits::count(&mut self.unplaced, record.id, misfit, &document);
        }

        self.scanned.add(record.bytes.len(), record.appended_at);
        let block = PendingBlock { number: assigned.block, last: record.id, total_size: self.scanned };
        match self.pending_blocks.back_mut() {
            Some(newest) if newest.number == block.number => *newest = block,
            // Leading records without a block number belong to the first block that follows.
            None if lacks_block_number && self.sealable_last.is_none() => {}
            _ => self.pending_blocks.push_back(block),
        }
        self.next_to_scan = record.id.next();
        Ok(())
    }

    /// Counts the pending blocks that have become final as sealable, until they fill a chunk.
    fn advance_sealable(&mut self, plan: &Plan, mark: Option<TransId>) {
        let Some(newest) = self.pending_blocks.back().copied() else { return };
        while !plan.cut.is_full(&self.sealable)
            && let Some(PendingBlock { number, last, total_size }) = self.pending_blocks.front().copied()
        {
            let is_complete = self.pending_blocks.len() > 1 || plan.numbering == Numbering::OnePerBlock;
            let is_final = match plan.finality {
                Finality::Lag(_) if self.end == Some(newest.last) => true,
                Finality::Lag(lag) => is_complete && number.saturating_add(lag) <= newest.number,
                // Marks are set between blocks, so the newest block is complete if the mark is at its end.
                Finality::Mark => mark == Some(last) || (is_complete && Some(last) <= mark),
            };
            if !is_final {
                break;
            }

            self.sealable = total_size;
            self.sealable_last = Some(last);
            self.pending_blocks.pop_front();
        }
    }
}
