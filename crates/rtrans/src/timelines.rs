//! Timelines, as in Postgres: they distinguish records that had the same id. An id is reused after a rollback, and
//! copies of a log use the same ids.
//!
//! Each rollback begins a timeline. In format 2, so does the first append of a writer after it opened the log. Each
//! timeline therefore has one writer, which uses each id once. A consumer position stores the timeline on which it was
//! read. However old the position is, it is valid up to the record at which a later timeline *forked* (began).

use std::sync::atomic::{AtomicU64, Ordering};

use arc_swap::ArcSwap;

use crate::ids::{Place, TransId, unique_number};

/// How many forks are retained. Older rollbacks are merged into one, so a consumer that missed them may be reset
/// further than necessary.
const FORKS_MAX: usize = 1024;

/// The point at which a timeline began.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Fork {
    /// The number of the timeline. Later ones have higher numbers, even after a backup was restored. 0 is the
    /// time before the first timeline.
    pub(crate) timeline: u64,
    /// The last record that the new timeline shares with earlier ones.
    pub(crate) after: u64,
    /// True if it began with a rollback. Otherwise it began when a writer opened the log, and no records were
    /// removed.
    pub(crate) is_rollback: bool,
}

/// The result of a divergence check: how the log relates to a record identified by its place.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[doc(alias = "divergence")]
pub enum Likeness {
    /// The log has not diverged: it still has the record, and all earlier records are the same.
    Same,
    /// The log has diverged: it matches up to this record, and has other records after it. `None`: no record is in
    /// common.
    Until(Option<TransId>),
    /// This log never had the record. The record belongs to another log, or to a copy of this one that was appended to
    /// separately.
    Other,
}

/// The timeline history of a log: its most recent forks.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Timelines {
    /// In the order in which they began. A replica also has the timeline numbers of the log that it follows, so the
    /// numbers need not ascend.
    pub(crate) forks: Vec<Fork>,
}

impl Timelines {
    /// Returns the timeline of new records.
    pub(crate) fn current(&self) -> u64 {
        self.forks.last().map_or(0, |fork| fork.timeline)
    }

    /// Returns the last record of `timeline` that has survived all later rollbacks, or `None` if there was no rollback.
    pub(crate) fn rolled_back_to(&self, timeline: u64) -> Option<u64> {
        self.forks_after(timeline).filter(|fork| fork.is_rollback).map(|fork| fork.after).min()
    }

    /// Returns the forks after `timeline`. For an unknown timeline, these are the forks with higher numbers.
    fn forks_after(&self, timeline: u64) -> impl Iterator<Item = &Fork> {
        let known_index = self.index_of(timeline);
        let start = known_index.map_or(0, |known_index| known_index.saturating_add(1));
        let forks = self.forks.get(start..).unwrap_or_default();
        forks.iter().filter(move |fork| known_index.is_some() || fork.timeline > timeline)
    }

    fn index_of(&self, timeline: u64) -> Option<usize> {
        self.forks.iter().rposition(|fork| fork.timeline == timeline)
    }

    /// Returns true if a timeline is newer than all that this log knows, because the log was restored from a
    /// backup.
    pub(crate) fn is_ahead(&self, timeline: u64) -> bool {
        timeline > self.highest()
    }

    pub(crate) fn has(&self, timeline: u64) -> bool {
        self.index_of(timeline).is_some()
    }

    fn highest(&self) -> u64 {
        self.forks.iter().map(|fork| fork.timeline).max().unwrap_or(0)
    }

    /// Returns the timeline of a record that is in the log now, or 0 if it is older than all remembered
    /// timelines.
    pub(crate) fn of(&self, id: u64) -> u64 {
        // A new timeline replaces all those that began at the same record or a later one.
        self.forks.iter().rev().find(|fork| fork.after < id).map_or(0, |fork| fork.timeline)
    }

    /// Checks whether the log has diverged from the record at `place`.
    pub(crate) fn likeness(&self, place: Place) -> Likeness {
        // Timelines up to the oldest retained one may have been evicted, so they are not attributed to another log.
        let oldest_retained =
            if self.forks.len() < FORKS_MAX { 0 } else { self.forks.first().map_or(0, |fork| fork.timeline) };
        if place.timeline > oldest_retained && self.index_of(place.timeline).is_none() {
            return Likeness::Other;
        }
        match self.forks_after(place.timeline).map(|fork| fork.after).min() {
            Some(after) if after < place.id.get() => Likeness::Until(TransId::new(after)),
            _ => Likeness::Same,
        }
    }

    /// Returns the number of the next timeline. It is the time plus a small random number, so that separate
    /// copies of a log, such as a restored backup, do not use the same number.
    pub(crate) fn next(&self, now_micros: u64) -> u64 {
        let jitter = unique_number(now_micros, u64::from(std::process::id())) >> 44;
        now_micros.max(self.highest().saturating_add(1)).saturating_add(jitter)
    }

    /// Returns a new timeline for a rollback to `after`.
    pub(crate) fn fork(&self, after: u64, now_micros: u64) -> Fork {
        Fork { timeline: self.next(now_micros), after, is_rollback: true }
    }

    /// Adds a fork. Adding a known one changes nothing.
    pub(crate) fn add(&mut self, fork: Fork) {
        if fork.timeline == 0 || self.has(fork.timeline) {
            return;
        }
        self.forks.push(fork);
        if self.forks.len() > FORKS_MAX {
            self.merge_oldest();
        }
    }

    /// Merges the two oldest forks into one, which keeps the lowest record to which a rollback went. A fork without a
    /// rollback can be dropped, because it invalidates no consumer position.
    fn merge_oldest(&mut self) {
        let second = self.forks.remove(1);
        let Some(first) = self.forks.first_mut() else { return };
        *first = match (first.is_rollback, second.is_rollback) {
            (true, true) => Fork { after: first.after.min(second.after), ..second },
            (true, false) => *first,
            (false, _) => second,
        };
    }
}

/// A copy of the timelines that readers can load without a lock.
#[derive(Debug, Default)]
pub(crate) struct PublishedTimelines {
    timelines: ArcSwap<Timelines>,
    /// The timeline of new records. Followers check it before each record.
    current: AtomicU64,
}

impl PublishedTimelines {
    /// Publishes `timelines`, if a new one has begun since the last call.
    pub(crate) fn put(&self, timelines: &Timelines) {
        if self.current() != timelines.current() {
            self.timelines.store(timelines.clone().into());
            self.current.store(timelines.current(), Ordering::Release);
        }
    }

    pub(crate) fn current(&self) -> u64 {
        self.current.load(Ordering::Acquire)
    }

    pub(crate) fn get(&self) -> std::sync::Arc<Timelines> {
        self.timelines.load_full()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(forks: &[(u64, u64)]) -> Timelines {
        let mut timelines = Timelines::default();
        for (timeline, after) in forks {
            timelines.add(Fork { timeline: *timeline, after: *after, is_rollback: true });
        }
        timelines
    }

    fn at(id: u64, timeline: u64) -> Place {
        Place { id: TransId::new(id).unwrap(), timeline }
    }

    #[test]
    fn a_position_is_valid_up_to_the_lowest_parting_since() {
        let timelines = of(&[(10, 50), (20, 80), (30, 60), (40, 90)]);
        let parted: Vec<_> =
            [0, 9, 10, 20, 29, 30, 39, 40, 99].map(|timeline| timelines.rolled_back_to(timeline)).into();
        let expected = [50, 50, 60, 60, 60, 90, 90].map(Some);
        assert_eq!(parted[..7], expected);
        assert_eq!((parted[7], parted[8], timelines.current()), (None, None, 40));
    }

    #[test]
    fn a_record_is_known_by_its_place() {
        let timelines = of(&[(10, 50), (20, 80), (30, 60), (40, 90)]);
        assert_eq!([50, 51, 60, 61, 90, 91].map(|id| timelines.of(id)), [0, 10, 10, 30, 30, 40]);
        for id in [1, 50, 51, 60, 61, 90, 91] {
            assert_eq!(timelines.likeness(at(id, timelines.of(id))), Likeness::Same, "{id}");
        }
        let until = |id| Likeness::Until(TransId::new(id));
        let asked = [at(60, 20), at(85, 20), at(55, 0), at(70, 10), at(95, 30)];
        assert_eq!(
            asked.map(|place| timelines.likeness(place)),
            [Likeness::Same, until(60), until(50), until(60), until(90)]
        );
        assert_eq!([15, 41].map(|timeline| timelines.likeness(at(1, timeline))), [Likeness::Other; 2]);
    }

    #[test]
    fn copies_that_were_appended_to_by_themselves_are_told_apart() {
        let opened = |timelines: &mut Timelines, after| {
            let timeline = timelines.next(1000);
            timelines.add(Fork { timeline, after, is_rollback: false });
        };
        let mut one = of(&[(10, 50)]);
        let mut other = one.clone();
        opened(&mut one, 70);
        let shared = at(70, one.of(70));
        assert_eq!((one.likeness(shared), other.likeness(shared)), (Likeness::Same, Likeness::Same));
        assert_eq!(one.rolled_back_to(10), None, "nothing was rolled back");
        let own = at(71, one.of(71));
        assert_eq!((one.likeness(own), other.likeness(own)), (Likeness::Same, Likeness::Other));
        other.add(Fork { timeline: one.current() + 1, after: 65, is_rollback: false });
        assert_eq!(
            (one.likeness(shared), other.likeness(shared)),
            (Likeness::Same, Likeness::Until(TransId::new(65)))
        );
    }

    #[test]
    fn what_is_read_again_changes_nothing() {
        let timelines = of(&[(10, 50), (30, 60)]);
        let mut again = timelines.clone();
        timelines.forks.iter().for_each(|fork| again.add(*fork));
        assert_eq!(again, timelines);
    }

    #[test]
    fn a_long_life_costs_no_more_and_sets_back_too_far_rather_than_not() {
        let forks: Vec<_> = (1..=3000).map(|number| (number, number * 10)).collect();
        let timelines = of(&forks);
        assert_eq!(timelines.forks.len(), FORKS_MAX);
        for timeline in 0..3000 {
            let parted = timelines.rolled_back_to(timeline).unwrap();
            assert!(parted <= (timeline + 1) * 10, "{timeline} parted after {parted}");
        }
        assert_eq!(timelines.rolled_back_to(2990), Some(29_910));
    }

    #[test]
    fn a_log_that_is_opened_often_sets_nobody_back() {
        let mut timelines = of(&[(5, 40), (6, 30), (7, 35)]);
        for number in 8..5000 {
            timelines.add(Fork { timeline: number, after: number * 10, is_rollback: false });
        }
        assert_eq!(timelines.forks.len(), FORKS_MAX);
        assert_eq!(
            [0, 5, 7, 8, 4999].map(|timeline| timelines.rolled_back_to(timeline)),
            [Some(30), Some(30), None, None, None]
        );
    }
}
