//! Admission under a size limit: an append that does not fit into the last data file makes space first, and may wait
//! for consumers meanwhile.

#[cfg(feature = "async")]
use std::sync::Arc;
use std::time::Duration;

use super::GroupCommit;
#[cfg(feature = "async")]
use crate::blocking_task::BlockingTask;
use crate::error::Error;
use crate::size_limit::{AtLimit, FileSpace};
use crate::store::Store;

/// How often a waiting append reads the positions again. A consumer in another process sends no notification.
const RECHECK_INTERVAL: Duration = Duration::from_millis(100);

impl GroupCommit {
    /// Sets the size limit. The next commit or append trims the log.
    pub(crate) fn limit_size(&self, bytes_max: u64, at_limit: AtLimit) -> Result<(), Error> {
        self.change_limited(|store| {
            let Store::Format2(writer) = store else { return Ok(Ok(())) };
            writer.limit_size(bytes_max, at_limit, &self.jobs).map(Ok)
        })?;
        // An append that waits may fit now.
        self.changed.notify_all();
        Ok(())
    }

    /// Tries to make space for an append. If consumers lag and the policy is to wait, waits for a trim, for a limited
    /// time. The caller then tries its admission again.
    pub(crate) fn make_space(&self, wanted: FileSpace) -> Result<(), Error> {
        let mut first = 0;
        let mut may_wait = false;
        let made = self.change_limited(|store| {
            let Store::Format2(writer) = store else { return Ok(Ok(())) };
            let made = writer.make_space(wanted, &self.jobs);
            first = writer.state.first;
            may_wait = writer.at_limit() == Some(AtLimit::Wait);
            made
        });

        match made {
            Err(Error::SizeLimit { .. }) if may_wait => {
                self.changed.wait(RECHECK_INTERVAL, || self.queue().first != first);
                Ok(())
            }
            made => made,
        }
    }

    /// Like [`GroupCommit::make_space`], but on a worker thread, which all waiting futures share.
    #[cfg(feature = "async")]
    pub(super) async fn make_space_async(self: &Arc<Self>, wanted: FileSpace) -> Result<(), Error> {
        // The task holds the log only through this future, so the task of a dropped future does nothing.
        let commit = Arc::new(Arc::clone(self));
        let weak = Arc::downgrade(&commit);
        let work = move || weak.upgrade().map_or(Ok(()), |commit| commit.make_space(wanted));
        BlockingTask::start(&self.space_worker, work).await
    }

    /// Runs `work` without appends. Each of its steps leaves a valid log, so a retryable error is not fatal.
    fn change_limited(
        &self,
        work: impl FnOnce(&mut Store) -> Result<Result<(), Error>, Error>,
    ) -> Result<(), Error> {
        let done = self.without_appends(|store| match work(store) {
            Err(error) if error.is_retryable() => Ok(Err(error)),
            done => done,
        });
        done.map_err(Error::poison).flatten()
    }
}
