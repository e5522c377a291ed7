//! The leader epochs by which Kafka's clients notice that a log has gone back. Pure.
//!
//! An epoch has to grow also when a machine is lost with all that it knew, so it is a time. Records have that of their timeline.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rtrans::{Reader, TransId};

/// Epochs count half seconds from the year 2026 on, which lasts until 2060.
const BEGINNING_MICROS: u64 = 1_767_225_600_000_000;
const MICROS_IN_EPOCH: u64 = 500_000;

/// The number of a timeline is up to a second later than its time.
pub(super) const TIMELINE_AHEAD: Duration = Duration::from_secs(2);

/// Where each epoch of a log's records begins. Both numbers grow from one to the next.
#[derive(Clone, Debug, Default)]
pub struct Epochs(Vec<(TransId, i32)>);

fn epoch_at(micros: u64) -> i32 {
    (micros.saturating_sub(BEGINNING_MICROS) / MICROS_IN_EPOCH).try_into().unwrap_or(i32::MAX)
}

/// Returns an epoch that is later than those of all timelines which have begun by this time.
pub(crate) fn epoch_after(time: SystemTime) -> i32 {
    let since = time.duration_since(UNIX_EPOCH).unwrap_or_default() + TIMELINE_AHEAD;
    epoch_at(since.as_micros().try_into().unwrap_or(u64::MAX))
}

impl Epochs {
    pub(crate) fn of(log: &Reader) -> Epochs {
        let next = |last: &mut i32, place: rtrans::Place| {
            *last = epoch_at(place.timeline()).max(last.saturating_add(1));
            Some((place.id, *last))
        };
        Epochs(log.timelines().into_iter().scan(0, next).collect())
    }

    pub(crate) fn last(&self) -> i32 {
        self.0.last().map_or(0, |(_, epoch)| *epoch)
    }

    /// Returns the epoch of a record.
    pub fn of_record(&self, id: TransId) -> i32 {
        self.0.iter().rfind(|(first, _)| *first <= id).map_or(0, |(_, epoch)| *epoch)
    }

    /// Returns the first record of a later epoch than this one. A reader who has come further in this one has read records that are gone.
    pub fn end_of(&self, epoch: i32) -> Option<TransId> {
        self.0.iter().find(|(_, own)| *own > epoch).map(|(first, _)| *first)
    }
}
