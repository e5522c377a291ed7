//! The methods of the data manager's handle that close it, and the checks with which other methods reject calls
//! afterwards. Dropping the last clone of the handle closes it too.

use crate::catalogue::closed;
use crate::data_dir::Access;
use crate::data_manager::{DataManagerImpl, Inner};
use crate::error::{Error, ErrorKind, Result};

impl DataManagerImpl {
    /// Closes the data manager for all its clones. Stops downloads so that the next startup can resume them, finishes
    /// chunks that are being published, and releases the data directories, which can then be reopened.
    ///
    /// Blocks until this is done, for ten seconds at most. If a disk takes longer, the work ends in the background, and
    /// the directories stay locked until then. In async code use [`DataManagerImpl::close_in_task`]. A data manager on
    /// a single-threaded [`Parts::runtime`](super::Parts::runtime) requires that method, because its work cannot finish
    /// while the thread is blocked. On such a runtime, this call does not wait.
    ///
    /// As soon as closing starts, calls that wait, change something or pin a chunk return `Closed`, `None` or `false`,
    /// and watchers end after their unread events. Lists and reports, such as [`DataManagerImpl::statuses`], show the
    /// final state.
    ///
    /// The pins of chunks that were not deleted stay valid. The pins of deleted chunks do not: the next data manager
    /// that opens the directory, in this process or another, does not know them, and removes the files.
    pub fn close(&self) {
        self.inner.reject_calls();
        self.inner.tasks.close();
    }

    /// Like [`DataManagerImpl::close`], but async. Works with the data manager's own threads and with any
    /// [`Parts::runtime`](super::Parts::runtime). If the future is dropped after its first poll, the data manager
    /// closes in the background.
    ///
    /// After a failed fsync, a data directory rejects all writes. To recover, close and reopen the data manager:
    ///
    /// ```no_run
    /// use data_manager::event::Event;
    /// use data_manager::{Hold, Options};
    ///
    /// # async fn run(hold: Hold, options: Options) -> Result<(), Box<dyn std::error::Error>> {
    /// let mut watch = hold.watch();
    /// while let Some(event) = watch.next().await {
    ///     if let Event::Paused { until_restart: true, .. } = event {
    ///         hold.close_in_task().await;
    ///     }
    /// }
    /// let hold = tokio::task::spawn_blocking(|| Hold::open(options)).await??;
    /// // The new data manager must be told again which chunks are wanted.
    /// # Ok(())
    /// # }
    /// ```
    pub async fn close_in_task(&self) {
        self.inner.reject_calls();
        self.inner.tasks.close_in_task().await;
    }

    /// Returns whether this data manager, or a clone of it, was closed.
    pub fn is_closed(&self) -> bool {
        self.inner.catalogue.is_closed()
    }

    pub(super) fn ensure_writable(&self) -> Result<()> {
        self.ensure_open()?;
        if self.inner.access == Access::ReadOnly {
            let message = "the data manager was opened read-only";
            return Err(Error::new(ErrorKind::Closed, message));
        }
        Ok(())
    }

    pub(super) fn ensure_open(&self) -> Result<()> {
        if self.is_closed() { Err(closed()) } else { Ok(()) }
    }
}

impl Inner {
    /// Rejects further calls, and ends all waits. This precedes stopping the task loop, so that the task loop still
    /// records every change that a call has acknowledged.
    fn reject_calls(&self) {
        self.catalogue.close();
        self.verifications.end_all();
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        // The background tasks are stopped next, when the field `tasks` is dropped.
        self.reject_calls();
    }
}
