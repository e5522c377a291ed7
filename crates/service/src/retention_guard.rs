//! `RetentionGuard`: makes a log keep records until a hold has fetched their chunks. It does so as a consumer of the
//! log.

use std::path::Path;

use chunk_store::{Join, ManifestChain, Origin, Role, open_consumer};
use rtrans::{Consumer, Reader, TransId};

use crate::error::Error;

/// A consumer of the log. All wanted records up to its position are here in chunks.
#[derive(Debug)]
pub struct RetentionGuard {
    log: Reader,
    consumer: Consumer,
    /// Says whether this log is the one that is sealed into the store.
    origin: Origin,
    /// The number in the store of the last record that the log was allowed to remove.
    released: u64,
}

impl RetentionGuard {
    /// Becomes the log's consumer with this name. From now on, the log keeps all records after its position.
    ///
    /// # Errors
    /// Those of [`Reader::open`] and [`Reader::consumer`].
    pub fn open(log: &Path, name: &str) -> Result<RetentionGuard, rtrans::Error> {
        RetentionGuard::with_reader(Reader::open(log)?, name)
    }

    /// Like [`RetentionGuard::open`], for a log that is open already.
    ///
    /// # Errors
    /// Those of [`Reader::consumer`].
    pub fn with_reader(log: Reader, name: &str) -> Result<RetentionGuard, rtrans::Error> {
        let consumer = open_consumer(&log, name, Role::Follower)?;
        Ok(RetentionGuard { log, consumer, origin: Origin::default(), released: 0 })
    }

    /// Returns true if [`RetentionGuard::release`] has something to do.
    pub(crate) fn is_behind(&self, held: u64) -> bool {
        held > self.released
    }

    /// Lets the log remove the records up to the one with the number `held` in the store. Each time the log is
    /// compared with the store, because a rollback may have given its ids to other records. Waits for the store.
    pub(crate) fn release(&mut self, chain: &mut ManifestChain, held: u64) -> Result<(), Error> {
        self.log.refresh()?;
        let began = self.log.moment();
        let joined = self.origin.join(chain, &self.log).map_err(|error| match error {
            chunk_store::Error::Halted(halt) => Error::LogMismatch(halt),
            other => other.into(),
        })?;
        // A log that is behind the store is asked again in the next round.
        let (Join::At(next), Some(last_chunk)) = (joined, chain.head()) else { return Ok(()) };
        // A rollback sets the position back, which an open consumer only learns when it reads.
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

/// Returns the last record before the first one that is still needed.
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
