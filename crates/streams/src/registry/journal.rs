//! What a daemon asks of the journal of its streams.

use std::time::Duration;

use crate::error::Error;
use crate::registry::Streams;
use crate::site::journal::Journal;

impl Streams {
    fn journal(&self) -> Option<&Journal> {
        self.0.site.get()?.journal.as_ref()
    }

    /// Returns whether the answer to a change of a named stream waits for the bucket.
    pub fn holds_answers(&self) -> bool {
        self.journal().is_some_and(Journal::holds_answers)
    }

    /// Returns how long the oldest change has waited that is not in the bucket. `None` without a journal.
    pub fn journal_behind(&self) -> Option<Duration> {
        self.journal().map(Journal::behind)
    }

    /// Returns what other daemons know this one by, while it has its namespace.
    pub fn owner_id(&self) -> Option<&str> {
        let tenure = &self.0.site.get()?.tenure;
        tenure.id().filter(|_| tenure.expect_not_lost().is_ok())
    }

    /// Returns why a daemon that holds its answers can give none any more: it was overtaken, or its disk has failed. For any
    /// other daemon it never returns.
    pub async fn until_unable(&self) -> Error {
        match self.journal().filter(|journal| journal.holds_answers()) {
            Some(journal) => journal.until_over().await,
            None => std::future::pending().await,
        }
    }

    /// Copies the last changes to the journal, and says there that another daemon may go on at once. It waits for the bucket.
    /// Unless answers are held, no change may be acknowledged after this has begun.
    ///
    /// # Errors
    /// Those of the disk and the bucket. The directory may then have changes that the journal lacks.
    pub fn say_farewell(&self) -> Result<(), Error> {
        self.journal().map_or(Ok(()), Journal::say_farewell)
    }
}
