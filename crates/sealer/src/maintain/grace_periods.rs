//! `GracePeriods`: garbage collection. The files that are obsolete at the start of an epoch are deleted after a grace
//! period. The delay only protects running queries: the table's consistency does not depend on it.
//!
//! A file is *obsolete* when its chunk was replaced or has expired. A *sweep* deletes such files. It finds them
//! through the *epoch's object* in the store, which lists the chunks that were still needed when the epoch began.

use std::collections::VecDeque;
use std::time::Duration;

use chunk_store::{Epoch, Error, ManifestChain};
use host::{Clock, unix_ms};

use crate::iceberg::published::Publisher;

#[derive(Debug, Default)]
pub(crate) struct GracePeriods {
    /// The epochs whose obsolete files are not deleted yet, oldest first.
    waiting: VecDeque<EpochStart>,
    /// The newest epoch whose grace period has started.
    newest: Option<EpochStart>,
    /// Every file that was obsolete at the start of this epoch is deleted.
    pub(crate) swept_epoch: u64,
    /// The Iceberg tables in the store, whose snapshots expire with the files.
    pub(crate) publisher: Publisher,
}

/// When this process first saw an epoch, on the monotonic clock, and how old the epoch was then.
#[derive(Clone, Copy, Debug)]
struct EpochStart {
    epoch: u64,
    seen_at: Duration,
    age_when_seen: Duration,
}

impl EpochStart {
    /// Returns when the epoch reaches this age, on the monotonic clock.
    fn reaches(self, age: Duration) -> Duration {
        self.seen_at.saturating_add(age.saturating_sub(self.age_when_seen))
    }
}

impl GracePeriods {
    /// Starts the grace period of the chain's epoch, unless it has started. Any Iceberg metadata in the store is
    /// rewritten first, because it may refer to the obsolete files.
    pub(crate) fn start_current(
        &mut self,
        chain: &mut ManifestChain,
        clock: &Clock,
        grace: Duration,
    ) -> Result<(), Error> {
        chain.finish_epoch(clock)?;
        let epoch = chain.epoch();
        if self.has_started(epoch) {
            return Ok(());
        }

        // The publisher retries after a failure, which must not keep erased rows in their files.
        let has_rewritten_metadata = self.publisher.publish(chain, clock).unwrap_or(false);
        let mut epoch_starts = VecDeque::new();
        // A server may restart more often than the grace period lasts, so the first call reads how old the recent
        // epochs already are. But if the Iceberg metadata was outdated until now, the grace period starts anew.
        if self.newest.is_none() && !has_rewritten_metadata {
            for epoch in (1..=epoch).rev() {
                let stored_epoch = match Epoch::read(chain.store(), epoch) {
                    Ok(Some(stored_epoch)) => stored_epoch,
                    // The obsolete files of a damaged epoch are deleted with those of the next epoch.
                    Ok(None) | Err(Error::Damaged { .. }) => break,
                    Err(error) => return Err(error),
                };
                let age =
                    Duration::from_millis(unix_ms(clock.wall()).saturating_sub(stored_epoch.began_ms()));
                epoch_starts.push_front(EpochStart { epoch, seen_at: clock.monotonic(), age_when_seen: age });
                if age >= grace {
                    break;
                }
            }
        }

        if epoch_starts.is_empty() {
            epoch_starts.push_back(EpochStart {
                epoch,
                seen_at: clock.monotonic(),
                age_when_seen: Duration::ZERO,
            });
        }
        self.newest = epoch_starts.back().copied();
        self.waiting.extend(epoch_starts);
        chain.release_epoch_memory();
        Ok(())
    }

    /// Returns whether the grace period of this epoch has started.
    pub(crate) fn has_started(&self, epoch: u64) -> bool {
        epoch <= self.newest.map_or(0, |newest| newest.epoch)
    }

    /// Deletes the obsolete files of the epochs whose grace period has ended. Returns true if it has swept an epoch.
    pub(crate) fn sweep(
        &mut self,
        chain: &ManifestChain,
        clock: &Clock,
        grace: Duration,
    ) -> Result<bool, Error> {
        let now = clock.monotonic();
        let ended_count = self.waiting.iter().take_while(|start| start.reaches(grace) <= now).count();
        // Sweeping the newest of these epochs covers the earlier ones too.
        let Some(number) = self.waiting.iter().take(ended_count).next_back().map(|start| start.epoch) else {
            return Ok(false);
        };

        // Read the epoch's object again, because the store may have been replaced. If the object is empty, the sweep of
        // a later epoch has already deleted the files.
        if let Some(epoch) = Epoch::read(chain.store(), number)? {
            let expired = self.publisher.expire(chain, epoch.mark(), clock);
            epoch.remove_dead(chain.store())?;
            drop(epoch);
            chain.release_epoch_memory();
            // The sweep is repeated, and an erasure stays pending, until the metadata has lost its values too.
            expired?;
        } else if !Epoch::is_emptied(chain.store(), number)? {
            if ended_count == self.waiting.len() {
                return Err(Error::damaged(
                    format!("epoch {number}"),
                    "it is missing, so its obsolete files cannot be found",
                ));
            }
            // The epoch's object is missing, so nothing was deleted. The sweep of the next epoch deletes the files.
            self.waiting.drain(..ended_count);
            return Ok(false);
        }

        self.waiting.drain(..ended_count);
        self.swept_epoch = number;
        Ok(true)
    }

    /// Returns when the files that were obsolete at the start of `epoch` are due for deletion. `None` if none are
    /// waiting.
    pub(crate) fn deadline_of(&self, epoch: u64, grace: Duration) -> Option<Duration> {
        self.waiting.iter().find(|start| start.epoch >= epoch).map(|start| start.reaches(grace))
    }

    /// Returns when the current epoch reaches this age, on the monotonic clock.
    pub(crate) fn reaches(&self, age: Duration) -> Duration {
        self.newest.map_or(Duration::ZERO, |newest| newest.reaches(age))
    }
}
