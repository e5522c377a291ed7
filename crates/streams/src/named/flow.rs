//! `Flow`: how many records a stream has got of late. Pure.

use std::collections::VecDeque;
use std::time::Duration;

/// The rate is that of this many seconds.
const SECONDS: u64 = 60;

#[derive(Debug, Default)]
pub(crate) struct Flow {
    /// The seconds that had appends, each with its number of records.
    recent: VecDeque<(u64, u64)>,
    /// All that this process has appended.
    records: u64,
    bytes: u64,
    /// About how many bytes are not sealed.
    pub(crate) unsealed_bytes: u64,
}

impl Flow {
    pub(crate) fn add(&mut self, records: u64, bytes: u64, now: Duration) {
        (self.records, self.bytes) = (self.records + records, self.bytes + bytes);
        self.unsealed_bytes += bytes;
        match self.recent.back_mut() {
            Some((second, count)) if *second >= now.as_secs() => *count += records,
            _ => self.recent.push_back((now.as_secs(), records)),
        }
        while self.recent.pop_front_if(|(second, _)| *second + SECONDS <= now.as_secs()).is_some() {}
    }

    /// Takes the number of unsealed records, and assumes that they are as long as those appended here.
    pub(crate) fn note_unsealed(&mut self, records: u64) {
        self.unsealed_bytes = records.saturating_mul(self.bytes.checked_div(self.records).unwrap_or(0));
    }

    /// Returns the records a second in the last minute.
    #[expect(clippy::cast_precision_loss, reason = "it is shown to people")]
    pub(crate) fn rate(&self, now: Duration) -> f64 {
        let recent = self.recent.iter().filter(|(second, _)| second + SECONDS > now.as_secs());
        recent.map(|(_, records)| records).sum::<u64>() as f64 / SECONDS as f64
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
}
