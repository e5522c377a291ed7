//! `LatencyHistogram`: a decaying histogram of recent durations. The scheduler keeps some for each source, and
//! derives timeouts and request lengths from their percentiles. Pure.

use std::time::Duration;

/// A histogram with logarithmic buckets, from 1 ms to about a minute.
#[derive(Debug, Default)]
pub(super) struct LatencyHistogram {
    /// The samples in each bucket. Each octave (power of two of milliseconds) has four buckets, its quarters.
    counts: [[u16; 4]; BUCKETS / 4],
    /// The sum of all counts.
    total: u16,
}

const BUCKETS: usize = 64;

/// At this number of samples, all counts are halved, so that recent samples weigh more.
const COUNT_MAX: u16 = 512;

/// The number of samples needed for a reliable 95th percentile.
pub(super) const COUNT_MIN: u16 = 20;

impl LatencyHistogram {
    pub(super) fn add(&mut self, time: Duration) {
        if self.total >= COUNT_MAX {
            self.counts.as_flattened_mut().iter_mut().for_each(|count| *count /= 2);
            self.total = self.counts.as_flattened().iter().sum();
        }
        if let Some(count) = self.counts.as_flattened_mut().get_mut(bucket_of(time)) {
            *count += 1;
            self.total += 1;
        }
    }

    /// Returns the end of the bucket that contains the percentile, or `None` with fewer than `count_min` samples.
    pub(super) fn percentile(&self, percent: u32, count_min: u16) -> Option<Duration> {
        if self.total < count_min {
            return None;
        }
        let rank = u32::from(self.total) * percent / 100;
        let mut samples_seen = 0;
        let bucket = self.counts.as_flattened().iter().position(|count| {
            samples_seen += u32::from(*count);
            samples_seen > rank
        });
        bucket.map(bucket_end)
    }
}

/// Returns the bucket of a duration. Below 4 ms, only the first bucket of each power of two is used.
fn bucket_of(time: Duration) -> usize {
    let ms = u64::try_from(time.as_millis()).unwrap_or(u64::MAX).max(1);
    let octave = ms.ilog2();
    // The two bits after the highest set bit select the quarter.
    let quarter = if octave < 2 { 0 } else { (ms >> (octave - 2)) & 3 };
    let bucket = u64::from(octave) * 4 + quarter;
    usize::try_from(bucket).map_or(BUCKETS - 1, |bucket| bucket.min(BUCKETS - 1))
}

/// Returns the exclusive upper bound of a bucket's durations.
fn bucket_end(bucket: usize) -> Duration {
    let octave = bucket / 4;
    let quarter = bucket % 4;
    // The end, in quarters of the octave's start: 5/4 to 8/4. Below 4 ms, one bucket spans the whole octave.
    let quarters = if octave < 2 { 8 } else { 5 + quarter as u64 };
    Duration::from_millis((quarters << octave) / 4)
}
