//! `RecoveredRun`: which records a recovery has appended again, and where. Pure.
//!
//! A record's identity is the place (id and timeline) of its first append. A run is stored before its copies are written,
//! and they get a timeline of their own. So it stays true after any crash, and runs merge by union: a history has exactly
//! those copies whose ids it has on that timeline.

use rtrans::{Place, TransId};
use serde::{Deserialize, Serialize};

use crate::id_set::IdSet;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct RecoveredRun {
    /// The timeline of the original records, and their first and last id.
    pub(crate) timeline: u64,
    pub(crate) first: u64,
    pub(crate) last: u64,
    /// Those that are copied, in order. The others are erased, retried elsewhere, or replaced by a newer value.
    pub(crate) copied: IdSet,
    pub(crate) erased: IdSet,
    /// The record that precedes the copies, or 0, and its timeline.
    pub(crate) after: u64,
    pub(crate) after_timeline: u64,
    /// The timeline of the copies.
    pub(crate) onto: u64,
}

/// Whether a history has a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Presence {
    Missing,
    LeftOut,
    At(u64),
}

impl RecoveredRun {
    /// Returns the original of the record at `place`, if that is one of this run's copies.
    pub(crate) fn original_of(&self, place: Place) -> Option<Place> {
        if place.timeline() != self.onto {
            return None;
        }
        let id = self.copied.nth(place.id.get().checked_sub(self.after + 1)?)?;
        Some(Place::new(TransId::new(id)?, self.timeline))
    }

    /// Returns what this run has made of a record, in a history whose last id on each timeline is `last_of`.
    pub(crate) fn find(&self, original: Place, last_of: impl Fn(u64) -> u64) -> Presence {
        let id = original.id.get();
        if original.timeline() != self.timeline || !(self.first..=self.last).contains(&id) {
            return Presence::Missing;
        }
        let copies = self.copied.count_in(0..id + 1);
        let timeline = if copies == 0 { self.after_timeline } else { self.onto };
        let is_reached = last_of(timeline) >= self.after + copies;
        if is_reached && self.copied.contains(id) {
            Presence::At(self.after + copies)
        } else if is_reached || self.erased.contains(id) {
            Presence::LeftOut
        } else {
            Presence::Missing
        }
    }
}
