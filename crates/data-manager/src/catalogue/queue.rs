//! `Queue`: decides which of the requested chunks the data manager downloads next. It is a priority queue, which also
//! keeps failed downloads until their backoff ends. Times count from the data manager's start.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::assignment::Priority;
use crate::data_chunk::ChunkId;
use crate::milliseconds::milliseconds;

/// The rate of ageing: one second of waiting counts as much as being this many bytes shorter, so that large chunks do
/// not starve.
const AGEING_BYTES_PER_SECOND: u64 = 8 << 20;

/// The size that is assumed for a chunk of unknown size.
pub(crate) const UNKNOWN_BYTES: u64 = 64 << 20;

/// The sort key of a download: higher priority first, then shortest job first, with ageing. The smallest key is next.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct QueueKey {
    priority_reversed: i32,
    /// A virtual deadline: the arrival time plus the size, converted to a duration.
    due_ms: u64,
    id: ChunkId,
}

impl QueueKey {
    /// Returns the key of a chunk that was requested at `arrived` and has `bytes` left to download.
    ///
    /// The key is the arrival time plus the size, converted to a duration, so it never changes. This gives the same
    /// order as if all waiting chunks aged at the same rate.
    pub(crate) fn new(priority: Priority, arrived: Duration, bytes: u64, id: ChunkId) -> QueueKey {
        let size_ms = bytes.saturating_mul(1_000) / AGEING_BYTES_PER_SECOND;
        let due_ms = milliseconds(arrived).saturating_add(size_ms);
        QueueKey { priority_reversed: priority.0.saturating_neg(), due_ms, id }
    }
}

/// The waiting chunks: those that may start now, and those in backoff.
#[derive(Debug, Default)]
pub(crate) struct Queue {
    /// The chunks that may start now.
    due: BTreeSet<QueueKey>,
    /// The other chunks, each with the end of its backoff.
    in_backoff: BTreeSet<(Duration, QueueKey)>,
}

impl Queue {
    /// Adds a chunk that may start at `not_before`.
    pub(crate) fn push(&mut self, queue_key: QueueKey, not_before: Duration, now: Duration) {
        if not_before <= now {
            self.due.insert(queue_key);
        } else {
            self.in_backoff.insert((not_before, queue_key));
        }
    }

    /// Removes a chunk. `not_before` must have the value that the chunk was added with.
    pub(crate) fn remove(&mut self, queue_key: QueueKey, not_before: Duration) {
        if !self.due.remove(&queue_key) {
            self.in_backoff.remove(&(not_before, queue_key));
        }
    }

    /// Removes and returns the next chunk.
    pub(crate) fn pop(&mut self, now: Duration) -> Option<ChunkId> {
        self.promote_due(now);
        self.due.pop_first().map(|queue_key| queue_key.id)
    }

    /// Removes and returns the last of the chunks with the highest priority.
    pub(crate) fn pop_last(&mut self, now: Duration) -> Option<ChunkId> {
        self.promote_due(now);
        let highest_key = QueueKey { due_ms: u64::MAX, id: [u8::MAX; 32], ..*self.due.first()? };
        let queue_key = *self.due.range(..=highest_key).next_back()?;
        self.due.remove(&queue_key);
        Some(queue_key.id)
    }

    fn promote_due(&mut self, now: Duration) {
        while self.next_time().is_some_and(|backoff_end| backoff_end <= now)
            && let Some((_, queue_key)) = self.in_backoff.pop_first()
        {
            self.due.insert(queue_key);
        }
    }

    /// Returns when the earliest backoff ends.
    pub(crate) fn next_time(&self) -> Option<Duration> {
        self.in_backoff.first().map(|&(backoff_end, _)| backoff_end)
    }

    /// Returns the number of waiting chunks.
    pub(crate) fn len(&self) -> usize {
        self.due.len() + self.in_backoff.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn queue_key(priority: i32, arrived_s: u64, bytes: u64, id: u8) -> QueueKey {
        QueueKey::new(Priority(priority), Duration::from_secs(arrived_s), bytes, [id; 32])
    }

    #[test]
    fn the_shortest_goes_first_among_equals_and_priority_before_all() {
        let mut queue = Queue::default();
        for queue_key in [queue_key(0, 0, 900, 1), queue_key(0, 0, 9 << 30, 2), queue_key(5, 9, 1 << 40, 3)] {
            queue.push(queue_key, Duration::ZERO, Duration::ZERO);
        }
        let order: Vec<u8> = std::iter::from_fn(|| queue.pop(Duration::ZERO)).map(|id| id[0]).collect();
        assert_eq!(order, [3, 1, 2]);
    }

    #[test]
    fn a_large_chunk_does_not_starve_behind_small_ones_that_keep_coming() {
        let mut queue = Queue::default();
        queue.push(queue_key(0, 0, 800 << 20, 1), Duration::ZERO, Duration::ZERO);
        let small = queue_key(0, 101, 1, 2);
        queue.push(small, Duration::ZERO, Duration::ZERO);
        assert_eq!(queue.pop(Duration::ZERO), Some([1; 32]), "100 s of waiting outweigh 800 MiB");
    }

    #[test]
    fn a_chunk_that_waits_for_a_time_is_not_given_out_before() {
        let mut queue = Queue::default();
        queue.push(queue_key(0, 0, 1, 1), Duration::from_secs(5), Duration::ZERO);
        assert_eq!(queue.pop(Duration::from_secs(4)), None);
        assert_eq!(queue.next_time(), Some(Duration::from_secs(5)));
        assert_eq!(queue.pop(Duration::from_secs(5)), Some([1; 32]));
    }

    #[test]
    fn the_last_one_is_taken_among_those_of_the_highest_priority() {
        let mut queue = Queue::default();
        for queue_key in
            [queue_key(1, 0, 5 << 30, 1), queue_key(1, 0, 9 << 30, 2), queue_key(0, 0, 20 << 30, 3)]
        {
            queue.push(queue_key, Duration::ZERO, Duration::ZERO);
        }
        let order: Vec<u8> = std::iter::from_fn(|| queue.pop_last(Duration::ZERO)).map(|id| id[0]).collect();
        assert_eq!(order, [2, 1, 3]);
    }
}
