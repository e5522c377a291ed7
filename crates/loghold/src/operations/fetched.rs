//! Waits for chunk downloads until they finish or are given up, a signal arrives, or a timeout expires.

use std::time::Duration;

use service::{Settling, Waiting, Wanted};

use crate::operations::operation::Work;
use crate::process::exit::{Exit, Outcome};
use crate::process::runtime::runtime;
use crate::terminal::progress::Progress;

/// Why the wait for downloads ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum End {
    /// All chunks are ready or given up, or no download can continue.
    Over(service::End),
    /// A signal arrived. Holds the matching exit code.
    Stopped(Exit),
    TimedOut,
}

/// Calls `start` to request the downloads, and waits for the `wanted` chunks while showing progress.
pub(crate) fn fetch(
    work: &Work,
    wanted: Wanted,
    timeout: Option<Duration>,
    start: impl FnOnce() -> Outcome<()>,
) -> Outcome<(Settling, End)> {
    let runtime = runtime()?;
    let runtime_guard = runtime.enter();
    let mut stop = work.stop_signal()?;
    drop(runtime_guard);
    let mut waiting = Waiting::new(&work.hold, wanted);
    start()?;
    let mut progress = Progress::new(&work.notes);
    let end = runtime.block_on(async {
        tokio::select! {
            end = waiting.run(&mut progress) => End::Over(end),
            exit = stop.received() => End::Stopped(exit),
            () = tokio::time::sleep(timeout.unwrap_or(Duration::MAX)) => End::TimedOut,
        }
    });
    progress.finish();
    Ok((waiting.settling, end))
}
