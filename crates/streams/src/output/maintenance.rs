//! Table maintenance for an output: compaction, retention, erasure and the deletion of dead files.
//!
//! The work is done by the keeper (the compactor of the `sealer` crate). It runs in the process that seals the dataset,
//! if the plan enables maintenance.

use std::sync::Arc;
use std::time::Duration;

use host::locked;
use sealer::{Erased, Error, Keeper, Kept};

use crate::output::{NextStep, Output, OutputEvent, SealingMode, StoreSpace, Tables};
use crate::panic_guard::catch_panic;
use crate::workers::Workers;

/// The limits of the backoff after a failed maintenance step. The backoff equals the time since the first failure.
const BACKOFF_MIN: Duration = Duration::from_secs(2);
const BACKOFF_MAX: Duration = Duration::from_mins(5);

/// The grace period for dead files (those that a table no longer references) while the store's disk is nearly full.
const LOW_DISK_GRACE: Duration = Duration::from_secs(2);

/// Returns a keeper's share of the store's spare disk space. Appends need a share too.
fn share_of(space: StoreSpace) -> u64 {
    space.spare / (Workers::of_machine().keepers as u64 + 1)
}

/// A keeper (the compactor), and the tables that it was started with.
#[derive(Debug)]
pub(super) struct RunningKeeper {
    keeper: Keeper,
    tables: Arc<Tables>,
    /// The revision of the plan's source that the keeper last worked with. `None` if that work failed, or had a
    /// shortened grace period because the disk was nearly full.
    revision: Option<u64>,
}

impl Output {
    /// Runs one maintenance step: compaction, retention and the deletion of dead files, as far as they are due. Returns
    /// `None` if this process does not maintain the store.
    ///
    /// # Errors
    /// Those of [`Keeper::step`]. The call can be retried after any error.
    pub fn maintain(&self) -> Result<Option<Kept>, Error> {
        if let Some(kept) = self.skip_maintenance() {
            return Ok(Some(kept));
        }
        let kept = self.with_keeper(Keeper::step)?;
        let source = &self.settings().source;
        if kept.as_ref().is_some_and(|kept| kept.has_swept)
            && source.store_space().is_some_and(|space| space.is_low)
        {
            source.close_files();
        }
        Ok(kept)
    }

    /// Returns the result of an idle step if the keeper knows that nothing is due, and nothing has changed around it.
    /// That needs no fencing check, because nothing is written.
    fn skip_maintenance(&self) -> Option<Kept> {
        let source = self.source();
        let mut running = locked(&self.keeper);
        let running = running.as_mut().filter(|running| running.tables.shared.is_some())?;
        // A new revision needs a full step, whose `ensure_writable` also writes a stream's new settings to the store.
        let is_unchanged = running.revision == Some(source.revision())
            && self.tables().is_ok_and(|(tables, _)| Arc::ptr_eq(&running.tables, &tables))
            && !source.store_space().is_some_and(|space| space.is_low);
        if is_unchanged { running.keeper.skip_step() } else { None }
    }

    /// Deletes the files that the tables no longer reference, without waiting for their grace period. A running query
    /// that reads one of them may fail.
    pub(crate) fn delete_dead_files(&self) -> Result<(), Error> {
        self.with_keeper(Keeper::delete_dead_files)?;
        self.settings().source.close_files();
        Ok(())
    }

    /// Runs `work` with the keeper (the compactor), and then refreshes the tables so that snapshots see the changes.
    /// Returns `None` if this process does not maintain the store.
    pub(crate) fn with_keeper<T>(
        &self,
        work: impl FnOnce(&mut Keeper) -> Result<T, Error>,
    ) -> Result<Option<T>, Error> {
        let settings = self.settings();
        let mut running = locked(&self.keeper);
        if let Some(running) = running.as_mut() {
            running.revision = None;
        }

        let source_revision = settings.source.revision();
        let is_enabled = settings.sealing != SealingMode::External && locked(&self.maintenance).is_some();
        let maintenance = if is_enabled {
            // `ensure_writable` may change the table retention limits that `settings.source` puts into the sealing
            // plan, so reload the plan afterwards.
            settings.source.ensure_writable()?;
            self.plan()?;
            locked(&self.maintenance).clone()
        } else {
            None
        };
        let Some(mut maintenance) = maintenance else {
            *running = None;
            locked(&self.status).expires_late_by = None;
            return Ok(None);
        };

        let (tables, log) = self.tables()?;
        running.take_if(|old| !Arc::ptr_eq(&old.tables, &tables));
        let RunningKeeper { keeper, tables, revision } = running.get_or_insert_with(|| {
            let mut keeper =
                Keeper::new((*tables.plan).clone(), maintenance.clone(), &tables.store, &self.log.clock);
            if let Some(shared) = &tables.shared {
                keeper = keeper.sharing(shared);
            }
            RunningKeeper { keeper: keeper.with_scratch(&self.scratch), tables, revision: None }
        });

        let space = settings.source.store_space();
        let is_low = space.is_some_and(|space| space.is_low);
        if is_low {
            maintenance.grace = maintenance.grace.min(LOW_DISK_GRACE);
        }
        keeper.limit_writes(space.map_or(u64::MAX, share_of));
        keeper.configure(&maintenance);

        let result = work(keeper);
        locked(&self.status).expires_late_by = keeper.expires_late_by();
        // Refresh the cached list of chunks if compaction has moved past it: snapshots must stop referencing a replaced
        // chunk before its grace period ends and it is deleted.
        let is_up_to_date = tables
            .live
            .table_status(&log)
            .is_some_and(|table_status| table_status.dataset.version() >= keeper.version());
        let refreshed = if is_up_to_date { Ok(()) } else { tables.live.refresh(&log) };

        // If both `work` and the refresh of the tables failed, return the error of `work`.
        let value = result?;
        refreshed?;
        *revision = (!is_low).then_some(source_revision);
        Ok(Some(value))
    }

    /// Erases the rows of `records`. If the disk has no space for a second copy of the affected chunks, works in
    /// several passes, and deletes the replaced files after each.
    pub(crate) fn erase(&self, records: &[u64]) -> Result<Option<Erased>, Error> {
        let mut next_chunk_bytes = None;
        loop {
            let erased = self.with_keeper(|keeper| {
                if let Some(bytes) = next_chunk_bytes {
                    let spare = self.settings().source.store_space().map_or(0, share_of);
                    keeper.limit_writes(spare.max(bytes));
                }
                let erased = keeper.erase(records);
                Ok((erased, keeper.deferred_bytes()))
            })?;
            let (error, bytes) = match erased {
                None => return Ok(None),
                Some((Ok(erased), _)) => return Ok(Some(erased)),
                Some((Err(error), None)) => return Err(error),
                Some((Err(error), Some(deferred_bytes))) => (error, deferred_bytes),
            };
            self.delete_dead_files()?;
            if self.settings().source.store_space().is_some_and(|space| space.usable < bytes) {
                return Err(error);
            }
            next_chunk_bytes = Some(bytes);
        }
    }

    /// Returns the time until the keeper (the compactor) may delete the files that were already unreferenced when the
    /// manifest epoch `epoch` began. Returns `None` once they are deleted.
    pub(crate) fn remaining_grace(&self, epoch: u64) -> Option<Duration> {
        let grace = locked(&self.maintenance).as_ref().map_or(Duration::MAX, |maintenance| maintenance.grace);
        locked(&self.keeper).as_ref().map_or(Some(grace), |running| running.keeper.files_stay_for(epoch))
    }

    /// Returns the grace period, or zero if this process does not maintain the store. Does not block.
    pub(crate) fn grace(&self) -> Duration {
        locked(&self.maintenance).as_ref().map_or(Duration::ZERO, |maintenance| maintenance.grace)
    }

    /// Returns the leader epoch that began when the log could last lose records. Does not block.
    pub(crate) fn first_epoch(&self) -> i32 {
        self.log.first_epoch()
    }

    /// Brings the Iceberg tables in the store up to date, if it has any.
    pub(crate) fn publish_iceberg(&self) -> Result<(), Error> {
        self.with_keeper(Keeper::publish_iceberg).map(drop)
    }

    /// Returns whether the store may have changed since the keeper last looked after its Iceberg tables. May wait for a
    /// running maintenance step.
    pub(crate) fn may_have_unpublished_changes(&self) -> bool {
        let mut running = locked(&self.keeper);
        running.as_mut().is_some_and(|running| running.keeper.has_unpublished_changes())
    }

    /// Runs one maintenance step, records a failure, and returns when to run the next step. [`NextStep::WhenWoken`] means that
    /// nothing is due until the keeper is woken.
    pub(crate) fn run_maintenance_step(&self) -> NextStep {
        let result = catch_panic(|| self.maintain());
        let now = self.now();
        let error = match result {
            Ok(kept) => {
                locked(&self.status).maintenance_failure = None;
                return kept.and_then(|kept| kept.next_in).map_or(NextStep::WhenWoken, NextStep::After);
            }
            Err(error) => error,
        };
        let previous = locked(&self.status).maintenance_failure.clone();
        let since = previous.as_ref().map_or(now, |(_, since)| *since);
        let is_new = previous.is_none_or(|(previous, _)| previous.to_string() != error.to_string());
        locked(&self.status).maintenance_failure = Some((error.clone(), since));
        if is_new {
            self.settings().source.report(OutputEvent::MaintenanceFailed(&error));
        }
        NextStep::After(now.saturating_sub(since).clamp(BACKOFF_MIN, BACKOFF_MAX))
    }

    pub(crate) fn wake_keeper(&self) {
        self.maintenance_due.notify_one();
    }

    /// Waits until the next maintenance step is due, or the keeper is woken.
    pub(crate) async fn wait_for_maintenance(&self, next_step: NextStep) {
        match next_step {
            NextStep::Now => {}
            NextStep::WhenWoken => self.maintenance_due.notified().await,
            NextStep::After(delay) => {
                drop(tokio::time::timeout(delay, self.maintenance_due.notified()).await);
            }
        }
    }
}
