//! `loghold top`: refreshes the status periodically, until it is stopped.

use std::io::{IsTerminal, Write, stdout};
use std::time::Duration;

use api::chunk_operations::context::Context;
use api::chunk_operations::inspect::StatusOperation;
use cli::args::OutputFormat;
use cli::args::settings::Settings;
use cli::args::stream::WatchedArguments;
use cli::process::exit::{CommandError, CommandResult, Exit};
use cli::process::runtime::current_thread_runtime;
use cli::process::stop_signal::StopSignal;
use host::Clock;
use quantity::show_bytes;
use tokio::time::timeout;

use crate::commands::status::source::StatusSource;
use crate::commands::status::text::print_status;

/// The ANSI sequence that clears the screen and moves the cursor to the top left.
const CLEAR_SCREEN: &[u8] = b"\x1b[H\x1b[2J";

/// A reading of the download counter, from which the next refresh computes the download rate.
#[derive(Clone, Copy)]
struct DownloadSample {
    at: Duration,
    fetched_bytes: u64,
}

pub(crate) fn run(interval: Duration, watched: &WatchedArguments, settings: Settings) -> CommandResult<Exit> {
    let context = Context::new(settings);
    let runtime = current_thread_runtime()?;
    let clock = Clock::system();
    let mut stop = runtime.block_on(async { StopSignal::listen() })?;
    let is_screen = context.settings.format == OutputFormat::Table && stdout().is_terminal();
    let mut previous: Option<DownloadSample> = None;
    let source = StatusSource::from_arguments(watched, &context)?;

    loop {
        let snapshot = source.fetch_status(&context, &StatusOperation::Quickly);
        let now = clock.monotonic();
        if is_screen && (snapshot.is_ok() || previous.is_some()) {
            stdout()
                .write_all(CLEAR_SCREEN)
                .and_then(|()| stdout().flush())
                .map_err(|error| CommandError::io("printing", &error))?;
        }

        match (snapshot, previous) {
            (Ok(snapshot), _) => {
                let fetched_bytes = snapshot.fetched_bytes;
                let download_rate = previous.map(|previous| {
                    format_rate(
                        fetched_bytes.saturating_sub(previous.fetched_bytes),
                        now.saturating_sub(previous.at),
                    )
                });
                print_status(context.settings.format, &snapshot, download_rate)?;
                previous = Some(DownloadSample { at: now, fetched_bytes });
            }
            // The server may be restarting, so keep polling, and show the error instead of stale numbers.
            (Err(failure), Some(_)) if matches!(source, StatusSource::Server { .. }) => {
                context.notes.note(&failure.message);
            }
            (Err(failure), _) => return Err(failure),
        }

        if let Ok(exit) = runtime.block_on(async { timeout(interval, stop.received()).await }) {
            return Ok(exit);
        }
    }
}

fn format_rate(bytes: u64, elapsed: Duration) -> String {
    let milliseconds = u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX).max(1);
    format!("{}/s", show_bytes(bytes.saturating_mul(1000) / milliseconds))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rate_is_of_a_second() {
        assert_eq!(format_rate(4 << 20, Duration::from_secs(2)), "2.00 MiB/s");
        assert_eq!(format_rate(0, Duration::ZERO), "0 B/s");
    }
}
