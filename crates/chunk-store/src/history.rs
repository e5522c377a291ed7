//! `History`: which records of which logs are sealed in a store. It is stored in the timeline note of the last sealed
//! chunk, so that a restored or rolled-back log can find its first unsealed record. Pure.
//!
//! A timeline is the records that one writer appends between two rollbacks, and records are sealed in order. So one
//! high-water mark for each timeline says which of its records are sealed, in the original log and in every copy of it.

use std::collections::BTreeMap;

use rtrans::{Place, TransId};
use serde::{Deserialize, Serialize};

/// How many timelines are remembered: as many as a log remembers.
const TIMELINES_MAX: usize = 1024;

/// The sealed records, by their timelines.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct History {
    /// `sealed` is complete from this timeline on. If a timeline is missing from `sealed` and is at least this, it
    /// has no sealed records. If it is lower, nothing is known about it.
    known_from: u64,
    /// Maps each timeline to the log id of its last sealed record.
    sealed: BTreeMap<u64, u64>,
}

impl Default for History {
    /// Returns the history of which nothing is known.
    fn default() -> History {
        History { known_from: u64::MAX, sealed: BTreeMap::new() }
    }
}

/// The timelines of one log, and its end.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Timelines<'a> {
    /// The first record id and the number of each timeline, oldest first.
    pub(crate) starts: &'a [Place],
    /// The id of the next record.
    pub(crate) next: TransId,
}

/// The records that a log has of one timeline, from `first` to `last` inclusive.
struct Span {
    timeline: u64,
    first: u64,
    last: u64,
}

impl Timelines<'_> {
    /// Returns the records of each timeline that has any.
    fn spans(self) -> impl Iterator<Item = Span> {
        let ends = self.starts.iter().skip(1).map(|start| start.id).chain([self.next]);
        let spans = self.starts.iter().zip(ends).map(move |(start, end)| (start, end.min(self.next)));
        spans.filter(|(start, end)| start.id < *end).map(|(start, end)| Span {
            timeline: start.timeline(),
            first: start.id.get(),
            last: end.get() - 1,
        })
    }
}

impl History {
    /// Returns the history that follows from the last sealed record alone, which is all that earlier releases stored.
    /// No later timeline can have a sealed record.
    pub(crate) fn of_last(last: Place) -> History {
        History { known_from: last.timeline(), sealed: BTreeMap::from([(last.timeline(), last.id.get())]) }
    }

    /// Returns a copy of this history in which all records of `log` are sealed too. `is_only_log` says that the store
    /// has no records of any other log.
    pub(crate) fn with(&self, log: Timelines<'_>, is_only_log: bool) -> History {
        let mut sealed = self.sealed.clone();
        for Span { timeline, last, .. } in log.spans() {
            let last_sealed = sealed.entry(timeline).or_default();
            *last_sealed = last.max(*last_sealed);
        }

        // The log remembers all of its timelines from this one on.
        let log_known_from = match log.spans().next() {
            Some(Span { first: 1, .. }) => 1,
            // The first records are older than all timelines that the log remembers.
            Some(span) => span.timeline,
            None if log.next == TransId::FIRST => 1,
            None => u64::MAX,
        };
        let mut known_from = if is_only_log { log_known_from } else { log_known_from.max(self.known_from) };

        while sealed.len() > TIMELINES_MAX {
            let forgotten_timeline = sealed.pop_first().map_or(0, |(timeline, _)| timeline);
            known_from = known_from.max(forgotten_timeline.saturating_add(1));
        }
        History { known_from, sealed }
    }

    /// Merges another history that was stored for the same chunk.
    pub(crate) fn merge(mut self, other: &History) -> History {
        for (timeline, last) in &other.sealed {
            let last_sealed = self.sealed.entry(*timeline).or_default();
            *last_sealed = (*last).max(*last_sealed);
        }
        History { known_from: self.known_from.min(other.known_from), ..self }
    }

    /// Returns the last sealed record of each timeline.
    pub(crate) fn into_sealed(self) -> BTreeMap<u64, u64> {
        self.sealed
    }

    /// Returns the id in a log before which all records are known to be sealed.
    pub(crate) fn sealed_before(&self, log: Timelines<'_>) -> TransId {
        let last_sealed_ids =
            log.spans().filter_map(|span| Some(span.last.min(*self.sealed.get(&span.timeline)?)));
        TransId::after(last_sealed_ids.max().and_then(TransId::new))
    }

    /// Returns the first record of a log that is not sealed. `None` if this history cannot prove which one it
    /// is.
    pub(crate) fn first_unsealed(&self, log: Timelines<'_>) -> Option<TransId> {
        let candidate = self.sealed_before(log);
        let is_known = |timeline: u64| timeline >= self.known_from || self.sealed.contains_key(&timeline);
        let span = log.spans().find(|span| (span.first..=span.last).contains(&candidate.get()));
        (candidate == log.next || span.is_some_and(|span| is_known(span.timeline))).then_some(candidate)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(number: u64) -> TransId {
        TransId::new(number).unwrap()
    }

    /// Calls `work` with a log of these timelines, given as their first records and numbers.
    fn log<T>(starts: &[(u64, u64)], last: u64, work: impl FnOnce(Timelines<'_>) -> T) -> T {
        let starts: Vec<Place> =
            starts.iter().map(|(first, timeline)| Place::new(id(*first), *timeline)).collect();
        work(Timelines { starts: &starts, next: id(last + 1) })
    }

    fn first_unsealed(history: &History, starts: &[(u64, u64)], last: u64) -> Option<u64> {
        log(starts, last, |log| history.first_unsealed(log)).map(TransId::get)
    }

    #[test]
    fn every_copy_of_a_log_knows_where_its_own_records_begin() {
        let sealed = log(&[(1, 10), (84, 20), (91, 30)], 100, |log| History::default().with(log, true));
        assert_eq!(first_unsealed(&sealed, &[(1, 10), (84, 20), (91, 30)], 120), Some(101), "the same log");
        assert_eq!(first_unsealed(&sealed, &[(1, 10), (84, 20)], 85), Some(86), "a backup");
        assert_eq!(first_unsealed(&sealed, &[(1, 10), (84, 20), (86, 40)], 120), Some(86), "appended to");
        assert_eq!(first_unsealed(&sealed, &[(1, 10), (51, 40)], 60), Some(51), "rolled back");
        assert_eq!(first_unsealed(&sealed, &[(1, 5)], 30), Some(1), "another log, even an older one");
        assert_eq!(first_unsealed(&sealed, &[], 0), Some(1), "an empty log");
        assert_eq!(first_unsealed(&sealed, &[], 30), None, "a log without timelines");
    }

    #[test]
    fn the_records_of_an_earlier_log_stay_known() {
        let one = log(&[(1, 10)], 100, |log| History::default().with(log, true));
        let both = log(&[(1, 50)], 30, |log| one.with(log, false));
        assert_eq!(first_unsealed(&both, &[(1, 10)], 110), Some(101));
        assert_eq!(first_unsealed(&both, &[(1, 50)], 40), Some(31));
    }

    #[test]
    fn the_last_place_alone_proves_only_what_came_with_it_or_later() {
        let sealed = History::of_last(Place::new(id(100), 30));
        assert_eq!(first_unsealed(&sealed, &[(1, 10), (91, 30), (96, 40)], 120), Some(96));
        assert_eq!(first_unsealed(&sealed, &[(1, 40)], 30), Some(1));
        assert_eq!(first_unsealed(&sealed, &[(1, 10), (86, 40)], 120), None);
    }

    #[test]
    fn a_forgotten_timeline_is_not_taken_for_an_unsealed_one() {
        let starts: Vec<(u64, u64)> = (1..=2000).map(|number| (number, number)).collect();
        let sealed = log(&starts, 2000, |log| History::default().with(log, true));
        assert_eq!(sealed.sealed.len(), TIMELINES_MAX);
        assert_eq!(first_unsealed(&sealed, &starts[..500], 500), None);
        assert_eq!(first_unsealed(&sealed, &starts[..1500], 1500), Some(1501));
    }
}
