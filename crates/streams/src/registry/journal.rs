//! The server's interface to the journal: replication lag, fencing and handover.

use std::time::Duration;

use crate::error::Error;
use crate::registry::Streams;
use crate::site::journal::Journal;

impl Streams {
    pub(crate) fn journal(&self) -> Option<&Journal> {
        self.0.site.get()?.journal.as_ref()
    }

    /// Returns whether changes to named streams are acknowledged only after their commit in the bucket.
    pub fn holds_answers(&self) -> bool {
        self.journal().is_some_and(Journal::holds_answers)
    }

    /// Returns the replication lag: the age of the oldest change that is not in the bucket. `None` without a journal.
    pub fn journal_behind(&self) -> Option<Duration> {
        self.journal().map(Journal::behind)
    }

    /// Returns the id of this server's claim, by which other servers recognize the owner. `None` before the claim is
    /// written, and after fencing.
    pub fn owner_id(&self) -> Option<&str> {
        let ownership = &self.0.site.get()?.tenure;
        ownership.expect_not_lost().ok()?;
        ownership.id()
    }

    /// With `--ack bucket`, waits until the server can no longer acknowledge changes, because it is fenced or its disk
    /// has failed, and returns the reason. Otherwise never returns.
    pub async fn until_unable(&self) -> Error {
        match self.journal() {
            Some(journal) if journal.holds_answers() => journal.until_over().await,
            _ => std::future::pending().await,
        }
    }

    /// Replicates the last changes and writes a handover, so that a standby can take over at once. Blocks on the
    /// bucket. With `--ack disk`, the caller must acknowledge no change once this call has started.
    ///
    /// # Errors
    /// Disk and bucket errors. The directory may then have changes that the journal lacks.
    pub fn say_farewell(&self) -> Result<(), Error> {
        match self.journal() {
            Some(journal) => journal.say_farewell(),
            None => Ok(()),
        }
    }
}
