//! `loghold top`: refreshes the status periodically, until it is stopped.

use std::io::{IsTerminal, Write, stdout};
use std::time::Duration;

use host::Clock;
use quantity::show_bytes;
use tokio::time::timeout;

use crate::args::OutputFormat;
use crate::args::settings::Settings;
use crate::args::stream::WatchedArguments;
use crate::commands::status::seen::Asked;
use crate::commands::status::text::print_status;
use crate::operations::context::Context;
use crate::operations::looking::Looking;
use crate::process::exit::{Exit, Failure, Outcome};
use crate::process::runtime::runtime;
use crate::process::stop_signal::StopSignal;

/// The ANSI sequence that clears the screen and moves the cursor to the top left.
const CLEAR: &[u8] = b"\x1b[H\x1b[2J";

/// A reading of the download counter, from which the next refresh computes the download rate.
#[derive(Clone, Copy)]
struct DownloadSample {
    at: Duration,
    fetched_bytes: u64,
}

pub(crate) fn run(interval: Duration, watched: &WatchedArguments, settings: Settings) -> Outcome<Exit> {
    let context = Context::new(settings);
    let runtime = runtime()?;
    let clock = Clock::system();
    let mut stop = runtime.block_on(async { StopSignal::listen() })?;
    let is_screen = context.settings.format == OutputFormat::Table && stdout().is_terminal();
    let mut previous: Option<DownloadSample> = None;
    let source = Asked::of(watched, &context)?;
    loop {
        let snapshot = source.look(&context, &Looking::Quickly);
        let now = clock.monotonic();
        if is_screen && (snapshot.is_ok() || previous.is_some()) {
            stdout()
                .write_all(CLEAR)
                .and_then(|()| stdout().flush())
                .map_err(|error| Failure::io("printing", &error))?;
        }
        match (snapshot, previous) {
            (Ok(snapshot), _) => {
                let fetched_bytes = snapshot.fetched_bytes;
                let download_rate = previous.map(|previous| {
                    rate(
                        fetched_bytes.saturating_sub(previous.fetched_bytes),
                        now.saturating_sub(previous.at),
                    )
                });
                print_status(context.settings.format, &snapshot, download_rate)?;
                previous = Some(DownloadSample { at: now, fetched_bytes });
            }
            // The server may be restarting, so keep polling, and show the error instead of stale numbers.
            (Err(failure), Some(_)) if matches!(source, Asked::Daemon { .. }) => {
                context.notes.say(&failure.message);
            }
            (Err(failure), _) => return Err(failure),
        }
        if let Ok(exit) = runtime.block_on(async { timeout(interval, stop.received()).await }) {
            return Ok(exit);
        }
    }
}

fn rate(bytes: u64, elapsed: Duration) -> String {
    let milliseconds = u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX).max(1);
    format!("{}/s", show_bytes(bytes.saturating_mul(1000) / milliseconds))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rate_is_of_a_second() {
        assert_eq!(rate(4 << 20, Duration::from_secs(2)), "2.00 MiB/s");
        assert_eq!(rate(0, Duration::ZERO), "0 B/s");
    }
}
