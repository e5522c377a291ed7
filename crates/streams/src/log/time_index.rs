//! `TimeIndex`: the greatest timestamp in each stretch of a topic's log. Producers choose their timestamps, so the append
//! time says nothing about them.
//!
//! It is only in memory, and covers the log as far as lookups have needed it.

use rtrans::TransId;

/// The size of a new stretch, and the number at which neighbours are merged.
pub(crate) const STRETCH_BYTES: u64 = 256 << 10;
const STRETCHES_MAX: usize = 1024;

#[derive(Debug, Default)]
pub(crate) struct TimeIndex {
    /// The log's first leader epoch, which changes whenever an id may have got another record.
    pub(crate) first_epoch: i32,
    /// They are adjacent.
    pub(crate) stretches: Vec<Stretch>,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Stretch {
    pub(crate) first: TransId,
    pub(crate) end: TransId,
    pub(crate) timestamp_max: i64,
    pub(crate) bytes: u64,
}

impl TimeIndex {
    pub(crate) fn add(&mut self, stretch: Stretch) {
        self.stretches.push(stretch);
        if self.stretches.len() <= STRETCHES_MAX {
            return;
        }
        let pairs = self.stretches.array_windows().map(|[one, next]| Stretch {
            first: one.first,
            end: next.end,
            timestamp_max: one.timestamp_max.max(next.timestamp_max),
            bytes: one.bytes + next.bytes,
        });
        if let Some((at, merged)) = pairs.enumerate().min_by_key(|(_, merged)| merged.bytes) {
            self.stretches.splice(at..at + 2, [merged]);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn merged_stretches_stay_adjacent_and_keep_their_greatest_timestamp() {
        let id = |number: u64| TransId::new(number).unwrap();
        let timestamp = |number: u64| (number * 7919 % 1000).cast_signed();
        let mut index = TimeIndex::default();
        for number in 1..=2000 {
            index.add(Stretch {
                first: id(number),
                end: id(number + 1),
                timestamp_max: timestamp(number),
                bytes: 1,
            });
        }
        assert_eq!(index.stretches.len(), STRETCHES_MAX);
        assert!(index.stretches.array_windows().all(|[one, next]| one.end == next.first));
        for Stretch { first, end, timestamp_max, .. } in index.stretches {
            assert_eq!((first.get()..end.get()).map(timestamp).max(), Some(timestamp_max));
        }
    }
}
