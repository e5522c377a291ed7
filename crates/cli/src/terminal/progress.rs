//! Shows the progress and the notices of chunk downloads (from the `service` crate) on stderr: progress bars on a
//! terminal, and otherwise a plain line every few seconds.

use std::collections::HashMap;
use std::fmt::Write as _;
use std::time::Duration;

use chunk_worker::{Listener, Notice, OverallProgress};
use data_manager::data_chunk::{ChunkId, hex_id};
use data_manager::status::ChunkProgress;
use indicatif::{MultiProgress, ProgressBar, ProgressDrawTarget, ProgressStyle};
use quantity::{show_bytes, show_duration};

use crate::terminal::notes::Notes;
use crate::terminal::output::note_line;
use crate::text::block_range::format_block_range;
use crate::text::id_prefix::short_id;

/// How often a progress line is printed when stderr is not a terminal.
const LINE_INTERVAL: Duration = Duration::from_secs(5);

/// How many failed chunk downloads are reported one by one, unless `-v` is given.
const REPORTED_FAILURES_MAX: usize = 20;

/// How many chunks get a bar of their own.
const CHUNK_BARS_MAX: usize = 8;

/// The time constant of the moving average that smooths the download rate.
const RATE_WINDOW_MS: u128 = 3_000;

/// After this long without new bytes, the rate is shown as 0 and no remaining time is estimated.
const STALL_TIMEOUT: Duration = Duration::from_secs(3);

/// Shows the progress of a set of chunk downloads.
#[derive(Debug)]
pub struct DownloadProgress {
    /// The progress bars. They are hidden unless stderr is a terminal.
    bars: MultiProgress,
    total: ProgressBar,
    chunk_bars: HashMap<ChunkId, ProgressBar>,
    /// When the next progress line is due. Such lines replace the progress bars if stderr is not a terminal.
    next_line_at: Duration,
    rate: SmoothedRate,
    notes: Notes,
    /// How many failed chunk downloads have been reported so far.
    failures_reported: usize,
}

impl DownloadProgress {
    /// Creates the display. Its bars are hidden with `--quiet`, or if there is no terminal.
    pub fn new(notes: &Notes) -> DownloadProgress {
        let bars = MultiProgress::new();
        if notes.is_quiet() || !notes.has_terminal() {
            bars.set_draw_target(ProgressDrawTarget::hidden());
        }
        let total = ProgressBar::new(0).with_style(style("{prefix:>9} [{bar:30}] {msg}"));
        DownloadProgress {
            total: bars.add(total).with_prefix("total"),
            bars,
            chunk_bars: HashMap::new(),
            next_line_at: LINE_INTERVAL,
            rate: SmoothedRate::default(),
            notes: notes.clone(),
            failures_reported: 0,
        }
    }

    /// Updates the display. `elapsed` is the time since the downloads began.
    pub fn show(&mut self, elapsed: Duration, overall: &OverallProgress, chunks: &[ChunkProgress]) {
        let line = progress_line(overall, chunks.len(), self.rate.at(elapsed, overall.bytes_fetched));
        if !self.bars.is_hidden() {
            let (position, length) = match overall.bytes_all {
                Some(bytes_all) => (overall.bytes_done, bytes_all),
                None => (overall.chunks_ready as u64, overall.chunks_all as u64),
            };
            self.total.set_length(length);
            self.total.set_position(position);
            self.total.set_message(line);
            self.show_chunks(chunks);
        } else if elapsed >= self.next_line_at && !self.notes.is_quiet() {
            self.next_line_at = elapsed.saturating_add(LINE_INTERVAL);
            self.notes.print_line(&line);
        }
    }

    /// Shows a bar for each of the first few downloads in flight, and removes the bars of finished ones.
    fn show_chunks(&mut self, chunks: &[ChunkProgress]) {
        self.chunk_bars.retain(|id, bar| {
            let is_shown = chunks.iter().any(|chunk| chunk.id == *id);
            if !is_shown {
                bar.finish_and_clear();
                self.bars.remove(bar);
            }
            is_shown
        });
        for chunk in chunks {
            if !self.chunk_bars.contains_key(&chunk.id) && self.chunk_bars.len() < CHUNK_BARS_MAX {
                let bar = ProgressBar::new(0).with_style(style("{prefix} [{bar:30}] {msg}"));
                let id: String = short_id(&chunk.id).chars().take(9).collect();
                let bar = self.bars.insert_before(&self.total, bar).with_prefix(id);
                self.chunk_bars.insert(chunk.id, bar);
            }
            if let Some(bar) = self.chunk_bars.get(&chunk.id) {
                bar.set_length(chunk.bytes_total.unwrap_or(0));
                bar.set_position(chunk.bytes_done);
                let total = chunk.bytes_total.map_or_else(|| "?".to_string(), show_bytes);
                let blocks = format_block_range(&chunk.block_range);
                bar.set_message(format!("{} of {total}, blocks {blocks}", show_bytes(chunk.bytes_done)));
            }
        }
    }

    /// Prints a message above the progress bars.
    pub(crate) fn note(&self, text: &str) {
        if self.bars.is_hidden() {
            self.notes.note(text);
        } else {
            // A write error means that stderr is closed, and is ignored.
            let _ignored = self.bars.println(note_line(text));
        }
    }

    /// Calls `print`, which writes to the terminal, and hides the bars in the meantime.
    pub fn suspend<T>(&self, print: impl FnOnce() -> T) -> T {
        self.bars.suspend(print)
    }

    /// Removes the progress bars from the terminal.
    pub fn finish(self) {
        for bar in self.chunk_bars.values().chain([&self.total]) {
            bar.finish_and_clear();
        }
        let _ignored = self.bars.clear();
    }
}

impl Listener for DownloadProgress {
    fn notice(&mut self, notice: Notice) {
        match notice {
            Notice::Step(id, step) if self.notes.is_verbose() => {
                self.note(&format!("chunk {}: {step}", hex_id(&id)));
            }
            Notice::Step(..) => {}
            Notice::Failure(id, reason) => {
                self.failures_reported += 1;
                if self.notes.is_verbose() || self.failures_reported <= REPORTED_FAILURES_MAX {
                    self.note(&format!("chunk {}: {reason}", hex_id(&id)));
                } else if self.failures_reported == REPORTED_FAILURES_MAX + 1 {
                    self.note("more chunks failed, and are not listed individually (-v lists all)");
                }
            }
            Notice::Note(text) => self.note(&text),
        }
    }

    fn progress(&mut self, elapsed: Duration, overall: &OverallProgress, in_flight: &[ChunkProgress]) {
        self.show(elapsed, overall, in_flight);
    }
}

fn style(template: &str) -> ProgressStyle {
    ProgressStyle::with_template(template)
        .unwrap_or_else(|_| ProgressStyle::default_bar())
        .progress_chars("=> ")
}

/// Returns the progress in a line: `12 of 40 chunks, 1.20 GiB of 3.40 GiB, 35.0 MiB/s, 1m 04s left`.
fn progress_line(overall: &OverallProgress, in_flight: usize, rate: u64) -> String {
    let mut line = format!("{} of {} chunks", overall.chunks_ready, overall.chunks_all);
    let mut add = |text: String| {
        let _cannot_fail = write!(line, ", {text}");
    };
    if overall.chunks_given_up > 0 {
        add(format!("{} given up", overall.chunks_given_up));
    }
    match overall.bytes_all {
        Some(total) => add(format!("{} of {}", show_bytes(overall.bytes_done), show_bytes(total))),
        None => add(show_bytes(overall.bytes_done)),
    }
    add(format!("{}/s", show_bytes(rate)));
    if in_flight > 0 {
        add(format!("{in_flight} in flight"));
    }
    let left = overall.bytes_all.map(|total| total.saturating_sub(overall.bytes_done));
    if let Some(seconds) = left.filter(|&left| left > 0).and_then(|left| left.checked_div(rate)) {
        add(format!("{} left", show_duration(Duration::from_secs(seconds.max(1)))));
    }
    line
}

/// An exponential moving average of a byte rate.
#[derive(Debug, Default)]
struct SmoothedRate {
    at: Duration,
    bytes: u64,
    /// When the sampled byte count last grew.
    grew_at: Duration,
    /// Bytes per second. `None` before the first reading.
    average: Option<u128>,
}

impl SmoothedRate {
    /// Adds a sample of a monotonic byte counter, and returns the smoothed rate in bytes per second.
    fn at(&mut self, now: Duration, bytes: u64) -> u64 {
        let elapsed_ms = now.saturating_sub(self.at).as_millis();
        if elapsed_ms >= 50 {
            let latest = u128::from(bytes.saturating_sub(self.bytes)) * 1_000 / elapsed_ms;
            self.average = Some(self.average.map_or(latest, |average| {
                (average * RATE_WINDOW_MS + latest * elapsed_ms) / (RATE_WINDOW_MS + elapsed_ms)
            }));
            self.at = now;
            if bytes > self.bytes {
                self.grew_at = now;
            }
            self.bytes = bytes;
        }
        if now.saturating_sub(self.grew_at) >= STALL_TIMEOUT {
            return 0;
        }
        self.average.map_or(0, |rate| u64::try_from(rate).unwrap_or(u64::MAX))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OVERALL: OverallProgress = OverallProgress {
        chunks_ready: 12,
        chunks_given_up: 0,
        chunks_all: 40,
        bytes_done: 1 << 30,
        bytes_all: Some(3 << 30),
        bytes_fetched: 0,
    };

    #[test]
    fn the_line_says_how_far_how_fast_and_how_long() {
        assert_eq!(
            progress_line(&OVERALL, 8, 32 << 20),
            "12 of 40 chunks, 1.00 GiB of 3.00 GiB, 32.0 MiB/s, 8 in flight, 1m 04s left"
        );
    }

    #[test]
    fn what_is_not_known_is_not_said() {
        let unknown = OverallProgress { bytes_all: None, chunks_given_up: 2, ..OVERALL };
        assert_eq!(progress_line(&unknown, 0, 0), "12 of 40 chunks, 2 given up, 1.00 GiB, 0 B/s");
        assert!(!progress_line(&OVERALL, 0, 0).contains("left"));
    }

    #[test]
    fn the_rate_follows_the_counter() {
        let mut rate = SmoothedRate::default();
        for second in 1..=30u64 {
            rate.at(Duration::from_secs(second), second * 1_000_000);
        }
        let steady = rate.at(Duration::from_secs(31), 31_000_000);
        let pausing = SmoothedRate { ..rate }.at(Duration::from_secs(33), 31_000_000);
        assert!((300_000..900_000).contains(&pausing), "{pausing}");
        assert!((990_000..=1_010_000).contains(&steady), "{steady}");
        let stopped =
            (32..=60).map(|second| rate.at(Duration::from_secs(second), 31_000_000)).last().unwrap();
        assert_eq!(stopped, 0);
        assert_eq!(rate.at(Duration::from_mins(1), 31_000_000), stopped);
    }
}
