//! Kafka leader epochs, by which clients detect log truncation. Pure.
//!
//! An epoch must increase even if a machine is lost with all its state, so epochs are derived from wall-clock time. A
//! record has the epoch of its timeline (the records that one writer appends between two rollbacks).

use std::time::{Duration, SystemTime};

use rtrans::{Reader, TransId};

/// Epochs count half seconds from the year 2026 on, which lasts until 2060.
const EPOCH_ORIGIN_MICROS: u64 = 1_767_225_600_000_000;
const MICROS_PER_EPOCH: u64 = 500_000;

/// A safety margin for timeline numbers, which are timestamps but may be up to a second ahead of the clock.
const TIMELINE_SKEW_MAX: Duration = Duration::from_secs(2);

/// The first record id of each leader epoch in a log. Both ids and epochs are strictly increasing.
#[derive(Clone, Debug, Default)]
pub struct LeaderEpochs(Vec<(TransId, i32)>);

fn epoch_at(micros: u64) -> i32 {
    (micros.saturating_sub(EPOCH_ORIGIN_MICROS) / MICROS_PER_EPOCH).try_into().unwrap_or(i32::MAX)
}

/// Returns an epoch greater than the epochs of all timelines that started by `time`.
pub(crate) fn epoch_after(time: SystemTime) -> i32 {
    let since = host::unix_time(time) + TIMELINE_SKEW_MAX;
    epoch_at(since.as_micros().try_into().unwrap_or(u64::MAX))
}

impl LeaderEpochs {
    pub(crate) fn from_log(log: &Reader) -> LeaderEpochs {
        let next = |last: &mut i32, place: rtrans::Place| {
            *last = epoch_at(place.timeline()).max(last.saturating_add(1));
            Some((place.id, *last))
        };
        LeaderEpochs(log.timelines().into_iter().scan(0, next).collect())
    }

    pub(crate) fn last(&self) -> i32 {
        self.0.last().map_or(0, |(_, epoch)| *epoch)
    }

    /// Returns the epoch of a record.
    pub fn epoch_of(&self, id: TransId) -> i32 {
        self.0.iter().rfind(|(first, _)| *first <= id).map_or(0, |(_, epoch)| *epoch)
    }

    /// Returns the first record with an epoch greater than `epoch`. A client that read beyond that point within `epoch`
    /// has read records that were rolled back.
    pub fn end_of(&self, epoch: i32) -> Option<TransId> {
        self.0.iter().find(|(_, candidate)| *candidate > epoch).map(|(first, _)| *first)
    }
}
