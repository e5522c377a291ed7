//! `loghold top`: shows the status again and again, until it is stopped.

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

/// Clears the screen, and moves the cursor to its beginning.
const CLEAR: &[u8] = b"\x1b[H\x1b[2J";

pub(crate) fn run(interval: Duration, watched: &WatchedArguments, settings: Settings) -> Outcome<Exit> {
    let context = Context::new(settings);
    let (runtime, clock) = (runtime()?, Clock::system());
    let mut stop = runtime.block_on(async { StopSignal::listen() })?;
    let is_screen = context.settings.format == OutputFormat::Table && stdout().is_terminal();
    let mut before: Option<(Duration, u64)> = None;
    let asked = Asked::of(watched, &context)?;
    loop {
        let (seen, now) = (asked.look(&context, &Looking::Quickly), clock.monotonic());
        if is_screen && (seen.is_ok() || before.is_some()) {
            stdout()
                .write_all(CLEAR)
                .and_then(|()| stdout().flush())
                .map_err(|error| Failure::io("printing", &error))?;
        }
        match (seen, before) {
            (Ok(seen), _) => {
                let fetched = seen.fetched_bytes;
                let coming =
                    before.map(|(then, had)| rate(fetched.saturating_sub(had), now.saturating_sub(then)));
                print_status(context.settings.format, &seen, coming)?;
                before = Some((now, fetched));
            }
            // The daemon may be restarting, and its old figures must not stay on the screen.
            (Err(failure), Some(_)) if matches!(asked, Asked::Daemon { .. }) => {
                context.notes.say(&failure.message);
            }
            (Err(failure), _) => return Err(failure),
        }
        if let Ok(exit) = runtime.block_on(async { timeout(interval, stop.received()).await }) {
            return Ok(exit);
        }
    }
}

fn rate(bytes: u64, time: Duration) -> String {
    let milliseconds = u64::try_from(time.as_millis()).unwrap_or(u64::MAX).max(1);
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
