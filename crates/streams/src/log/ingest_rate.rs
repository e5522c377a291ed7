//! `IngestRate`: sliding-window counts of the records appended to a stream. Pure.

use std::collections::VecDeque;
use std::time::Duration;

/// The number of slots in a window: the seconds of a minute, or the minutes of an hour.
const WINDOW_SLOTS: u64 = 60;

#[derive(Debug, Default)]
pub(crate) struct IngestRate {
    seconds: SlidingWindow,
    minutes: SlidingWindow,
    /// The total number of records that this process has appended.
    pub(crate) records: u64,
    bytes: u64,
    /// The number of unsealed records after the sealer's last step.
    pub(crate) unsealed: u64,
    /// An estimate of the unsealed bytes, including those appended since the sealer's last step. Used for backpressure.
    pub(crate) unsealed_bytes: u64,
}

/// Record counts for the last 60 time slots (seconds or minutes), as pairs of slot number and count. Slots without
/// appends are omitted.
#[derive(Debug, Default)]
struct SlidingWindow(VecDeque<(u64, u64)>);

impl IngestRate {
    pub(crate) fn add(&mut self, records: u64, bytes: u64, now: Duration) {
        self.records += records;
        self.bytes += bytes;
        self.unsealed_bytes += bytes;
        self.seconds.add(records, now.as_secs());
        self.minutes.add(records, now.as_secs() / WINDOW_SLOTS);
    }

    /// Sets the number of unsealed records, and estimates their size from the average record that this process
    /// appended.
    pub(crate) fn set_unsealed(&mut self, records: u64) {
        self.unsealed = records;
        self.unsealed_bytes = records.saturating_mul(self.bytes.checked_div(self.records).unwrap_or(0));
    }

    /// Returns the average number of records per second over the last minute.
    #[expect(clippy::cast_precision_loss, reason = "the rate is only displayed")]
    pub(crate) fn rate(&self, now: Duration) -> f64 {
        self.seconds.counts(now.as_secs()).iter().sum::<u64>() as f64 / WINDOW_SLOTS as f64
    }

    /// Returns the record count for each minute of the last hour. The last entry is the current minute.
    pub(crate) fn last_hour(&self, now: Duration) -> Vec<u64> {
        self.minutes.counts(now.as_secs() / WINDOW_SLOTS)
    }
}

impl SlidingWindow {
    fn add(&mut self, records: u64, now: u64) {
        match self.0.back_mut() {
            Some((slot, count)) if *slot >= now => *count += records,
            _ => self.0.push_back((now, records)),
        }
        while self.0.pop_front_if(|(slot, _)| *slot + WINDOW_SLOTS <= now).is_some() {}
    }

    /// Returns the record count of each of the last 60 seconds or minutes, oldest first.
    fn counts(&self, now: u64) -> Vec<u64> {
        let mut slots = self.0.iter().skip_while(|(slot, _)| slot + WINDOW_SLOTS <= now).peekable();
        let count = |ago| slots.next_if(|(slot, _)| slot + ago <= now).map_or(0, |(_, count)| *count);
        (0..WINDOW_SLOTS).rev().map(count).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rate_is_that_of_the_last_minute() {
        let mut flow = IngestRate::default();
        let at = Duration::from_secs;
        flow.add(60, 600, at(0));
        flow.add(120, 1200, at(30));
        assert_eq!([30, 60, 90].map(|now| flow.rate(at(now)).to_string()), ["3", "2", "0"]);
        flow.set_unsealed(5);
        assert_eq!(flow.unsealed_bytes, 50);
    }

    #[test]
    fn a_minute_moves_through_the_last_hour_and_then_leaves_it() {
        let mut flow = IngestRate::default();
        let at = Duration::from_mins;
        for (records, minute) in [(1, 0), (2, 0), (5, 2)] {
            flow.add(records, 0, at(minute));
        }
        assert_eq!(flow.last_hour(at(2)), [vec![0; 57], vec![3, 0, 5]].concat());
        assert_eq!(flow.last_hour(at(60)), [vec![0, 5], vec![0; 58]].concat());
        assert_eq!(flow.last_hour(at(62)), [0; 60]);
    }
}
