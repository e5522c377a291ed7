//! `Deletions`: what was removed from a stream for good. Each field only grows, so two copies merge by union.
//!
//! The ids are those of sealed records. An unsealed id can belong to different records in two copies of a log.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::time::{Duration, UNIX_EPOCH};

use rtrans::{Reader, TransId};
use sealer::PastDrop;
use serde::{Deserialize, Serialize};

use crate::id_set::IdSet;
use crate::log::damage::append_time;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Deletions {
    pub(crate) erased: IdSet,
    /// The last erased record of each timeline. It identifies the records if the table has lost its notes on them.
    pub(crate) erased_on: BTreeMap<u64, u64>,
    /// The size of `erased` when the table last had none of those rows. If it is lower, an erasure is unfinished.
    pub(crate) applied: u64,
    /// The value of `StreamMetadata::erased_upto` for which `erased` has been migrated.
    pub(crate) listed_upto: u64,
    /// The records up to this one must leave the log, because they have the values of a dropped column.
    pub(crate) purged_upto: u64,
    pub(crate) drops: Vec<EndedDrop>,
    /// The table-only records that were trimmed early. A consumer that stands among them has missed nothing.
    #[serde(default, skip_serializing_if = "IdSet::is_empty")]
    pub(crate) table_only: IdSet,
}

/// A drop of a column that is accepted again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct EndedDrop {
    /// When it ended, which tells it from another drop of the same records.
    pub(crate) at_ms: u64,
    /// Whether it was taken from the table's schema, so that a directory can have known it without listing it.
    pub(crate) is_from_schema: bool,
    pub(crate) range: PastDrop,
}

impl Deletions {
    pub(crate) fn is_empty(&self) -> bool {
        *self == Deletions::default()
    }

    pub(crate) fn union(&self, other: &Deletions) -> Deletions {
        let new_drops = other.drops.iter().filter(|drop| !self.drops.contains(drop));
        let mut erased_on = self.erased_on.clone();
        for (timeline, last) in &other.erased_on {
            erased_on.insert(*timeline, *last.max(self.erased_on.get(timeline).unwrap_or(last)));
        }
        Deletions {
            erased_on,
            erased: self.erased.union(&other.erased),
            applied: self.applied.max(other.applied),
            listed_upto: self.listed_upto.max(other.listed_upto),
            purged_upto: self.purged_upto.max(other.purged_upto),
            drops: self.drops.iter().chain(new_drops).cloned().collect(),
            table_only: self.table_only.union(&other.table_only),
        }
    }

    pub(crate) fn past_drops(&self) -> Vec<PastDrop> {
        self.drops.iter().map(|drop| drop.range.clone()).collect()
    }

    /// Returns the highest id that a deletion refers to. No new record may get it, or a lower one.
    pub(crate) fn last_id(&self) -> u64 {
        self.drops.iter().map(|drop| drop.range.last_record).chain(self.erased.last()).max().unwrap_or(0)
    }

    /// Returns the drops that ended without the knowledge of a directory with the deletions `known`, whose `log` has
    /// diverged at the record `first_own`. All of its records were sent before their end.
    pub(crate) fn drops_missed_by(
        &self,
        known: &Deletions,
        log: &Reader,
        first_own: TransId,
    ) -> Vec<PastDrop> {
        let mut missed = Vec::new();
        for drop in &self.drops {
            let is_listed =
                known.drops.iter().any(|own| own.at_ms == drop.at_ms && own.range.covers(&drop.range));
            let is_missed = match (drop.range.last_record + 1).cmp(&first_own.get()) {
                Ordering::Less => false,
                Ordering::Equal if drop.is_from_schema => append_time(log, first_own)
                    .is_some_and(|at| at < UNIX_EPOCH + Duration::from_millis(drop.at_ms)),
                _ => true,
            };
            if is_missed && !is_listed {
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
        let erased_on = self.erased_on.iter().map(|(timeline, last)| (*timeline, limit(*last))).collect();
        let mut drops = self.drops.clone();
        for drop in &mut drops {
            drop.range.last_record = limit(drop.range.last_record);
        }
        Deletions {
            applied: self.applied.min(erased.len()),
            erased,
            erased_on,
            listed_upto: self.listed_upto,
            purged_upto: limit(self.purged_upto),
            drops,
            table_only: self.table_only.without(&self.table_only.within(first..last + 1)),
        }
    }
}
