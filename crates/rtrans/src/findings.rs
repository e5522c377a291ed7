//! `Findings`: what a check of a whole log reports.

use std::fmt;

use crate::error::Corruption;
use crate::ids::TransId;

/// The result of reading a whole log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Findings {
    /// Everything that differs from what was written or is worth knowing, in the order in which it was found.
    pub list: Vec<Finding>,
    /// The first record and the last, or `None` if there are no records.
    pub ids: Option<(TransId, TransId)>,
    /// How many records were read and verified.
    pub records: u64,
    /// How many data files were read.
    pub files: u64,
    /// How many bytes they have.
    pub bytes: u64,
}

/// One thing that differs from what was written, or is worth knowing.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Finding {
    /// What it means for the log.
    pub severity: Severity,
    /// What it is about.
    pub kind: FindingKind,
    /// Where it is, which records it concerns, and what was found.
    pub at: Corruption,
    /// For damage to records: the first missing id, and the first id after it that exists. Both are equal if
    /// the damaged bytes contained no record.
    pub(crate) gap: Option<(u64, u64)>,
}

/// What a finding means for the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// Nothing is wrong: a crash or an earlier repair has left the log like this.
    Note,
    /// Nothing is lost: the file can be rebuilt, or is corrected when a writer opens the log.
    Mendable,
    /// Something can no longer be read.
    Damage,
}

impl Severity {
    /// Returns its name: `note`, `mendable` or `damage`.
    pub fn name(self) -> &'static str {
        match self {
            Severity::Note => "note",
            Severity::Mendable => "mendable",
            Severity::Damage => "damage",
        }
    }
}

/// What a finding is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum FindingKind {
    /// Records that cannot be read.
    Records,
    /// Records that an earlier repair has given up.
    KnownGap,
    /// An unfinished write at the end. Nothing in it had been acknowledged as durable.
    TornTail,
    /// A file that is used to find records, and can be rebuilt from them.
    Index,
    /// A consumer's position.
    Position,
    /// The parameters.
    Metadata,
}

impl FindingKind {
    /// Returns its name, such as `torn tail`.
    pub fn name(self) -> &'static str {
        match self {
            FindingKind::Records => "records",
            FindingKind::KnownGap => "known gap",
            FindingKind::TornTail => "torn tail",
            FindingKind::Index => "index",
            FindingKind::Position => "position",
            FindingKind::Metadata => "metadata",
        }
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}: {}", self.severity.name(), self.kind.name(), self.at)
    }
}

/// The progress of a check.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CheckProgress {
    /// Bytes of data files that were already read.
    pub bytes_done: u64,
    /// Bytes of all data files.
    pub bytes_all: u64,
}

impl Findings {
    /// Returns true if every record that was ever durable can be read, except those that a repair has given
    /// up.
    pub fn is_sound(&self) -> bool {
        self.worst() < Some(Severity::Damage)
    }

    /// Returns the highest severity that was found, or `None` if nothing was found.
    pub fn worst(&self) -> Option<Severity> {
        self.list.iter().map(|finding| finding.severity).max()
    }
}
