//! Ensures that a record has the same id in a stream's log and in its table, before anything relies on that.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};
use std::time::Duration;

use host::locked;
use sealer::Halt;

use crate::error::Error;
use crate::stream::NamedStream;

/// How often the sealer retries aligning the log's record ids with the table's after a failure.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(crate) struct IdAlignment {
    /// The generation (count of replacements) of the log whose record ids are known to match the table's. Work that
    /// relies on the match holds the read lock.
    aligned: RwLock<Option<u64>>,
    tried_at: Mutex<Option<Duration>>,
    /// The error of the last attempt to join the log with its table.
    pub(super) failure: Mutex<Option<String>>,
    /// Whether a log that does not continue its table may be changed. That takes an operator's decision.
    pub(super) may_join: AtomicBool,
    /// Whether clients have to wait, because the log may lack records, or have them under ids that will change.
    pub(super) is_joining: AtomicBool,
}

impl IdAlignment {
    pub(crate) fn new(is_legacy: bool) -> IdAlignment {
        IdAlignment {
            aligned: RwLock::default(),
            tried_at: Mutex::default(),
            failure: Mutex::default(),
            may_join: AtomicBool::new(false),
            is_joining: AtomicBool::new(is_legacy),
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

    /// Returns the error of the last attempt to join the log with its table. Does not block.
    pub(crate) fn failure(&self) -> Option<String> {
        locked(&self.failure).clone()
    }

    /// Fails while a join is stuck, because the stream may lack records until then. Does not block.
    pub(crate) fn ensure_no_failure(&self, stream: &str) -> Result<(), Error> {
        let Some(reason) = self.failure() else { return Ok(()) };
        Err(Error::unavailable(format!("the log of {stream} cannot be joined with its table: {reason}")))
    }
}

impl NamedStream {
    pub(crate) fn ensure_not_joining(&self) -> Result<(), Error> {
        let alignment = &self.state.alignment;
        if !alignment.is_joining.load(Ordering::Relaxed) {
            return Ok(());
        }
        alignment.ensure_no_failure(self.name())?;
        let reason =
            "after an upgrade or a restore, its record numbers must be checked against the store once";
        Err(Error::unavailable(format!("the stream {} is waiting for its store: {reason}", self.name())))
    }

    /// Aligns the log's ids with the table's if necessary. They stay aligned while the returned guard is held.
    pub(crate) fn lock_aligned(&self) -> Result<impl Sized + '_, Error> {
        loop {
            if let Some(guard) = self.state.alignment.guard_if_aligned(self.log().opened()?.generation) {
                return Ok(guard);
            }
            let mut aligned = self.state.alignment.aligned.write().unwrap_or_else(PoisonError::into_inner);
            if *aligned != Some(self.log().opened()?.generation) {
                *aligned = Some(self.align()?);
            }
        }
    }

    /// Aligns the log's record ids with the table's before a sealer step. Errors are ignored, because the sealer works
    /// without alignment and reports a table's problems more precisely. The exception is an unfinished join.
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
        let is_joining = || self.ensure_not_joining().is_err();
        let is_recent =
            locked(&state.alignment.tried_at).is_some_and(|at| now.saturating_sub(at) < RETRY_INTERVAL);
        if is_recent && (!is_joining() || state.alignment.failure().is_some()) {
            return self.ensure_not_joining();
        }
        *locked(&state.alignment.tried_at) = Some(now);
        output.mark_pending();
        match self.lock_aligned() {
            Err(error) if is_joining() => Err(error),
            _ => Ok(()),
        }
    }

    /// Makes the log continue its table, even if that has records from other logs. After a failure, the sealer retries.
    pub(crate) fn continue_table(&self) -> Result<(), Error> {
        let alignment = &self.state.alignment;
        let mut aligned = alignment.invalidate();
        alignment.may_join.store(true, Ordering::Relaxed);
        alignment.is_joining.store(true, Ordering::Relaxed);
        *aligned = Some(self.align()?);
        Ok(())
    }

    /// Returns the generation of the aligned log. The caller must hold the write lock of `IdAlignment::aligned`.
    fn align(&self) -> Result<u64, Error> {
        let alignment = &self.state.alignment;
        let aligned = self.try_align();
        // After a permanent error, such as a damaged table, waiting does not help clients. But they must not see a log that is
        // half joined.
        let is_settled = match &aligned {
            Ok(()) => true,
            Err(_) if alignment.failure().is_some() => false,
            Err(error) => self.state.is_current() && !error.clone().into_sealer_error().is_transient(),
        };
        alignment.is_joining.fetch_and(!is_settled, Ordering::Relaxed);
        aligned?;
        Ok(self.log().opened()?.generation)
    }

    fn try_align(&self) -> Result<(), Error> {
        let NamedStream { state, output, .. } = self;
        self.finish_log_replacement()?;
        let is_due = state.alignment.may_join.load(Ordering::Relaxed) || self.has_other_ids()?;
        if is_due {
            self.join_histories()?;
            output.refresh()?;
        }
        *locked(&state.alignment.failure) = None;
        state.alignment.may_join.store(false, Ordering::Relaxed);
        state.alignment.is_joining.store(false, Ordering::Relaxed);
        self.merge_deletions(&self.reader()?)?;
        self.adopt_drops_of(
            output.table_status().as_ref().and_then(|table_status| table_status.dataset.shape()),
        )?;
        self.bind_erasures()?;
        self.find_erased_rows()?;
        if !state.erasures.all()?.is_empty() {
            output.wake_keeper();
        }
        Ok(())
    }

    /// Returns whether the log continues its table under other ids, or would reuse those of deleted records. Fails if it
    /// does not continue the table at all.
    fn has_other_ids(&self) -> Result<bool, Error> {
        let NamedStream { state, output, .. } = self;
        match output.refresh() {
            Err(sealer::Error::Halted(Halt::LogDiffers { .. })) if self.rejoin_table()? => {
                output.refresh()?;
            }
            refreshed => refreshed?,
        }
        let unjoined = || Error::Invalid(format!("the log of {} does not continue its table", state.name));
        let table_status = output.table_status().ok_or_else(unjoined)?;
        let in_log = table_status.first_unsealed.ok_or_else(unjoined)?;
        let sealed = table_status.dataset.last_sealed();
        let is_shifted = sealed > 0 && in_log.get() != sealed + 1;
        Ok(is_shifted || self.first_unused_id(self.load_base()?.as_deref()) > self.reader()?.next_id())
    }

    /// Drops the requested ids that are in neither the log nor the table, because other records will get them.
    fn bind_erasures(&self) -> Result<(), Error> {
        let log = self.reader()?;
        let check = self.log().damage_check(&log);
        let sealed = self.output.table_status().ok_or(Error::Interrupted)?.dataset.last_sealed();
        self.state.erasures.update(|requests| {
            for request in requests.iter_mut().filter(|request| request.is_in_table()) {
                request.records = request.records_in(check)?.union(&request.records.within(0..sealed + 1));
                // A damaged log may show the wrong timeline, until its file is replaced by an intact copy.
                if !check.found_damage {
                    request.bind_to_log(&log);
                }
            }
            Ok(())
        })
    }
}
