//! `RetentionGuard`: keeps records in a log until a follower (a task that mirrors the store to local disk) has
//! downloaded their chunks. It registers as a consumer of the log, so that trims stop at its position. To *release*
//! records is to move that position past them.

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
    last_released: u64,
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
        Ok(RetentionGuard { log, consumer, origin: Origin::default(), last_released: 0 })
    }

    /// Returns whether some records up to `last_releasable` are not released yet.
    pub(crate) fn is_behind(&self, last_releasable: u64) -> bool {
        last_releasable > self.last_released
    }

    /// Lets the log trim the records up to `last_releasable`, which is a record id in the store. Blocks the thread.
    ///
    /// Every call matches the log against the store again, because a rollback may have reused ids for other records.
    pub(crate) fn release(&mut self, chain: &mut ManifestChain, last_releasable: u64) -> Result<(), Error> {
        self.log.refresh()?;
        let log_moment = self.log.moment();
        let joined = self.origin.join(chain, &self.log).map_err(|error| match error {
            chunk_store::Error::Halted(halt) => Error::LogMismatch(halt),
            other => other.into(),
        })?;
        // If the log is behind the store, the next round retries.
        let (Join::At(first_unsealed), Some(last_chunk)) = (joined, chain.head()) else { return Ok(()) };

        // Read the stored position: a rollback moves it back, and an open consumer notices only when it reads.
        let position = self.log.consumer_status(self.consumer.name())?.and_then(|status| status.position);
        // A record's id in the log may differ from its id in the store, so count back from the first unsealed record.
        let records_to_keep = last_chunk.last_transid.saturating_sub(last_releasable);
        let new_position =
            TransId::new(first_unsealed.get().saturating_sub(records_to_keep).saturating_sub(1));
        if let Some(new_position) = new_position.filter(|new_position| Some(*new_position) > position) {
            // After a rollback since `log_moment`, the id may belong to another record. The next call retries.
            match self.log.expect_kept(new_position, log_moment) {
                Err(rtrans::Error::RolledBack { .. }) => return Ok(()),
                check => check.and_then(|()| self.consumer.reset(Some(new_position)))?,
            }
        }

        self.last_released = last_releasable;
        Ok(())
    }
}

/// Returns the last record that the log may trim: the one before the first missing chunk, and at most `last_sealed`.
/// `first_missing_records` has the first record of each chunk that is wanted, but not local.
pub(crate) fn held_upto(last_sealed: u64, first_missing_records: impl Iterator<Item = u64>) -> u64 {
    first_missing_records
        .map(|first| first.saturating_sub(1))
        .min()
        .map_or(last_sealed, |last_held| last_held.min(last_sealed))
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
