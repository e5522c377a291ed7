//! The keeper of an output. It runs where the sealer does, if the plan asks for upkeep.

use std::sync::Arc;
use std::time::Duration;

use host::locked;
use sealer::{Erased, Error, Keeper, Kept};

use crate::crash::unless_crashed;
use crate::output::{Event, Output, Sealing, Tables, Turn};

/// The least and the most time between a failed step and the next one.
const PAUSE: [Duration; 2] = [Duration::from_secs(2), Duration::from_mins(5)];

/// The grace period while the disk of the store is nearly full.
const SHORT_GRACE: Duration = Duration::from_secs(2);

/// Appends and two keepers share the spare disk space.
const WRITERS: u64 = 3;

/// A keeper, and the tables that it was started with.
#[derive(Debug)]
pub(super) struct Keeping {
    keeper: Keeper,
    tables: Arc<Tables>,
}

impl Output {
    /// Merges, expires and removes what is due. `None` if there is no upkeep here.
    ///
    /// # Errors
    /// Those of [`Keeper::step`]. After any error the call can be repeated.
    pub fn keep_up(&self) -> Result<Option<Kept>, Error> {
        let kept = self.change_store(Keeper::step)?;
        let source = &self.settings().source;
        if kept.as_ref().is_some_and(|kept| kept.has_swept)
            && source.store_space().is_some_and(|space| space.is_short)
        {
            source.close_files();
        }
        Ok(kept)
    }

    /// Frees the space of replaced files without a grace period. A query that reads one of them may fail.
    pub(crate) fn delete_dead_files(&self) -> Result<(), Error> {
        self.change_store(Keeper::delete_dead_files)?;
        self.settings().source.close_files();
        Ok(())
    }

    /// Lets the keeper change the store. When this returns, snapshots have the changes.
    pub(crate) fn change_store<T>(
        &self,
        work: impl FnOnce(&mut Keeper) -> Result<T, Error>,
    ) -> Result<Option<T>, Error> {
        let (settings, mut keeping) = (self.settings(), locked(&self.keeper));
        let is_here = settings.sealing != Sealing::Elsewhere && locked(&self.upkeep).is_some();
        if is_here {
            // The source may learn of other bounds by this, and the plan brings them here.
            settings.source.expect_may_seal()?;
            self.plan()?;
        }
        let Some(mut upkeep) = locked(&self.upkeep).clone().filter(|_| is_here) else {
            (*keeping, locked(&self.seen).expires_late_by) = (None, None);
            return Ok(None);
        };
        let (tables, log) = self.tables()?;
        keeping.take_if(|old| !Arc::ptr_eq(&old.tables, &tables));
        let Keeping { keeper, tables } = keeping.get_or_insert_with(|| {
            let keeper = Keeper::new((*tables.plan).clone(), upkeep.clone(), &tables.store, &self.log.clock);
            Keeping { keeper: keeper.with_scratch(&self.scratch), tables }
        });
        let space = settings.source.store_space();
        if space.is_some_and(|space| space.is_short) {
            upkeep.grace = upkeep.grace.min(SHORT_GRACE);
        }
        keeper.limit_writes(space.map_or(u64::MAX, |space| space.spare / WRITERS));
        keeper.configure(&upkeep);
        let done = work(keeper);
        locked(&self.seen).expires_late_by = keeper.expires_late_by();
        // Snapshots must not name a replaced chunk when its grace is over.
        let is_known =
            tables.live.outlook(&log).is_some_and(|known| known.dataset.version() >= keeper.version());
        let refreshed = if is_known { Ok(()) } else { tables.live.refresh(&log) };
        done.and_then(|done| refreshed.map(|()| Some(done)))
    }

    /// Erases rows. If their chunks do not fit on the disk twice, it works in steps, and deletes the replaced files after each.
    pub(crate) fn erase(&self, records: &[u64]) -> Result<Option<Erased>, Error> {
        let mut next_chunk_bytes = None;
        loop {
            let erased = self.change_store(|keeper| {
                if let Some(bytes) = next_chunk_bytes {
                    let spare = self.settings().source.store_space().map_or(0, |space| space.spare / WRITERS);
                    keeper.limit_writes(spare.max(bytes));
                }
                let erased = keeper.erase(records);
                Ok((erased, keeper.deferred_bytes()))
            })?;
            let (error, bytes) = match erased {
                Some((Err(error), Some(bytes))) => (error, bytes),
                other => return other.map(|(erased, _)| erased).transpose(),
            };
            self.delete_dead_files()?;
            if self.settings().source.store_space().is_some_and(|space| space.usable < bytes) {
                return Err(error);
            }
            next_chunk_bytes = Some(bytes);
        }
    }

    /// Returns how long the files stay that were dead when an epoch began. `None` when they are gone.
    pub(crate) fn files_stay_for(&self, epoch: u64) -> Option<Duration> {
        let grace = locked(&self.upkeep).as_ref().map_or(Duration::MAX, |upkeep| upkeep.grace);
        locked(&self.keeper).as_ref().map_or(Some(grace), |keeping| keeping.keeper.files_stay_for(epoch))
    }

    /// Takes a step of the upkeep, notes a failure, and returns when to do it again. [`Turn::Soon`] means that there
    /// is nothing to do until the keeper is woken.
    pub(crate) fn take_upkeep_turn(&self) -> Turn {
        let (kept, now) = (unless_crashed(|| self.keep_up()), self.now());
        let error = match kept {
            Ok(kept) => {
                locked(&self.seen).upkeep_failure = None;
                return kept.and_then(|kept| kept.next_in).map_or(Turn::Soon, Turn::After);
            }
            Err(error) => error,
        };
        let before = locked(&self.seen).upkeep_failure.clone();
        let since = before.as_ref().map_or(now, |(_, since)| *since);
        let is_new = before.is_none_or(|(before, _)| before.to_string() != error.to_string());
        locked(&self.seen).upkeep_failure = Some((error.clone(), since));
        if is_new {
            self.settings().source.report(Event::UpkeepFailed(&error));
        }
        Turn::After(now.saturating_sub(since).clamp(PAUSE[0], PAUSE[1]))
    }

    pub(crate) fn wake_keeper(&self) {
        self.has_upkeep.notify_one();
    }

    /// Waits until the keeper's next turn.
    pub(crate) async fn until_upkeep(&self, turn: Turn) {
        match turn {
            Turn::Now => {}
            Turn::Soon => self.has_upkeep.notified().await,
            Turn::After(pause) => drop(tokio::time::timeout(pause, self.has_upkeep.notified()).await),
        }
    }
}
