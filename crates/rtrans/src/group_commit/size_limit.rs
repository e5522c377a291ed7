//! The part of the group commit that enforces a log's size limit. An append that does not fit into the last data file
//! first *makes space*: it has the writer trim (delete) old files and begin a new one. If consumers still need the old
//! files, it may wait for them. Only format 2 supports a size limit.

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
        self.run_size_limit_step(|store| {
            let Store::Format2(writer) = store else { return Ok(Ok(())) };
            writer.limit_size(bytes_max, at_limit, &self.jobs).map(Ok)
        })?;
        // An append that waits may fit now.
        self.changed.notify_all();
        Ok(())
    }

    /// Tries to make space for an append. If consumers lag and the policy is to wait, waits for a trim, for a limited
    /// time. The caller then tries its admission again.
    pub(crate) fn make_space(&self, needed_space: FileSpace) -> Result<(), Error> {
        let mut first_id = 0;
        let mut may_wait = false;
        let result = self.run_size_limit_step(|store| {
            let Store::Format2(writer) = store else { return Ok(Ok(())) };
            let result = writer.make_space(needed_space, &self.jobs);
            first_id = writer.state.first;
            may_wait = writer.at_limit() == Some(AtLimit::Wait);
            result
        });

        match result {
            Err(Error::SizeLimit { .. }) if may_wait => {
                self.changed.wait(RECHECK_INTERVAL, || self.queue().first != first_id);
                Ok(())
            }
            result => result,
        }
    }

    /// Like [`GroupCommit::make_space`], but on a worker thread, which all waiting futures share.
    #[cfg(feature = "async")]
    pub(super) async fn make_space_async(self: &Arc<Self>, needed_space: FileSpace) -> Result<(), Error> {
        // This future owns the outer `Arc`, and the task has only a weak reference to it. So if the future is
        // dropped, the task does nothing, and does not keep the log alive.
        let commit = Arc::new(Arc::clone(self));
        let weak = Arc::downgrade(&commit);
        let work = move || weak.upgrade().map_or(Ok(()), |commit| commit.make_space(needed_space));
        BlockingTask::start(&self.space_worker, work).await
    }

    /// Runs `work` while appends are blocked. `work` returns `Ok(Err(_))` to fail only this call, whereas an outer I/O
    /// error shuts the log down. Each of its steps leaves a valid log, so a retryable error fails only this call too.
    fn run_size_limit_step(
        &self,
        work: impl FnOnce(&mut Store) -> Result<Result<(), Error>, Error>,
    ) -> Result<(), Error> {
        let result = self.without_appends(|store| match work(store) {
            Err(error) if error.is_retryable() => Ok(Err(error)),
            result => result,
        });
        result.map_err(Error::poison).flatten()
    }
}
