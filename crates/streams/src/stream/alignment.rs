//! Aligns the record ids of a stream's log with those of its table, so that a record has the same id everywhere.
//!
//! The ids differ when a log continues a table that has records from another log, for example after a restore. Stored
//! rows are immutable, so a renumbered copy replaces the log. That copy is *joining* until the store has recorded that
//! it continues the table, and nothing is sealed or erased meanwhile.

use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};
use std::time::Duration;

use chunk_store::{ManifestChain, Origin, is_sealer};
use host::locked;
use rtrans::{Log, Reader, TransId};
use sealer::{Continuation, Halt, SealedTables, continue_store, first_in_step};

use crate::error::Error;
use crate::log::damage::DamageCheck;
use crate::log::group_name::is_group_consumer;
use crate::log::renumbering::{IdShift, RenumberedLog};
use crate::metadata::name::SEALER;
use crate::metadata::settings::CleanupPolicy;
use crate::stream::erasure_requests::{ErasureRequest, JoinPoint};
use crate::stream::loss::corrupt_ranges;
use crate::stream::renumbered_groups::warn_about_skipped;
use crate::stream::{NamedStream, refill};

/// How often the sealer retries aligning the log's record ids with the table's after a failure.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(super) struct IdAlignment {
    /// The generation (count of replacements) of the log whose record ids are known to match the table's. Work that
    /// relies on the match holds the read lock.
    aligned: RwLock<Option<u64>>,
    tried_at: Mutex<Option<Duration>>,
    /// The error of the last attempt to renumber the log.
    failure: Mutex<Option<String>>,
    /// Whether record ids may be about to change: the log was written by an earlier version and has not been compared
    /// with the table yet, or a compacted topic is being rebuilt from the table.
    may_renumber: AtomicBool,
}

impl IdAlignment {
    pub(super) fn new(is_legacy: bool) -> IdAlignment {
        IdAlignment {
            aligned: RwLock::default(),
            tried_at: Mutex::default(),
            failure: Mutex::default(),
            may_renumber: AtomicBool::new(is_legacy),
        }
    }

    /// Forgets that the log's record ids match the table's, so that they are compared again. Waits for work that relies
    /// on the match, and blocks such work until the returned guard is dropped.
    pub(super) fn invalidate(&self) -> RwLockWriteGuard<'_, Option<u64>> {
        let mut aligned = self.aligned.write().unwrap_or_else(PoisonError::into_inner);
        *aligned = None;
        *locked(&self.tried_at) = None;
        aligned
    }

    /// Returns a read guard if the log's record ids are known to match the table's. `generation` counts how often the
    /// log has been replaced.
    fn guard_if_aligned(&self, generation: u64) -> Option<RwLockReadGuard<'_, Option<u64>>> {
        let aligned = self.aligned.read().unwrap_or_else(PoisonError::into_inner);
        if *aligned == Some(generation) { Some(aligned) } else { None }
    }

    /// Returns the error of the last attempt to renumber the log. Does not block.
    pub(super) fn failure(&self) -> Option<String> {
        locked(&self.failure).clone()
    }
}

impl NamedStream {
    /// Fails while the stream's records may still be renumbered, so that no client sees the old ids. Does not block.
    pub(super) fn ensure_not_renumbering(&self) -> Result<(), Error> {
        if self.state.alignment.may_renumber.load(Ordering::Relaxed) {
            let reason =
                "after an upgrade or a restore, its record numbers must be checked against the store once";
            return Err(Error::unavailable(format!(
                "the stream {} is waiting for its store: {reason}",
                self.name()
            )));
        }
        Ok(())
    }

    /// Aligns the log's ids with the table's if necessary. They stay aligned while the returned guard is held.
    pub(super) fn lock_aligned(&self) -> Result<impl Sized + '_, Error> {
        loop {
            if let Some(guard) = self.state.alignment.guard_if_aligned(self.log().opened()?.generation) {
                return Ok(guard);
            }
            let mut aligned = self.state.alignment.aligned.write().unwrap_or_else(PoisonError::into_inner);
            if *aligned != Some(self.log().opened()?.generation) {
                *aligned = Some(self.align(None).inspect_err(|error| self.admit_clients_after(error))?);
            }
        }
    }

    /// Handles a failed alignment. Clients are rejected while record ids may still change. After a permanent error, such as
    /// a damaged table, waiting does not help, so they are admitted again.
    fn admit_clients_after(&self, error: &Error) {
        if self.state.is_current() && !error.clone().into_sealer_error().is_transient() {
            self.state.alignment.may_renumber.store(false, Ordering::Relaxed);
        }
    }

    /// Aligns the log's record ids with the table's before a sealer step. Errors are ignored, because the sealer works
    /// without alignment and reports a table's problems more precisely. The exception is a renumbered log that the
    /// store has not registered yet, which must not be sealed.
    pub(crate) fn align_if_due(&self) -> Result<(), Error> {
        let NamedStream { state, output, .. } = self;
        let now = self.log().clock.monotonic();
        if output.sealer_failure().is_some() {
            drop(state.alignment.invalidate());
        } else if self
            .log()
            .last_opened()
            .is_some_and(|opened| state.alignment.guard_if_aligned(opened.generation).is_some())
        {
            return Ok(());
        }
        let is_joining = || state.erasures.joining_requests().is_ok_and(|erasures| erasures.is_some());
        let is_recent =
            locked(&state.alignment.tried_at).is_some_and(|at| now.saturating_sub(at) < RETRY_INTERVAL);
        if is_recent && !is_joining() {
            return Ok(());
        }
        *locked(&state.alignment.tried_at) = Some(now);
        output.mark_pending();
        match self.lock_aligned() {
            Err(error) if is_joining() => Err(error),
            _ => Ok(()),
        }
    }

    /// Makes the log's unsealed records follow the table's last record, even if the table has records from other logs.
    /// Renumbers the log if necessary.
    pub(crate) fn continue_table(&self) -> Result<(), Error> {
        let mut aligned = self.state.alignment.invalidate();
        *aligned = Some(self.join_and_align().inspect_err(|error| self.admit_clients_after(error))?);
        Ok(())
    }

    /// Does the work of `continue_table`, and returns the log's generation.
    fn join_and_align(&self) -> Result<u64, Error> {
        let NamedStream { state, output, .. } = self;
        state.node.ownership.ensure_owner()?;
        state.merge_with_store()?;
        self.withdraw_undated_pins()?;
        self.join_table()?;
        // The store would seal the records of a lost timeline again, as those of another log.
        if matches!(output.refresh(), Err(sealer::Error::Halted(Halt::LogDiffers { .. }))) {
            self.rejoin_table()?;
        }
        let continued = output.without_sealer(|| {
            let (plan, store, log) = output.plan_store_and_log()?;
            continue_store(&plan, &log, &store, Continuation::default())
        });
        let joint = match continued {
            Ok(continued) => {
                continued.is_changed.then(|| JoinPoint::new(continued.first_in_log, continued.first_in_store))
            }
            Err(error @ sealer::Error::Plan { .. }) => {
                let Some(joint) = self.join_point_after_corruption()? else { return Err(error.into()) };
                self.replace_log(joint)?;
                None
            }
            Err(error) => return Err(error.into()),
        };
        self.align(joint)
    }

    /// Finds where a log continues its table after the log's only data file was damaged. That file held the timelines
    /// (the history by which the store recognizes the log), so the store cannot tell. All records appended after the
    /// damage are unsealed, and so follow the table's last record.
    fn join_point_after_corruption(&self) -> Result<Option<JoinPoint>, Error> {
        let log = self.reader()?;
        let sealed = SealedTables::of(&self.state.table_store()).look()?.last_sealed();
        let position = log.consumer_status(SEALER)?.and_then(|sealer| sealer.position);
        Ok(match corrupt_ranges(&log)?.as_slice() {
            [ids]
                if *ids.start() == log.first_id()
                    && position <= Some(*ids.end())
                    && log.gaps()?.is_empty() =>
            {
                Some(JoinPoint::new(ids.end().next(), TransId::after(TransId::new(sealed))))
            }
            _ => None,
        })
    }

    /// Makes the log's record ids match the table's, by renumbering the log if necessary. Returns the log's generation
    /// (how often it has been replaced). The caller must hold the write lock of `IdAlignment::aligned`.
    fn align(&self, joint: Option<JoinPoint>) -> Result<u64, Error> {
        let state = &self.state;
        self.join_table()?;
        let joint = match joint {
            Some(joint) => joint,
            None => self.find_join_point()?,
        };
        if joint.shift.is_zero() {
            let log = self.reader()?;
            let check = self.log().damage_check(&log);
            state.erasures.update(|requests| renumber_erasures(requests, joint, check, &log))?;
        } else {
            let renumber_log = || -> Result<(), Error> {
                // Seal everything first. The table then has every record, so the renumbered copy of the log may omit
                // some, for example to fit on the disk.
                if !self.must_restamp_unsealed(joint)? {
                    self.output.seal_now()?;
                }
                self.replace_log(joint)?;
                self.join_table()
            };
            let replaced = renumber_log();
            *locked(&state.alignment.failure) = replaced.as_ref().err().map(ToString::to_string);
            replaced?;
        }
        *locked(&state.alignment.failure) = None;
        state.alignment.may_renumber.store(false, Ordering::Relaxed);
        // Delete any partial copy of the log that a crash during renumbering has left behind.
        state.node.dir.remove_next_log(&state.table)?;
        Ok(self.log().opened()?.generation)
    }

    /// Returns whether the unsealed records must go into the renumbered copy before they are sealed. They carry partition
    /// offsets that the table may already have, and only the copy gets new ones. That requires a copy that omits none of
    /// them.
    fn must_restamp_unsealed(&self, joint: JoinPoint) -> Result<bool, Error> {
        let log = self.reader()?;
        let sealed = log.consumer_status(SEALER)?.and_then(|sealer| sealer.position);
        Ok(self.partitions() > 1
            && TransId::after(sealed).max(joint.start) == joint.shift.old
            && log.gaps()?.iter().all(|(_, last)| *last < joint.shift.old))
    }

    fn find_join_point(&self) -> Result<JoinPoint, Error> {
        let NamedStream { state, output, .. } = self;
        match output.refresh() {
            Err(sealer::Error::Halted(Halt::LogDiffers { .. })) if self.rejoin_table()? => {
                output.refresh()?;
            }
            refreshed => refreshed?,
        }
        let unjoined = || Error::Invalid(format!("the log of {} does not continue its table", state.name));
        let outlook = output.outlook().ok_or_else(unjoined)?;
        let in_log = outlook.first_unsealed.ok_or_else(unjoined)?;
        let sealed = outlook.dataset.last_sealed();
        // A table without chunks has no record ids yet, so the log keeps its ids.
        let shift = IdShift { old: in_log, new: TransId::new(sealed).map_or(in_log, TransId::next) };
        let start = if shift.is_zero() {
            in_log
        } else {
            first_in_step(&self.reader()?, &state.table_store(), [shift.old, shift.new])?
        };
        Ok(JoinPoint { start, shift, sealed: shift.new.get() - 1, is_new: false })
    }

    /// Replaces the log with a renumbered copy. Most records are copied while appends continue, and the rest while they
    /// wait.
    fn replace_log(&self, joint: JoinPoint) -> Result<(), Error> {
        let NamedStream { state, output, .. } = self;
        self.restore_group_consumers()?;
        let old = self.log().writer()?;
        let dir = &state.node.dir;
        let after_gaps =
            old.reader().gaps()?.into_iter().map(|(_, last)| last.next()).fold(old.first_id(), TransId::max);
        let first = joint.start.max(after_gaps);
        let unread = old
            .consumers()?
            .iter()
            .map(|consumer| TransId::after(consumer.position))
            .min()
            .unwrap_or(first)
            .max(first);
        let table_end = self.table_end()?;
        let reserve_space = |bytes| state.node.reserve_disk_space(bytes);
        let copy = |first: TransId| -> Result<RenumberedLog, Error> {
            let location = dir.create_next_log_dir(&state.table)?;
            let clock = &state.node.clock;
            let refilled = self.ids_to_restore(joint.shift.apply(first.get()))?;
            let mut new = if refilled.is_empty() {
                RenumberedLog::create(&location, clock, joint.shift, first, &table_end)?
            } else {
                // The new log of this compacted topic is refilled with older records from the table. Reads are rejected
                // until then, because an application that replayed the old log would restore only part of its state.
                state.alignment.may_renumber.store(true, Ordering::Relaxed);
                let earlier = refill::records(&state.table_store(), refilled);
                RenumberedLog::create_with_prefix(
                    earlier,
                    &reserve_space,
                    &location,
                    clock,
                    joint.shift,
                    first,
                    &table_end,
                )?
            };
            new.catch_up(&old, &reserve_space)?;
            Ok(new)
        };
        let mut new = match copy(first) {
            // A copy of the whole log may not fit on the disk. Fall back to copying only the records that some consumer
            // has not read yet.
            Err(_) if unread > first => copy(unread)?,
            result => result?,
        };
        drop(old);
        output.without_sealer(|| {
            let _commits = self.lock_all_commits();
            let groups = self.groups_to_renumber(&new)?;
            self.log().replace(|old| {
                // Copy the few records that were appended to the old log while its renumbered copy was being written.
                // They are already acknowledged, so they bypass the disk space check.
                new.catch_up(&old, &|_| Ok(()))?;
                let mut erasures = state.erasures.all()?;
                let check = self.log().damage_check(old.reader());
                renumber_erasures(&mut erasures, joint, check, new.log().reader())?;
                warn_about_skipped_records(&state.name, &old, &new)?;
                if self.is_compacted() && new.log().first_id() > old.first_id() {
                    let message = "its compacted topic lacks records that are only in the table: applications would restore less than their state";
                    tracing::warn!(stream = state.name, "{message}");
                }
                if new.has_restored_prefix() {
                    let message = if groups.is_some() {
                        "its log is being rebuilt from its table, and its Kafka groups resume at the offsets in \
                         this directory"
                    } else {
                        "its log is being rebuilt from its table: a Kafka group whose commits were lost starts \
                         at its auto.offset.reset position"
                    };
                    tracing::warn!(stream = state.name, "{message}");
                }
                if let Some(groups) = &groups {
                    self.stage_group_offsets(groups, &new)?;
                }
                new.finish(&old)?;
                old.close()?;
                let joined = dir.commit_log_replacement(&state.table, &erasures);
                state.erasures.invalidate_erased_cache();
                joined
            })
        })?;
        // The ids are final now, even if the store cannot register the copy yet.
        state.alignment.may_renumber.store(false, Ordering::Relaxed);
        Ok(())
    }

    /// Returns the ids of the records that are copied from the table back into a renumbered log, so that a compacted
    /// topic keeps its state. They precede the id `end`, where the old log's records begin. The range is empty unless
    /// the cleanup policy is `compact`.
    fn ids_to_restore(&self, end: u64) -> Result<Range<u64>, Error> {
        let state = &self.state;
        let Some(before) = TransId::new(end) else { return Ok(end..end) };
        if state.settings().cleanup != CleanupPolicy::Compact {
            return Ok(end..end);
        }
        // A record with an erasure request must not be copied from the table back into the log, so start after the last
        // such record.
        let erased =
            state.erasures.all()?.iter().flat_map(ErasureRequest::record_ids).filter(|id| *id < end).max();
        let first = refill::first_without_hole(&state.table_store(), before)?.get();
        // Nor must a record whose row lacks a dropped column. A restore can make such a stream a compacted topic, because
        // pins and settings are merged one by one.
        let incomplete = self.sealed_schema()?.map_or(0, |schema| schema.last_incomplete_record());
        if incomplete >= first {
            let message = "its compacted topic is not refilled from the rows that lack a dropped column";
            tracing::warn!(stream = state.name, "{message}");
        }
        Ok(first.max(erased.unwrap_or(0).max(incomplete).saturating_add(1))..end)
    }

    /// Finishes replacing the log with a renumbered copy: registers the copy in the store as the source of the table's
    /// next chunks, and switches the erasure requests to the new record ids. Does nothing if no replacement is
    /// unfinished.
    fn join_table(&self) -> Result<(), Error> {
        let NamedStream { state, output, .. } = self;
        let Some(erasures) = state.erasures.joining_requests()? else { return Ok(()) };
        state.node.ownership.ensure_owner()?;
        state.merge_with_store()?;
        output.without_sealer(|| {
            let (plan, store, log) = output.plan_store_and_log()?;
            let mut chain = ManifestChain::of(&store);
            chain.refresh()?;
            Origin::of(&mut chain)?.expect_whole()?;
            // To the sealer, the ids before the new log's first record look like records that were trimmed before being
            // sealed. The table does have them, so tell the sealer to continue despite the apparent gap.
            let sealed = log.consumer_status(SEALER)?.and_then(|sealer| sealer.position);
            let mut continuation = Continuation::default();
            continuation.from = Some(TransId::after(sealed).max(log.first_id()));
            continuation.accepts_loss = true;
            continue_store(&plan, &log, &store, continuation)
        })?;
        state.erasures.update(|requests| {
            *requests = erasures;
            Ok(())
        })?;
        self.adopt_staged_offsets()?;
        state.node.dir.finish_log_replacement(&state.table)?;
        output.wake();
        Ok(output.refresh()?)
    }
}

/// Translates the record ids of erasure requests from the `old` log to the `new` one.
fn renumber_erasures(
    requests: &mut [ErasureRequest],
    joint: JoinPoint,
    old: DamageCheck<'_>,
    new: &Reader,
) -> Result<(), Error> {
    for request in requests {
        request.renumber(old, joint)?;
        // A damaged log that stays may show the wrong timeline, until its file is replaced by an intact copy.
        if !(joint.shift.is_zero() && old.found_damage) {
            request.bind_to_log(new);
        }
    }
    Ok(())
}

/// Warns about each consumer whose next records the renumbered log lacks. Kafka groups are counted by their offsets, when
/// those are staged.
fn warn_about_skipped_records(stream: &str, old: &Log, new: &RenumberedLog) -> Result<(), Error> {
    let is_counted = |name: &str| !is_sealer(old.reader(), name) && !is_group_consumer(name);
    for consumer in old.consumers()?.iter().filter(|consumer| is_counted(&consumer.name)) {
        let next = TransId::after(consumer.position).max(old.first_id()).min(new.first);
        warn_about_skipped(stream, &consumer.name, new.log().first_id().get().saturating_sub(next.get()));
    }
    Ok(())
}
