//! `RetentionGuard`: keeps records in a log until a follower has downloaded their chunks. It registers as a consumer
//! of the log, so that trims stop at its position.

use std::path::Path;

use chunk_store::{Join, ManifestChain, Origin, Role, open_consumer};
use rtrans::{Consumer, Reader, TransId};

use crate::error::Error;

/// A consumer of the log that advances only past records whose chunks are local, or are not wanted.
#[derive(Debug)]
pub struct RetentionGuard {
    log: Reader,
    consumer: Consumer,
    /// Checks that this log is the one that is sealed into the store.
    origin: Origin,
    /// The last record that was released for trimming, by its id in the store.
    released: u64,
}

impl RetentionGuard {
    /// Opens the log's consumer with this name. From now on, the log keeps all records after the consumer's position.
    ///
    /// # Errors
    /// Those of [`Reader::open`] and [`Reader::consumer`].
    pub fn open(log: &Path, name: &str) -> Result<RetentionGuard, rtrans::Error> {
        RetentionGuard::with_reader(Reader::open(log)?, name)
    }

    /// Like [`RetentionGuard::open`], for a log that is already open.
    ///
    /// # Errors
    /// Those of [`Reader::consumer`].
    pub fn with_reader(log: Reader, name: &str) -> Result<RetentionGuard, rtrans::Error> {
        let consumer = open_consumer(&log, name, Role::Follower)?;
        Ok(RetentionGuard { log, consumer, origin: Origin::default(), released: 0 })
    }

    /// Returns whether [`RetentionGuard::release`] has not yet released the records up to `held`.
    pub(crate) fn is_behind(&self, held: u64) -> bool {
        held > self.released
    }

    /// Lets the log trim the records up to the one with the id `held` in the store. Blocks the thread.
    ///
    /// Every call matches the log against the store again, because a rollback may have reused ids for other records.
    pub(crate) fn release(&mut self, chain: &mut ManifestChain, held: u64) -> Result<(), Error> {
        self.log.refresh()?;
        let began = self.log.moment();
        let joined = self.origin.join(chain, &self.log).map_err(|error| match error {
            chunk_store::Error::Halted(halt) => Error::LogMismatch(halt),
            other => other.into(),
        })?;
        // If the log is behind the store, the next round retries.
        let (Join::At(next), Some(last_chunk)) = (joined, chain.head()) else { return Ok(()) };

        // Read the stored position: a rollback moves it back, and an open consumer notices only when it reads.
        let position = self.log.consumer_status(self.consumer.name())?.and_then(|status| status.position);
        let not_held = last_chunk.last_transid.saturating_sub(held);
        let upto = TransId::new(next.get().saturating_sub(not_held).saturating_sub(1));
        if let Some(upto) = upto.filter(|upto| Some(*upto) > position) {
            match self.log.expect_kept(upto, began) {
                Err(rtrans::Error::RolledBack { .. }) => return Ok(()),
                kept => kept.and_then(|()| self.consumer.reset(Some(upto)))?,
            }
        }

        self.released = held;
        Ok(())
    }
}

/// Returns the last record that the log may trim. `needed` has the first record of each missing chunk, and `sealed`
/// is the last sealed record.
pub(crate) fn held_upto(sealed: u64, needed: impl Iterator<Item = u64>) -> u64 {
    needed.map(|first| first.saturating_sub(1)).min().map_or(sealed, |before| before.min(sealed))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_needed_first_bounds_what_is_let_go() {
        assert_eq!(held_upto(30, [].into_iter()), 30);
        assert_eq!(held_upto(30, [21, 11].into_iter()), 10);
        assert_eq!(held_upto(30, [1].into_iter()), 0);
        assert_eq!(held_upto(30, [51].into_iter()), 30);
    }
}
