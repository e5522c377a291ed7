//! Fetches chunks, and waits until they are ready or given up, a signal arrives, or the time is over.

use std::time::Duration;

use service::{Settling, Waiting, Wanted};

use crate::operations::operation::Work;
use crate::process::exit::{Exit, Outcome};
use crate::process::runtime::runtime;
use crate::terminal::progress::Progress;

/// Why the waiting ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum End {
    /// All chunks are ready or given up, or no download can continue.
    Over(service::End),
    /// A signal arrived, which has this exit code.
    Stopped(Exit),
    TimedOut,
}

/// Calls `start`, which asks the hold for the chunks, and waits for them.
pub(crate) fn fetch(
    work: &Work,
    wanted: Wanted,
    timeout: Option<Duration>,
    start: impl FnOnce() -> Outcome<()>,
) -> Outcome<(Settling, End)> {
    let runtime = runtime()?;
    let within = runtime.enter();
    let mut stop = work.stop_signal()?;
    drop(within);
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
