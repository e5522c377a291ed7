//! `LatencyHistogram`: the time from a request to its response headers.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Number of histogram buckets. The bounds are powers of two in microseconds, and the last finite bound is about 4
/// seconds.
const BUCKETS: usize = 24;

/// A lock-free histogram of the time from a request to its response headers. Cloning is cheap.
#[derive(Clone, Debug, Default)]
pub struct LatencyHistogram(Arc<Counters>);

#[derive(Debug, Default)]
struct Counters {
    buckets: [AtomicU64; BUCKETS],
    sum_micros: AtomicU64,
}

/// The values of a latency histogram at one moment.
#[derive(Clone, Copy, Debug)]
pub struct LatencySnapshot {
    /// Responses per bucket. Bucket 0 counts latencies below 1 microsecond, bucket `i` those from 2^(i-1) to below 2^i
    /// microseconds, and the last bucket all others.
    pub buckets: [u64; BUCKETS],
    /// The sum of all latencies in microseconds.
    pub sum_micros: u64,
}

impl LatencyHistogram {
    pub(crate) fn record(&self, latency: Duration) {
        let micros = u64::try_from(latency.as_micros()).unwrap_or(u64::MAX);
        let bucket = usize::try_from(micros.bit_width()).unwrap_or(BUCKETS);
        if let Some(counter) = self.0.buckets.get(bucket.min(BUCKETS - 1)) {
            counter.fetch_add(1, Ordering::Relaxed);
        }
        self.0.sum_micros.fetch_add(micros, Ordering::Relaxed);
    }

    /// Returns the histogram's current bucket counts and sum.
    pub fn snapshot(&self) -> LatencySnapshot {
        let load = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        LatencySnapshot { buckets: self.0.buckets.each_ref().map(load), sum_micros: load(&self.0.sum_micros) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_is_counted_below_the_first_power_of_two_above_it() {
        let latencies = LatencyHistogram::default();
        for micros in [0, 1, 3, 1000, u64::MAX >> 1] {
            latencies.record(Duration::from_micros(micros));
        }
        let LatencySnapshot { buckets, sum_micros } = latencies.snapshot();
        let filled: Vec<usize> = (0..BUCKETS).filter(|bucket| buckets[*bucket] == 1).collect();
        assert_eq!((filled, sum_micros), (vec![0, 1, 2, 10, 23], (u64::MAX >> 1) + 1004));
    }
}
