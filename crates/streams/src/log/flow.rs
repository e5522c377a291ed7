//! `Flow`: how many records a stream has got of late. Pure.

use std::collections::VecDeque;
use std::time::Duration;

/// A window has this many steps: the seconds of a minute, or the minutes of an hour.
const STEPS: u64 = 60;

#[derive(Debug, Default)]
pub(crate) struct Flow {
    seconds: Window,
    minutes: Window,
    /// All that this process has appended.
    pub(crate) records: u64,
    bytes: u64,
    /// How many records were not sealed at the last look, and about how many bytes are not.
    pub(crate) unsealed: u64,
    pub(crate) unsealed_bytes: u64,
}

/// The last steps of time that had appends, each with its number of records.
#[derive(Debug, Default)]
struct Window(VecDeque<(u64, u64)>);

impl Flow {
    pub(crate) fn add(&mut self, records: u64, bytes: u64, now: Duration) {
        (self.records, self.bytes) = (self.records + records, self.bytes + bytes);
        self.unsealed_bytes += bytes;
        self.seconds.add(records, now.as_secs());
        self.minutes.add(records, now.as_secs() / STEPS);
    }

    /// Takes the number of unsealed records, and assumes that they are as long as those appended here.
    pub(crate) fn note_unsealed(&mut self, records: u64) {
        self.unsealed = records;
        self.unsealed_bytes = records.saturating_mul(self.bytes.checked_div(self.records).unwrap_or(0));
    }

    /// Returns the records a second in the last minute.
    #[expect(clippy::cast_precision_loss, reason = "it is shown to people")]
    pub(crate) fn rate(&self, now: Duration) -> f64 {
        self.seconds.counts(now.as_secs()).iter().sum::<u64>() as f64 / STEPS as f64
    }

    /// Returns the records of each minute of the last hour. The last minute is the one that is running.
    pub(crate) fn last_hour(&self, now: Duration) -> Vec<u64> {
        self.minutes.counts(now.as_secs() / STEPS)
    }
}

impl Window {
    fn add(&mut self, records: u64, now: u64) {
        match self.0.back_mut() {
            Some((step, count)) if *step >= now => *count += records,
            _ => self.0.push_back((now, records)),
        }
        while self.0.pop_front_if(|(step, _)| *step + STEPS <= now).is_some() {}
    }

    /// Returns the count of each step, with the oldest first.
    fn counts(&self, now: u64) -> Vec<u64> {
        let mut known = self.0.iter().skip_while(|(step, _)| step + STEPS <= now).peekable();
        let count = |ago| known.next_if(|(step, _)| step + ago <= now).map_or(0, |(_, count)| *count);
        (0..STEPS).rev().map(count).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rate_is_that_of_the_last_minute() {
        let (mut flow, at) = (Flow::default(), Duration::from_secs);
        flow.add(60, 600, at(0));
        flow.add(120, 1200, at(30));
        assert_eq!([30, 60, 90].map(|now| flow.rate(at(now)).to_string()), ["3", "2", "0"]);
        flow.note_unsealed(5);
        assert_eq!(flow.unsealed_bytes, 50);
    }

    #[test]
    fn a_minute_moves_through_the_last_hour_and_then_leaves_it() {
        let (mut flow, at) = (Flow::default(), Duration::from_mins);
        for (records, minute) in [(1, 0), (2, 0), (5, 2)] {
            flow.add(records, 0, at(minute));
        }
        assert_eq!(flow.last_hour(at(2)), [vec![0; 57], vec![3, 0, 5]].concat());
        assert_eq!(flow.last_hour(at(60)), [vec![0, 5], vec![0; 58]].concat());
        assert_eq!(flow.last_hour(at(62)), [0; 60]);
    }
}
