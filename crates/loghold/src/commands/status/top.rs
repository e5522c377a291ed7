//! `loghold top`: shows the state of the hold again and again, until it is stopped.

use std::io::{IsTerminal, Write, stdout};
use std::time::Duration;

use host::Clock;
use quantity::show_bytes;
use tokio::time::timeout;

use crate::args::OutputFormat;
use crate::commands::status::{Looked, Looking, lines};
use crate::context::Context;
use crate::exit::{Exit, Failure, Outcome};
use crate::output::print_object;
use crate::runtime::runtime;
use crate::settings::Settings;
use crate::stop_signal::StopSignal;

/// Clears the screen, and moves the cursor to its beginning.
const CLEAR: &[u8] = b"\x1b[H\x1b[2J";

pub(crate) fn run(interval: Duration, settings: Settings) -> Outcome<Exit> {
    let context = Context::new(settings);
    let (runtime, clock) = (runtime()?, Clock::system());
    let mut stop = runtime.block_on(async { StopSignal::listen() })?;
    let is_screen = context.settings.format == OutputFormat::Table && stdout().is_terminal();
    let mut before: Option<(Duration, u64)> = None;
    loop {
        let Looked { status, fetched_bytes: fetched } =
            context.access(Context::glance)?.ask(&Looking::Quickly)?;
        let now = clock.monotonic();
        if is_screen {
            stdout().write_all(CLEAR).map_err(|error| Failure::io("printing", &error))?;
        }
        print_object(context.settings.format, &status, || {
            let coming = before
                .map(|(then, had)| ("coming", rate(fetched.saturating_sub(had), now.saturating_sub(then))));
            lines(&status).into_iter().chain(coming).collect()
        })?;
        before = Some((now, fetched));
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
