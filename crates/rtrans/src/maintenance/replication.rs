//! The calls for programs that replicate a log. A *follower* is a replica, which only its replicator may append to. An
//! *epoch* is a fencing token here: the log rejects batches from a writer with a lower one.

use std::path::Path;

use crate::bytes::micros_of;
use crate::control::Control;
use crate::error::Error;
use crate::log::Log;
use crate::options::Options;
use crate::ownership;

/// # Replication: followers and fencing
///
/// This group and the following ones serve programs that replicate a log, or restore it from a replica. A queue or an
/// outbox needs none of them.
impl Log {
    /// Opens a follower (a replica of another log), in order to replicate more records into it.
    ///
    /// [`Log::open`] fails for a follower, so that no program appends records of its own.
    ///
    /// # Errors
    /// Same as [`Log::open`].
    pub fn open_follower(dir: impl AsRef<Path>, options: Options) -> Result<Log, Error> {
        Log::open_dir(dir.as_ref(), options, true)
    }

    /// Promotes a follower to a leader, so that programs can append to it.
    ///
    /// # Errors
    /// If the promotion cannot be written to disk; the error from [`Log::failure`].
    pub fn take_back(&self) -> Result<(), Error> {
        self.inner.commit.ensure_open()?;
        ownership::take_back(self.disk())
    }

    /// Returns a new timeline number for [`Batch::timeline`](crate::Batch::timeline).
    ///
    /// # Errors
    /// The error from [`Log::failure`].
    pub fn new_timeline(&self) -> Result<u64, Error> {
        let now = micros_of(self.inner.commit.clock.wall());
        self.inner.commit.inspect_store(|store| store.state().timelines.next(now))
    }

    /// Fences older writers: from now on, the log rejects batches with a lower epoch. The epoch is stored durably. See
    /// [`Batch::epoch`](crate::Batch::epoch).
    ///
    /// # Errors
    /// [`Error::Fenced`] if the log already has a higher epoch; [`Error::Unsupported`] in format 1.
    pub fn fence(&self, epoch: u64) -> Result<(), Error> {
        self.ensure_controls_supported()?;
        self.inner.commit.without_appends(|store| {
            let current_epoch = store.state().epoch;
            if current_epoch > epoch {
                return Err(Error::Fenced { epoch: current_epoch });
            }
            store.commit_control(Control::Epoch(epoch))
        })
    }
}
