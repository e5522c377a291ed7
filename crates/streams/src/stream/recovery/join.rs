//! Joins the history of a stream's log with that of its table, after a failover or a restore.
//!
//! 1. Find the prefix that both have in common.
//! 2. Copy the rest of the log to a *diverged log*, and rewind the log to the prefix.
//! 3. Catch up with the table.
//! 4. Append the remainder of each diverged log. A restore from the journal leaves such logs too.
//!
//! Each step finds what is left to do in the log, the store and the stream's metadata, so the routine can be interrupted
//! and repeated anywhere.

use std::sync::atomic::Ordering;

use host::locked;
use rtrans::{Log, Reader, TransId};
use sealer::Halt;

use crate::base::Base;
use crate::error::Error;
use crate::stream::NamedStream;
use crate::stream::recovery::divergence::hidden_divergence;
use crate::stream::recovery::history::{Prefix, TableHistory, sealer_position};
use crate::stream::recovery::identity::Histories;
use crate::stream::recovery::legacy::has_table_ids;
use crate::stream::recovery::loss::corrupt_ranges;

impl NamedStream {
    /// The caller must hold the write lock of the alignment.
    pub(super) fn join_histories(&self) -> Result<(), Error> {
        let NamedStream { state, output, .. } = self;
        let dir = &state.node.dir;
        state.node.ownership.ensure_owner()?;
        state.merge_with_store()?;
        self.withdraw_undated_pins()?;
        state.compaction.forget_base();
        let base = self.load_base()?;

        // The records of a lost timeline would look like those of another log.
        let refreshed = output.refresh_and_share();
        if matches!(refreshed, Err(sealer::Error::Halted(Halt::LogDiffers { .. }))) {
            self.rejoin_table()?;
        }
        if !state.metadata().has_only_plain_pins()
            && let Ok(schema) = self.sealed_schema()
        {
            self.adopt_drops_of(schema.as_ref())?;
        }

        output.without_sealer(|| {
            let table = match refreshed {
                Ok(Some(chain)) => TableHistory::read_after(chain)?,
                _ => TableHistory::read(&state.table_store())?,
            };
            let log = self.reader()?;
            let divergence = self.find_divergence(&log, &table)?;
            let would_reuse_ids = self.first_unused_id(base.as_deref()) > log.next_id();
            let is_unfinished = dir.is_joining(&state.table) || !dir.diverged_logs(&state.table)?.is_empty();
            if divergence.is_none() && !would_reuse_ids && !is_unfinished {
                return Ok(());
            }

            state.alignment.may_join.store(true, Ordering::Relaxed);
            state.alignment.is_joining.store(true, Ordering::Relaxed);
            let _commits = self.prepare_groups_for_rollback()?;
            let joined =
                self.log().change_exclusively(|log| self.join(log, &table, base.as_deref(), divergence));
            *locked(&state.alignment.failure) = joined.as_ref().err().map(ToString::to_string);
            joined
        })?;

        self.adopt_groups_of_lost_log()?;
        output.clear_failures();
        output.wake();
        dir.end_join(&state.table)
    }

    /// Returns the common prefix, or `None` if the log continues the table as it is.
    fn find_divergence(&self, log: &Reader, table: &TableHistory) -> Result<Option<Prefix>, Error> {
        let Some(prefix) = table.prefix_of(log)? else {
            return prefix_after_corruption(log, table).map(Some);
        };
        if !prefix.is_source || prefix.unsealed != table.end {
            return Ok(Some(prefix));
        }
        // Unsealed records must not get the values of a column that another server has accepted again.
        let end = prefix.end.max(log.first_id());
        let missed = self.state.deletions().drops_missed_by(&self.state.metadata().deletions, log, end);
        Ok((end < log.next_id() && !missed.is_empty()).then_some(Prefix { end, ..prefix }))
    }

    /// Returns the id after those that a deletion or the base refers to. No new record may get a lower one.
    pub(super) fn first_unused_id(&self, base: Option<&Base>) -> TransId {
        let after_deletions = TransId::after(TransId::new(self.state.deletions().last_id()));
        base.map_or(after_deletions, |base| base.end().max(after_deletions))
    }

    fn join(
        &self,
        log: &Log,
        table: &TableHistory,
        base: Option<&Base>,
        divergence: Option<Prefix>,
    ) -> Result<(), Error> {
        let state = &self.state;
        let dir = &state.node.dir;
        if let Some(prefix) = divergence {
            self.split_at(log, table, prefix)?;
        }
        dir.begin_join(&state.table)?;
        self.merge_deletions(log.reader())?;
        if let Some(prefix) = divergence {
            self.catch_up(log, table, base, prefix)?;
        }
        if log.next_id() == table.end {
            self.index_by_table(log.reader())?;
        }
        log.skip_to(self.first_unused_id(base), log.new_timeline()?)?;
        for name in dir.diverged_logs(&state.table)? {
            match self.append_remainder(log, table, &name)? {
                Some(reason) => dir.set_diverged_aside(&name, &reason)?,
                None => dir.remove_diverged(&name)?,
            }
        }
        Ok(())
    }

    /// Moves the records after the prefix to a diverged log. That also gets the end of the prefix, if damage may have hidden
    /// an earlier divergence.
    fn split_at(&self, log: &Log, table: &TableHistory, prefix: Prefix) -> Result<(), Error> {
        let state = &self.state;
        let histories = Histories { old: log.reader(), log: log.reader(), table, schema: None };
        let hidden = hidden_divergence(histories, prefix.end.min(log.next_id()), &state.deletions().erased)?;
        let first = hidden.first_needed().unwrap_or(prefix.end);
        if first < log.next_id() {
            // A corrupt file must be repaired before it is copied.
            state.erasures.all()?;
            state.node.dir.copy_to_diverged(&state.table, log, first)?;
        }
        if prefix.end < log.next_id() {
            self.rewind(log, table, prefix)?;
        }
        Ok(())
    }

    /// Takes back the ids after the prefix, with the deletions that refer to them. The diverged log has both.
    fn rewind(&self, log: &Log, table: &TableHistory, prefix: Prefix) -> Result<(), Error> {
        let state = &self.state;
        let first = prefix.end.get();
        let check = self.log().damage_check(log.reader());
        state.erasures.update(|requests| {
            for request in requests {
                if !has_table_ids(request, table, prefix) {
                    request.records =
                        request.records.without(&request.records_in(check)?.within(first..u64::MAX));
                }
                // The bytes stay in the data file in which the prefix ends.
                request.last_in_log = request.last_in_log.map(|last| last.min(first - 1));
            }
            Ok(())
        })?;
        let sealed = sealer_position(log.reader())?.get() - 1;
        state.update_metadata(|metadata, _| {
            metadata.deletions = metadata.deletions.without_ids(first, sealed);
        })?;
        log.rewind_to(prefix.end)?;
        Ok(log.remove_freed_files()?)
    }
}

/// Finds the prefix of a log whose only data file was damaged. That file held the timelines by which the store recognizes
/// the log. All records after the damage are unsealed.
fn prefix_after_corruption(log: &Reader, table: &TableHistory) -> Result<Prefix, Error> {
    if let [ids] = corrupt_ranges(log, log.first_id())?.as_slice()
        && *ids.start() == log.first_id()
        && sealer_position(log)? <= ids.end().next()
        && log.gaps()?.is_empty()
    {
        return Ok(Prefix {
            end: log.first_id().min(table.end),
            unsealed: ids.end().next(),
            is_source: false,
        });
    }
    let reason =
        "the store does not record which records of this log it has: its files in timelines/ are missing";
    Err(sealer::Error::plan("from", reason).into())
}
