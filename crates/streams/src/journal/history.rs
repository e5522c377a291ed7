//! `LocalHistory`: the lineage of the data directory, and how it relates to that of a journal.
//!
//! The file `lineage.json` has the history as of the last start. `LocalPosition` continues it.

use std::path::Path;

use chunk_store::checksum;
use serde::{Deserialize, Serialize};
use versioned::Format;

use crate::error::Error;
use crate::journal::image::JournalPosition;
use crate::journal::lineage::{Lineage, Point};
use crate::journal::load::{LoadedJournal, owner_id};
use crate::journal::local_position::LocalPosition;
use crate::metadata::ballast;
use crate::metadata::claim::Claims;
use crate::metadata::dir::{StreamsDir, to_json};
use crate::metadata::identity::Identity;

const FILE: &str = "lineage.json";

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct LocalHistory {
    /// Every journal entry whose changes the directory has.
    pub(super) lineage: Lineage,
    /// The newest entry that a journal needs to have all of the directory's committed changes.
    pub(super) committed: Option<Point>,
}

impl LocalHistory {
    /// Reads the history of a directory that is at `position`.
    pub(super) fn read(
        dir: &StreamsDir,
        position: LocalPosition,
        claims: &Claims,
    ) -> Result<LocalHistory, Error> {
        if position == LocalPosition::EMPTY {
            return Ok(LocalHistory::default());
        }
        let history = match dir.read_intact(Format::new("lineage file", 1), Path::new(FILE))? {
            Some(history) => history,
            None => LocalHistory::from_claim(dir, position.end.claim, claims)?,
        };
        // The claims differ if a start has crashed between writing the two files.
        let Some(own) = history.lineage.last().filter(|own| own.claim == position.end.claim).cloned() else {
            return Ok(history);
        };
        let committed = (position.committed > 0).then(|| Point { entry: position.committed, ..own.clone() });
        Ok(LocalHistory {
            lineage: history.lineage.with(Point { entry: position.end.number, ..own }),
            committed: committed.or(history.committed),
        })
    }

    /// Reconstructs the history of a directory without `lineage.json` from the number of its claim.
    fn from_claim(dir: &StreamsDir, number: u64, claims: &Claims) -> Result<LocalHistory, Error> {
        if number == 0 {
            return Ok(LocalHistory::default());
        }
        let start = JournalPosition { claim: number, number: 0 };
        let claim = claims.read(number)?;
        let own_ids = Identity::read_from_disk(dir.disk())?.unwrap_or_default().claim_ids;
        let lineage = match claim.as_ref().filter(|claim| !claim.predates_lineage()) {
            None => Lineage::unrecorded(Point::new(start, &owner_id(number, claim.as_ref()))),
            Some(claim) if own_ids.contains(&claim.owner) => {
                Lineage::default().with(Point::new(start, &claim.owner))
            }
            // The store has another server's claim under this number, so none of its journals has these entries.
            Some(_) => Lineage::default().with(Point::new(start, "unknown")),
        };
        Ok(LocalHistory { committed: lineage.last().cloned(), lineage })
    }

    pub(super) fn save(&self, dir: &StreamsDir) -> Result<(), Error> {
        Ok(ballast::publish_file(dir.disk(), Path::new(FILE), &checksum::add(&to_json(self)?))?)
    }

    /// Returns whether the directory has every change of the journal.
    pub(super) fn includes(&self, journal: &LoadedJournal) -> bool {
        self.lineage.includes(&journal.last)
            || (journal.predates_lineage && self.lineage.is_unrecorded(&journal.last))
    }

    /// Returns whether a journal with this lineage has every committed change of the directory.
    ///
    /// Earlier versions recorded no lineage. For their time, it is enough that the store has the directory's claim.
    pub(super) fn is_included_in(&self, lineage: &Lineage, claims: &Claims) -> Result<bool, Error> {
        let Some(committed) = &self.committed else { return Ok(true) };
        if lineage.includes(committed) {
            return Ok(true);
        }
        Ok(lineage.is_unrecorded(committed)
            && claims.read(committed.claim)?.is_some_and(|claim| claim.owner == committed.owner))
    }
}
