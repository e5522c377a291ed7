//! Compares the records that are left after a fault with those that were acknowledged, and describes the
//! result.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use super::child::{Talker, Word};
use crate::Outcome;

/// The records and reports of a second process that opens the log.
#[derive(Debug, Default)]
pub(super) struct Survey {
    right: BTreeSet<u64>,
    wrong: u64,
    damage: Vec<String>,
    /// Why nothing could be read: an error, a panic or a hang.
    refused: Option<String>,
}

impl Survey {
    /// Opens the log in a second process, and reads it.
    pub(super) fn take(engine: &str, dir: &Path, last: u64) -> Outcome<Survey> {
        let mut survey = Survey::default();
        let mut talker = Talker::read(engine, dir, last)?;
        loop {
            match talker.word()? {
                Word::Record(number) => drop(survey.right.insert(number)),
                Word::Wrong => survey.wrong += 1,
                Word::Damage(text) => survey.damage.push(text),
                Word::Refused(text) => survey.refused = Some(format!("does not open: {text}")),
                Word::Panic(text) => survey.refused = Some(format!("panics: {text}")),
                Word::Hung => survey.refused = Some("hangs".to_owned()),
                Word::Ended if survey.refused.is_none() => survey.refused = Some("crashes".to_owned()),
                Word::Ready | Word::Failed(..) => {}
                Word::Done | Word::Ended => return Ok(survey),
            }
            if survey.refused.as_deref() == Some("hangs") {
                return Ok(survey);
            }
        }
    }

    /// Compares the result with the records that must all be there.
    pub(super) fn judge(&self, wanted: &BTreeSet<u64>) -> Found {
        if let Some(reason) = &self.refused {
            return Found { kind: Kind::Refused, lost: wanted.len(), example: reason.clone() };
        }
        let lost = wanted.difference(&self.right).count();
        let kind = match (self.wrong, lost, self.damage.is_empty()) {
            (1.., ..) => Kind::Wrong,
            (0, 0, _) => Kind::Whole,
            (0, _, true) => Kind::Silent,
            (0, _, false) => Kind::Reported,
        };
        Found { kind, lost, example: self.damage.first().cloned().unwrap_or_default() }
    }
}

/// The results of a comparison.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    /// All records are there.
    Whole,
    /// Records are missing, and the engine reports that. The others are there.
    Reported,
    /// The engine does not open, panics or hangs.
    Refused,
    /// Records are missing, and the engine does not report that.
    Silent,
    /// The engine returns bytes that were never appended.
    Wrong,
}

#[derive(Debug, Clone)]
pub(super) struct Found {
    pub(super) kind: Kind,
    pub(super) lost: usize,
    example: String,
}

/// The comparisons for one fault and one engine.
#[derive(Debug, Default)]
pub(super) struct Tally {
    of: BTreeMap<Kind, Vec<Found>>,
}

impl Tally {
    pub(super) fn add(&mut self, found: Found) {
        self.of.entry(found.kind).or_default().push(found);
    }

    /// Whether all results are of these kinds.
    pub(super) fn is_only(&self, kinds: &[Kind]) -> bool {
        self.of.keys().all(|kind| kinds.contains(kind))
    }

    /// Returns the most records that one fault destroyed, without the logs that do not open.
    pub(super) fn lost_max(&self) -> usize {
        let lost = self.of.iter().filter(|(kind, _)| **kind != Kind::Refused).flat_map(|(_, found)| found);
        lost.map(|found| found.lost).max().unwrap_or_default()
    }

    /// Describes all results, the worst first.
    pub(super) fn text(&self) -> String {
        let parts = self.of.iter().rev().map(|(kind, found)| {
            let lost = found.iter().map(|found| found.lost);
            let least = lost.clone().min().unwrap_or_default();
            let most = lost.max().unwrap_or_default();
            let lost = if least == most { most.to_string() } else { format!("{least} to {most}") };
            let example = found.first().map(|found| found.example.as_str()).unwrap_or_default();
            let words = match kind {
                Kind::Whole => "all there".to_owned(),
                Kind::Reported => format!("{lost} lost and reported, the rest read (`{example}`)"),
                Kind::Refused => format!("nothing can be read (`{example}`)"),
                Kind::Silent => format!("{lost} lost, nothing said"),
                Kind::Wrong => format!("wrong bytes returned, {lost} lost"),
            };
            format!("{}x {words}", found.len())
        });
        parts.collect::<Vec<_>>().join("; ")
    }
}
