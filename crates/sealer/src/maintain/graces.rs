//! `Graces`: the epochs whose dead files wait for the end of the grace. Only running queries depend on these times.

use std::collections::VecDeque;
use std::time::Duration;

use chunk_store::{Epoch, Error, ManifestChain};
use host::Clock;

use crate::iceberg::static_files::{remove_old_iceberg, renew_iceberg};
use crate::seal::publishing::unix_ms;

#[derive(Debug, Default)]
pub(crate) struct Graces {
    /// The oldest first.
    waiting: VecDeque<Began>,
    newest: Option<Began>,
    /// Everything is removed that was dead when this epoch began.
    pub(crate) swept: u64,
}

/// When this process learned of an epoch, by the clock that never jumps, and how old the epoch was then.
#[derive(Clone, Copy, Debug)]
struct Began {
    epoch: u64,
    seen_at: Duration,
    age: Duration,
}

impl Began {
    /// Returns when the epoch is this old.
    fn reaches(self, age: Duration) -> Duration {
        self.seen_at.saturating_add(age.saturating_sub(self.age))
    }
}

impl Graces {
    /// Begins the grace of the chain's epoch, unless it has begun. Static Iceberg metadata is written again first.
    pub(crate) fn note(
        &mut self,
        chain: &mut ManifestChain,
        clock: &Clock,
        grace: Duration,
    ) -> Result<(), Error> {
        chain.finish_epoch(clock)?;
        let epoch = chain.epoch();
        if self.has_noted(epoch) {
            return Ok(());
        }
        let was_stale = renew_iceberg(chain.store(), chain.mark())?;
        let mut found = VecDeque::new();
        // A daemon may be started more often than the grace lasts, so the time before its start counts too.
        for epoch in (1..=epoch).rev().take_while(|_| self.newest.is_none() && !was_stale) {
            let read = match Epoch::read(chain.store(), epoch) {
                Ok(Some(read)) => read,
                // The dead files of a damaged epoch go with those of the next one.
                Ok(None) | Err(Error::Damaged { .. }) => break,
                Err(error) => return Err(error),
            };
            let age = Duration::from_millis(unix_ms(clock.wall()).saturating_sub(read.began_ms()));
            found.push_front(Began { epoch, seen_at: clock.monotonic(), age });
            if age >= grace {
                break;
            }
        }
        if found.is_empty() {
            found.push_back(Began { epoch, seen_at: clock.monotonic(), age: Duration::ZERO });
        }
        self.newest = found.back().copied();
        self.waiting.extend(found);
        Ok(())
    }

    /// Returns whether the grace of this epoch has begun.
    pub(crate) fn has_noted(&self, epoch: u64) -> bool {
        epoch <= self.newest.map_or(0, |newest| newest.epoch)
    }

    /// Removes the dead files whose grace is over. Returns true if there was such an epoch.
    pub(crate) fn sweep(
        &mut self,
        chain: &ManifestChain,
        now: Duration,
        grace: Duration,
    ) -> Result<bool, Error> {
        let over = self.waiting.iter().take_while(|began| began.reaches(grace) <= now).count();
        let Some(number) = self.waiting.iter().take(over).next_back().map(|began| began.epoch) else {
            return Ok(false);
        };
        // It is read again, because the store may be another one by now. If it is empty, a later epoch was swept.
        if let Some(epoch) = Epoch::read(chain.store(), number)? {
            remove_old_iceberg(chain.store(), epoch.mark())?;
            epoch.remove_dead(chain.store())?;
        } else if !Epoch::is_emptied(chain.store(), number)? {
            if over == self.waiting.len() {
                return Err(Error::damaged(
                    format!("epoch {number}"),
                    "it is missing, so its obsolete files cannot be found",
                ));
            }
            // Nothing was removed. The files go with those of the next epoch.
            self.waiting.drain(..over);
            return Ok(false);
        }
        self.waiting.drain(..over);
        self.swept = number;
        Ok(true)
    }

    /// Returns when the files go that were dead at the beginning of this epoch. `None` if none wait.
    pub(crate) fn end_of(&self, epoch: u64, grace: Duration) -> Option<Duration> {
        self.waiting.iter().find(|began| began.epoch >= epoch).map(|began| began.reaches(grace))
    }

    /// Returns when the present epoch is this old.
    pub(crate) fn reaches(&self, age: Duration) -> Duration {
        self.newest.map_or(Duration::ZERO, |newest| newest.reaches(age))
    }
}
