//! Removes the bytes of erased and purged records from a stream's log and base.
//!
//! The log deletes only whole data files from its start. So their other records are merged into the base first.

use host::locked;
use rtrans::{Log, TransId};

use crate::error::Error;
use crate::log::group_name::is_group_consumer;
use crate::log::trim::blocking_consumers;
use crate::stream::NamedStream;
use crate::stream::deletion::requests::ErasureRequest;

impl NamedStream {
    pub(super) fn erase_from_log(&self) -> Result<(), Error> {
        // A compacted topic is merged in the background, once its records are old enough. That wakes this task again.
        if self.advance_log_erasures()? && !self.is_compacted() {
            self.compact().map_err(|error| match error {
                Error::Log(rtrans::Error::Corrupt(_)) => Error::unavailable(format!(
                    "{error}; restore the log's file, or run `loghold stream accept-loss {}`",
                    self.name()
                )),
                error => error,
            })?;
            self.advance_log_erasures()?;
        }
        Ok(())
    }

    /// Persists a request to delete the bytes that the log's files up to the record `last` have of trimmed and table-only
    /// records.
    pub(crate) fn begin_scrub(&self, last: u64) -> Result<(), Error> {
        let _aligned = self.lock_aligned()?;
        let last = last.min(self.reader()?.next_id().get() - 1);
        if last > 0 {
            self.state.erasures.add(ErasureRequest::purge(last, 1))?;
            self.output.wake_keeper();
        }
        Ok(())
    }

    /// Finishes the requests whose records have left log and base. Returns whether they only wait for a merge instead.
    fn advance_log_erasures(&self) -> Result<bool, Error> {
        let state = &self.state;
        let _aligned = self.lock_aligned()?;
        let Some(last) = state.erasures.all()?.iter().filter_map(|request| request.last_in_log).max() else {
            return Ok(false);
        };
        let log = self.writer_for_trim()?;
        // Without compaction, an erasure in a compacted topic finishes only when log retention has removed the data file
        // with the last erased record.
        if self.is_compacted()
            && !self.settings().is_log_compacted
            && log.file_end_of(TransId::new(last).unwrap_or(TransId::FIRST))? > log.first_id()
        {
            locked(&state.erasures.obstacles).log_blocked_by = Some("its cleanup-policy".to_owned());
            return Ok(false);
        }

        let end = match TransId::new(last).min(log.next_id().previous()) {
            Some(last) => log.end_file_of(last)?,
            None => TransId::FIRST,
        };
        // With `--ack bucket`, unreplicated records are hidden from readers, including the sealer. If the data file to
        // trim ends with such records, replicate them first, so that they can be sealed before the trim.
        if end > log.next_id() {
            state.node.flush_journal(&state.table)?;
        }
        if blocking_consumers(&log, end)?
            .iter()
            .any(|blocker| chunk_store::is_sealer(log.reader(), &blocker.name))
        {
            self.seal_all()?;
        }

        let blockers = self.blockers_of_trim(&log, end)?;
        locked(&state.erasures.obstacles).log_blocked_by =
            (!blockers.is_empty()).then(|| blockers.join(", "));
        if self.is_compacted() {
            self.request_merge(end);
        }
        if !blockers.is_empty() {
            return Ok(false);
        }
        self.ensure_no_unfinished_repair()?;
        if end > log.first_id() || self.has_deletions_in_base()? {
            if end > log.first_id() {
                self.request_merge(end);
            }
            return Ok(true);
        }

        log.remove_freed_files()?;
        state.node.purge_journal(&state.table, end.get())?;
        state.erasures.update(|pending| {
            for request in pending {
                request.last_in_log.take_if(|id| *id <= last);
            }
            Ok(())
        })?;
        Ok(false)
    }

    /// Returns what keeps the records before `end` in the log, or purged ones in the base.
    fn blockers_of_trim(&self, log: &Log, end: TransId) -> Result<Vec<String>, Error> {
        let mut blockers = blocking_consumers(log, end)?;
        blockers.retain(|consumer| !is_group_consumer(&consumer.name));

        // Purged records move nowhere, so every consumer has to read them first.
        let purged_upto = self.state.deletions().purged_upto;
        let first = self.earlier_records()?.map_or(log.first_id(), |base| base.first_id());
        for consumer in log.consumers()? {
            let is_behind = TransId::after(consumer.position).max(first).get() <= purged_upto;
            if is_behind && !self.is_compacted() && blockers.iter().all(|known| known.name != consumer.name) {
                blockers.push(consumer);
            }
        }

        let mut names: Vec<String> = blockers.into_iter().map(|blocker| blocker.name).collect();
        let settings = self.settings();
        if settings.is_log_compacted && end > log.first_id() && !settings.compaction_lag.is_zero() {
            names.push("log compaction, after its compaction-lag".to_owned());
        }
        Ok(names)
    }
}
