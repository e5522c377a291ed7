//! Shows the progress of long operations on stderr: one line that is redrawn on a terminal, and occasional plain lines
//! otherwise.

use std::io::{IsTerminal, Write};
use std::sync::mpsc::{RecvTimeoutError, sync_channel};
use std::thread;
use std::time::Duration;

use host::Clock;
use indicatif::{ProgressBar, ProgressStyle};

use crate::process::exit::{CommandError, CommandResult};
use crate::process::runtime::spawn_detached;
use crate::terminal::notes::Notes;
use quantity::{show_bytes, show_duration};

/// On a terminal, progress is first shown after this delay, so short operations show none.
const TERMINAL_DELAY: Duration = Duration::from_secs(1);

/// If stderr is not a terminal, the delay before the first progress line. The interval then doubles with each line, up
/// to a day, so that a long run does not flood a service's log.
const FIRST_LINE_DELAY: Duration = Duration::from_secs(5);
const LINE_INTERVAL_MAX: Duration = Duration::from_hours(24);

/// How often the progress line on a terminal is redrawn.
const REDRAW_INTERVAL: Duration = Duration::from_millis(200);

/// Shows the progress of one operation. Dropping it clears the progress line on the terminal.
#[derive(Debug)]
pub struct ProgressMeter {
    verb: &'static str,
    clock: Clock,
    started_at: Duration,
    next_update_at: Duration,
    bar: Option<ProgressBar>,
    is_quiet: bool,
}

impl ProgressMeter {
    /// `verb` starts each progress line, as in `checked 1.20 GiB`.
    pub fn new(notes: &Notes, verb: &'static str) -> ProgressMeter {
        let clock = Clock::system();
        let began = clock.monotonic();
        let bar = (!notes.is_quiet() && std::io::stderr().is_terminal()).then(|| {
            let style =
                ProgressStyle::with_template("{msg}").unwrap_or_else(|_| ProgressStyle::default_bar());
            ProgressBar::new(0).with_style(style)
        });
        let next_at = if bar.is_some() { TERMINAL_DELAY } else { FIRST_LINE_DELAY };
        ProgressMeter {
            verb,
            clock,
            started_at: began,
            next_update_at: next_at,
            bar,
            is_quiet: notes.is_quiet(),
        }
    }

    /// Adds a progress bar, if stderr is a terminal and the total size is known.
    #[must_use]
    pub fn with_bar(self, bytes_total: Option<u64>) -> ProgressMeter {
        let style = ProgressStyle::with_template("[{bar:20}] {wide_msg}").ok();
        if let (Some(bar), Some(bytes_total), Some(style)) = (&self.bar, bytes_total, style) {
            bar.set_style(style.progress_chars("=> "));
            bar.update(|state| state.set_len(bytes_total));
        }
        self
    }

    /// Shows the progress, unless the last update was too recent. `suffix` is called only if a line is shown.
    pub fn show(&mut self, bytes_done: u64, bytes_total: Option<u64>, suffix: impl FnOnce() -> String) {
        let elapsed = self.clock.monotonic().saturating_sub(self.started_at);
        if self.is_quiet || elapsed < self.next_update_at {
            return;
        }
        let interval = if self.bar.is_some() {
            REDRAW_INTERVAL
        } else {
            elapsed.clamp(FIRST_LINE_DELAY, LINE_INTERVAL_MAX)
        };
        self.next_update_at = elapsed.saturating_add(interval);
        let line = format!("{}{}", progress_line(self.verb, elapsed, bytes_done, bytes_total), suffix());
        match &self.bar {
            Some(bar) => {
                bar.set_message(line);
                bar.set_position(bytes_done);
            }
            // A write error means that stderr is closed, and is ignored.
            None => drop(writeln!(std::io::stderr(), "{line}")),
        }
    }

    /// Limits the rate: sleeps until the average rate since the start is at most `bytes_per_second_max`.
    pub fn throttle(&self, bytes_per_second_max: u64, bytes_done: u64) {
        let millis = u128::from(bytes_done).saturating_mul(1000) / u128::from(bytes_per_second_max.max(1));
        let due = Duration::from_millis(u64::try_from(millis).unwrap_or(u64::MAX));
        loop {
            let left = due.saturating_sub(self.clock.monotonic().saturating_sub(self.started_at));
            if left.is_zero() {
                return;
            }
            // `park_timeout` can wake up spuriously, hence the loop. Nothing unparks this thread.
            thread::park_timeout(left);
        }
    }
}

/// Formats a progress line, such as `checked 1.20 GiB of 3.40 GiB, 350 MiB/s, 6s left`.
fn progress_line(verb: &str, elapsed: Duration, done: u64, total: Option<u64>) -> String {
    let millis = u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX).max(1);
    let rate = done.saturating_mul(1000) / millis;
    let of_total = total.map_or_else(String::new, |total| format!(" of {}", show_bytes(total)));
    let left = total.map(|total| total.saturating_sub(done)).filter(|left| *left > 0);
    let left = left.and_then(|left| left.checked_div(rate)).map_or_else(String::new, |seconds| {
        format!(", {} left", show_duration(Duration::from_secs(seconds.max(1))))
    });
    if done == 0 {
        return format!("{verb}, {} elapsed", show_duration(elapsed));
    }
    format!("{verb} {}{of_total}, {}/s{left}", show_bytes(done), show_bytes(rate))
}

/// Runs `work` on a separate thread, and shows its progress. `progress` returns the number of bytes processed so far.
pub fn run_with_progress<T: Send + 'static>(
    mut meter: ProgressMeter,
    progress: impl Fn() -> u64,
    work: impl FnOnce() -> T + Send + 'static,
) -> CommandResult<T> {
    let (sender, receiver) = sync_channel(1);
    spawn_detached("work", move || drop(sender.send(work())))?;
    loop {
        match receiver.recv_timeout(REDRAW_INTERVAL) {
            Ok(result) => return Ok(result),
            Err(RecvTimeoutError::Timeout) => meter.show(progress(), None, String::new),
            Err(RecvTimeoutError::Disconnected) => {
                return Err(CommandError::new(
                    crate::process::exit::Exit::Error,
                    "the task exited without a result",
                ));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_line_says_how_far_how_fast_and_how_long() {
        let line = progress_line("checked", Duration::from_secs(4), 1 << 30, Some(3 << 30));
        assert_eq!(line, "checked 1.00 GiB of 3.00 GiB, 256 MiB/s, 8s left");
        assert_eq!(
            progress_line("imported", Duration::from_secs(4), 4 << 20, None),
            "imported 4.00 MiB, 1.00 MiB/s"
        );
        assert_eq!(progress_line("copying", Duration::from_secs(4), 0, None), "copying, 4s elapsed");
    }
}
