//! Two ways to tell an open log that some ids have no record. `begin_at` starts a new log at a later id, so that it can
//! continue another log. `give_up` accepts the loss of corrupt records.

use crate::control::Control;
use crate::error::Error;
use crate::ids::TransId;
use crate::log::Log;
use crate::store::Store;

/// # Replication: ids without records
impl Log {
    /// Durably sets the id of the first record of a new log. Earlier ids count as trimmed.
    ///
    /// ```
    /// use rtrans::{Log, Options, TransId, TypeNo};
    ///
    /// # let place = tempfile::tempdir()?;
    /// let log = Log::open(place.path(), Options::default())?;
    /// log.begin_at(TransId::new(101).unwrap())?;
    /// assert_eq!(log.append(TypeNo(0), b"continued")?.get(), 101);
    /// # Ok::<(), rtrans::Error>(())
    /// ```
    ///
    /// # Errors
    /// [`Error::Unsupported`] in format 1, and if anything was written to the log; the errors of [`Log::append`].
    pub fn begin_at(&self, first: TransId) -> Result<(), Error> {
        self.ensure_controls_supported()?;
        self.inner.commit.without_appends(|store| match store {
            Store::Format2(writer) => writer.begin_at(first.get()),
            Store::Format1(_) => Ok(()),
        })
    }

    /// Durably marks corrupt records as lost, as a [repair](crate::repair) does, while the log stays open. The records
    /// are then listed in the [gaps](crate::Reader::gaps).
    ///
    /// # Errors
    /// [`Error::Unsupported`] in format 1, and if record `first` or `last` is readable; the errors of [`Log::append`].
    pub fn give_up(&self, first: TransId, last: TransId) -> Result<(), Error> {
        self.ensure_controls_supported()?;
        if ![first, last].into_iter().all(|id| matches!(self.read(id), Err(Error::Corrupt(_)))) {
            return Err(Error::Unsupported {
                what: "cannot discard records that are not corrupt",
                instead: "check the log again",
            });
        }
        self.inner
            .commit
            .with_store(|store| store.commit_control(Control::Lost { first: first.get(), last: last.get() }))
    }
}
