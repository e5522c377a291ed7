//! `/v1/history`: counters sampled over the last hour, and a forecast of when a disk will be full. No I/O.

use std::collections::VecDeque;
use std::time::Duration;

use schemars::JsonSchema;
use serde::Serialize;

/// Sampling interval.
pub(crate) const SAMPLE_INTERVAL: Duration = Duration::from_secs(10);
/// Number of samples kept: one hour.
const SAMPLES_MAX: usize = 360;

/// Minimum time span of the samples for a forecast.
const FORECAST_MS_MIN: u64 = 5 * 60 * 1000;

/// Counters at one moment. Only the free bytes can decrease.
#[derive(Debug, Clone, Serialize, JsonSchema)]
pub(crate) struct Sample {
    pub(crate) unix_ms: u64,
    /// Bytes of chunks that were downloaded from sources.
    pub(crate) fetched_bytes: u64,
    /// Bytes served to engines from local disks.
    pub(crate) local_bytes: u64,
    /// Bytes that were downloaded from buckets.
    pub(crate) source_bytes: u64,
    /// Free bytes on the disk of each data directory.
    pub(crate) free_bytes: Vec<u64>,
}

/// The counters of the last hour, with the oldest sample first.
#[derive(Debug, Default, Clone, Serialize, JsonSchema)]
pub(crate) struct History {
    samples: VecDeque<Sample>,
}

impl History {
    pub(crate) fn add(&mut self, sample: Sample) {
        if self.samples.len() == SAMPLES_MAX {
            self.samples.pop_front();
        }
        self.samples.push_back(sample);
    }

    /// Extrapolates linearly in how many milliseconds a disk will be down to `floor` free bytes. Returns `None` if the
    /// disk is not filling, or if the samples span too little time.
    pub(crate) fn full_in_ms(&self, disk: usize, floor: u64) -> Option<u64> {
        let first = self.samples.front()?;
        let last = self.samples.back()?;
        let time_ms = last.unix_ms.checked_sub(first.unix_ms).filter(|time| *time >= FORECAST_MS_MIN)?;
        let before = first.free_bytes.get(disk)?;
        let now = last.free_bytes.get(disk)?;
        let used = before.checked_sub(*now).filter(|used| *used > 0)?;
        let left = u128::from(now.saturating_sub(floor)) * u128::from(time_ms) / u128::from(used);
        u64::try_from(left).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn history(free: &[u64]) -> History {
        let mut history = History::default();
        for (minute, free) in (0..).zip(free) {
            history.add(Sample {
                unix_ms: minute * 60_000,
                fetched_bytes: 0,
                local_bytes: 0,
                source_bytes: 0,
                free_bytes: vec![*free],
            });
        }
        history
    }

    #[test]
    fn a_disk_is_full_when_it_goes_on_as_before() {
        let falling: Vec<u64> = (0..11).map(|minute| 1000 - minute * 10).collect();
        assert_eq!(history(&falling).full_in_ms(0, 100), Some(80 * 60_000));
        assert_eq!(history(&falling).full_in_ms(0, 5000), Some(0));
        assert_eq!(history(&falling).full_in_ms(1, 0), None);
        assert_eq!(history(&falling[..4]).full_in_ms(0, 0), None, "too short to tell");
        assert_eq!(history(&[5; 20]).full_in_ms(0, 0), None);
    }

    #[test]
    fn an_hour_is_kept() {
        assert_eq!(history(&vec![1; 1000]).samples.len(), SAMPLES_MAX);
    }
}
