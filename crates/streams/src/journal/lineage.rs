//! `Lineage`: whose changes a journal or a data directory contains. Pure.
//!
//! Positions alone cannot tell that: after a store is restored from a copy, other servers use the same claim numbers
//! and entry numbers again.

use serde::{Deserialize, Serialize};

use crate::journal::image::JournalPosition;

/// How many owners a lineage remembers. A directory that has been away for longer cannot prove its descent.
const POINTS_MAX: usize = 256;

/// The entries of one owner, up to and including `entry`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Point {
    pub(crate) claim: u64,
    /// The unique id of the claim.
    pub(crate) owner: String,
    pub(crate) entry: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Lineage {
    /// One point for each owner, oldest first.
    points: Vec<Point>,
    /// The claims below this number were continued by a version that recorded no lineage.
    unrecorded_before: u64,
}

impl Point {
    pub(crate) fn new(position: JournalPosition, owner: &str) -> Point {
        Point { claim: position.claim, owner: owner.to_owned(), entry: position.number }
    }
}

impl Lineage {
    /// Returns the lineage of something that a version without lineage has written.
    pub(crate) fn unrecorded(last: Point) -> Lineage {
        Lineage { unrecorded_before: last.claim, points: vec![last] }
    }

    pub(crate) fn last(&self) -> Option<&Point> {
        self.points.last()
    }

    pub(crate) fn includes(&self, point: &Point) -> bool {
        self.points.iter().any(|known| known.owner == point.owner && known.entry >= point.entry)
    }

    /// Returns whether `point` is from the time before lineage was recorded, so that nothing here can include it.
    pub(crate) fn is_unrecorded(&self, point: &Point) -> bool {
        point.claim < self.unrecorded_before
    }

    /// Adds a point as the newest one.
    pub(crate) fn with(mut self, mut point: Point) -> Lineage {
        if let Some(index) = self.points.iter().position(|known| known.owner == point.owner) {
            point.entry = point.entry.max(self.points.remove(index).entry);
        }
        self.points.push(point);
        self.points.drain(..self.points.len().saturating_sub(POINTS_MAX));
        self
    }

    /// Adds everything that `newer` includes.
    pub(crate) fn with_all(mut self, newer: &Lineage) -> Lineage {
        self.unrecorded_before = self.unrecorded_before.max(newer.unrecorded_before);
        newer.points.iter().cloned().fold(self, Lineage::with)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn point(claim: u64, owner: &str, entry: u64) -> Point {
        Point { claim, owner: owner.to_owned(), entry }
    }

    #[test]
    fn a_higher_number_of_another_history_proves_nothing() {
        let lineage = Lineage::default().with(point(1, "a", 5)).with(point(3, "b", 9));
        assert!(lineage.includes(&point(1, "a", 5)) && lineage.includes(&point(3, "b", 2)));
        assert!(!lineage.includes(&point(1, "a", 6)));
        assert!(!lineage.includes(&point(2, "c", 1)) && !lineage.includes(&point(3, "c", 1)));
    }

    #[test]
    fn the_oldest_owners_are_forgotten_and_never_assumed() {
        let points = (0..=POINTS_MAX as u64).map(|claim| point(claim, &claim.to_string(), 1));
        let lineage = points.fold(Lineage::default(), Lineage::with);
        assert!(lineage.includes(&point(1, "1", 1)));
        assert!(!lineage.includes(&point(0, "0", 1)) && !lineage.is_unrecorded(&point(0, "0", 1)));
    }
}
