//! Waits for chunk downloads until they finish or are given up, a signal arrives, or a timeout expires.

use std::time::Duration;

use chunk_worker::{DownloadTracker, DownloadWaiter, WantedChunks};
use cli::process::exit::{CommandResult, Exit};
use cli::process::runtime::current_thread_runtime;
use cli::terminal::progress::DownloadProgress;

use crate::chunk_operations::operation::OperationContext;

/// Why the wait for downloads ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum DownloadEnd {
    /// All chunks are ready or given up, or no download can continue.
    Finished(chunk_worker::WaitOutcome),
    /// A signal arrived. Holds the matching exit code.
    Stopped(Exit),
    TimedOut,
}

/// Calls `start` to request the downloads, and waits for the `wanted` chunks while showing progress.
pub(crate) fn wait_for_downloads(
    work: &OperationContext,
    wanted: WantedChunks,
    timeout: Option<Duration>,
    start: impl FnOnce() -> CommandResult<()>,
) -> CommandResult<(DownloadTracker, DownloadEnd)> {
    let runtime = current_thread_runtime()?;
    let runtime_guard = runtime.enter();
    let mut stop = work.stop_signal()?;
    drop(runtime_guard);
    let mut waiter = DownloadWaiter::new(&work.manager, wanted);
    start()?;
    let mut progress = DownloadProgress::new(&work.notes);
    let end = runtime.block_on(async {
        tokio::select! {
            end = waiter.run(&mut progress) => DownloadEnd::Finished(end),
            exit = stop.received() => DownloadEnd::Stopped(exit),
            () = tokio::time::sleep(timeout.unwrap_or(Duration::MAX)) => DownloadEnd::TimedOut,
        }
    });
    progress.finish();
    Ok((waiter.tracker, end))
}
