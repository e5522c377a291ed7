//! Counters of a log: plain numbers that any exporter can read.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use host::Scheduling;

/// The number of buckets in a latency histogram. The last but one ends at about 4 seconds.
const BUCKETS: usize = 24;

/// The counters of a log since it was opened. All counters are monotonic.
///
/// Compare `wake_micros / wakes` with `sync_micros / syncs` to see whether durable appends wait for the disk or for a
/// CPU core. On an idle machine, a caller wakes within tens of microseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
pub struct Metrics {
    /// The number of records appended.
    pub records: u64,
    /// The total payload size of the appended records, in bytes.
    pub bytes: u64,
    /// The number of append calls.
    pub appends: u64,
    /// The number of group commits that were fsynced.
    pub syncs: u64,
    /// Callers that waited for an fsync: `sync_waiters / syncs` is the mean number of callers in a group commit.
    pub sync_waiters: u64,
    /// The total fsync time, in microseconds.
    pub sync_micros: u64,
    /// The longest fsync, in microseconds.
    pub sync_micros_max: u64,
    /// The total wake-up latency, in microseconds: the time from the end of an fsync until a waiting caller runs again,
    /// summed over all callers.
    pub wake_micros: u64,
    /// The highest wake-up latency, in microseconds.
    pub wake_micros_max: u64,
    /// The number of wake-ups included in `wake_micros`.
    pub wakes: u64,
    /// Always 0, because callers lead the group commits that they wait for. The field exists for compatibility.
    pub handed_over: u64,
    /// A histogram of fsync latency. Bucket 0 counts fsyncs below 1 microsecond, bucket `i` those from 2^(i-1) to below
    /// 2^i microseconds, and the last bucket all longer ones.
    pub syncs_by_time: [u64; BUCKETS],
    /// A histogram of wake-up latency, with the same buckets as `syncs_by_time`.
    pub wakes_by_time: [u64; BUCKETS],
    /// The scheduling policy of the log's background thread; [`Scheduling::Inherited`] until that thread first runs.
    #[cfg_attr(feature = "serde", serde(serialize_with = "name_of"))]
    pub scheduling: Scheduling,
}

#[cfg(feature = "serde")]
#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde calls it so")]
fn name_of<S: serde::Serializer>(scheduling: &Scheduling, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(scheduling.name())
}

/// A lock-free latency histogram, with count, sum and maximum.
#[derive(Debug, Default)]
pub(crate) struct LatencyHistogram {
    count: AtomicU64,
    micros: AtomicU64,
    micros_max: AtomicU64,
    buckets: [AtomicU64; BUCKETS],
}

impl LatencyHistogram {
    pub(crate) fn record(&self, took: Duration) {
        let micros = u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
        self.count.fetch_add(1, Ordering::Relaxed);
        self.micros.fetch_add(micros, Ordering::Relaxed);
        self.micros_max.fetch_max(micros, Ordering::Relaxed);
        if let Some(counter) = self.buckets.get(bucket(micros)) {
            counter.fetch_add(1, Ordering::Relaxed);
        }
    }
}

impl Metrics {
    /// Fills in the latency statistics of fsyncs and wake-ups.
    pub(crate) fn with_latencies(self, syncs: &LatencyHistogram, wakes: &LatencyHistogram) -> Metrics {
        let read = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        Metrics {
            syncs: read(&syncs.count),
            sync_micros: read(&syncs.micros),
            sync_micros_max: read(&syncs.micros_max),
            wake_micros: read(&wakes.micros),
            wake_micros_max: read(&wakes.micros_max),
            wakes: read(&wakes.count),
            syncs_by_time: syncs.buckets.each_ref().map(read),
            wakes_by_time: wakes.buckets.each_ref().map(read),
            ..self
        }
    }
}

/// Returns the histogram bucket of a latency, see [`Metrics::syncs_by_time`].
fn bucket(micros: u64) -> usize {
    let bits = micros.bit_width();
    usize::try_from(bits).map_or(BUCKETS - 1, |bits| bits.min(BUCKETS - 1))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_is_counted_below_the_first_power_of_two_above_it() {
        let buckets = [0, 1, 2, 3, 4, 1023, 1024, 1 << 22, u64::MAX].map(bucket);
        assert_eq!(buckets, [0, 1, 2, 2, 3, 10, 11, 23, 23]);
    }
}
