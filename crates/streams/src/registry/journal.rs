//! The server's interface to the journal: replication lag, fencing and handover.

use std::time::Duration;

use crate::error::Error;
use crate::journal::Journal;
use crate::registry::Streams;

impl Streams {
    pub(crate) fn journal(&self) -> Option<&Journal> {
        self.0.node.get()?.journal.as_ref()
    }

    /// Returns whether changes to named streams are acknowledged only after their commit in the bucket.
    pub fn acks_from_bucket(&self) -> bool {
        self.journal().is_some_and(Journal::acks_from_bucket)
    }

    /// Returns the replication lag: the age of the oldest change that is not in the bucket. `None` without a journal.
    pub fn replication_lag(&self) -> Option<Duration> {
        self.journal().map(Journal::lag)
    }

    /// Returns the id of this server's claim, by which other servers recognize the owner. `None` before the claim is
    /// written, and after fencing.
    pub fn owner_id(&self) -> Option<&str> {
        let ownership = &self.0.node.get()?.ownership;
        ownership.ensure_not_fenced().ok()?;
        ownership.id()
    }

    /// With `--ack bucket`, waits until the server can no longer acknowledge changes, because it is fenced or its disk
    /// has failed, and returns the reason. Otherwise never returns.
    pub async fn wait_for_fatal_error(&self) -> Error {
        match self.journal() {
            Some(journal) if journal.acks_from_bucket() => journal.wait_until_stopped().await,
            _ => std::future::pending().await,
        }
    }

    /// Replicates the last changes and writes a handover, so that a standby can take over at once. Blocks on the
    /// bucket. With `--ack disk`, the caller must acknowledge no change once this call has started.
    ///
    /// # Errors
    /// Disk and bucket errors. The directory may then have changes that the journal lacks.
    pub fn hand_over(&self) -> Result<(), Error> {
        match self.journal() {
            Some(journal) => journal.hand_over(),
            None => Ok(()),
        }
    }
}
