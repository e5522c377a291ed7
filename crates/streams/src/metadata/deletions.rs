//! `Deletions`: what was removed from a stream for good. Each field only grows, so two copies merge by union. Pure.
//!
//! The ids are those of sealed records. An unsealed id can belong to different records in two copies of a log.

use sealer::PastDrop;
use serde::{Deserialize, Serialize};

use crate::id_set::IdSet;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Deletions {
    pub(crate) erased: IdSet,
    /// The size of `erased` when the table last had none of those rows. If it is lower, an erasure is unfinished.
    pub(crate) applied: u64,
    /// The value of `StreamMetadata::erased_upto` for which `erased` has been migrated.
    pub(crate) listed_upto: u64,
    /// The records up to this one must leave the log, because they have the values of a dropped column.
    pub(crate) purged_upto: u64,
    pub(crate) drops: Vec<EndedDrop>,
}

/// A drop of a column that is accepted again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct EndedDrop {
    /// When it ended, which tells it from another drop of the same records. 0 if it was taken from the table's schema.
    pub(crate) at_ms: u64,
    pub(crate) range: PastDrop,
}

impl Deletions {
    pub(crate) fn is_empty(&self) -> bool {
        *self == Deletions::default()
    }

    pub(crate) fn union(&self, other: &Deletions) -> Deletions {
        let new_drops = other.drops.iter().filter(|drop| !self.drops.contains(drop));
        Deletions {
            erased: self.erased.union(&other.erased),
            applied: self.applied.max(other.applied),
            listed_upto: self.listed_upto.max(other.listed_upto),
            purged_upto: self.purged_upto.max(other.purged_upto),
            drops: self.drops.iter().chain(new_drops).cloned().collect(),
        }
    }

    pub(crate) fn past_drops(&self) -> Vec<PastDrop> {
        self.drops.iter().map(|drop| drop.range.clone()).collect()
    }

    /// Returns the highest id that a deletion refers to. No new record may get it, or a lower one.
    pub(crate) fn last_id(&self) -> u64 {
        self.drops.iter().map(|drop| drop.range.last_record).chain(self.erased.last()).max().unwrap_or(0)
    }

    /// Returns the drops that ended without the knowledge of a directory with the deletions `known`, whose history has
    /// diverged at the record `first_own`. All of its records were sent before their end.
    pub(crate) fn drops_missed_by(&self, known: &Deletions, first_own: u64) -> Vec<PastDrop> {
        let mut missed = Vec::new();
        for drop in &self.drops {
            let is_known =
                known.drops.iter().any(|own| own.at_ms == drop.at_ms && own.range.covers(&drop.range));
            // Earlier versions did not list drops, so a directory may know one that ended just before the divergence.
            if !is_known && drop.range.last_record + u64::from(drop.at_ms > 0) >= first_own {
                let mut range = drop.range.clone();
                range.last_record = u64::MAX;
                missed.push(range);
            }
        }
        missed
    }

    /// Returns these deletions without those of the records from `first` to `last`, whose ids others will get.
    pub(crate) fn without_ids(&self, first: u64, last: u64) -> Deletions {
        let limit = |id: u64| if (first..=last).contains(&id) { first - 1 } else { id };
        let erased = self.erased.without(&self.erased.within(first..last + 1));
        let mut drops = self.drops.clone();
        for drop in &mut drops {
            drop.range.last_record = limit(drop.range.last_record);
        }
        Deletions {
            applied: self.applied.min(erased.len()),
            erased,
            listed_upto: self.listed_upto,
            purged_upto: limit(self.purged_upto),
            drops,
        }
    }
}
