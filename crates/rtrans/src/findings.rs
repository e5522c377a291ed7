//! `Findings`: the result of an integrity check of a log.

use std::fmt;

use crate::error::Corruption;
use crate::ids::TransId;

/// The result of an integrity check of a whole log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Findings {
    /// All inconsistencies and informational notes, in the order in which they were found.
    pub list: Vec<Finding>,
    /// The ids of the first and last record, or `None` if there are no records.
    pub ids: Option<(TransId, TransId)>,
    /// The number of records read and verified.
    pub records: u64,
    /// The number of data files (segments) read.
    pub files: u64,
    /// The total size of the data files read, in bytes.
    pub bytes: u64,
}

/// One inconsistency or informational note from an integrity check.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Finding {
    /// The severity of the finding.
    pub severity: Severity,
    /// The part of the log that the finding concerns.
    pub kind: FindingKind,
    /// The location, the affected records, and a description.
    pub at: Corruption,
    /// The lost records, as a half-open range of ids. The range is empty if the corrupt bytes contained no record.
    pub(crate) gap: Option<(u64, u64)>,
}

/// The severity of a finding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// Informational: a harmless result of a crash or an earlier repair.
    Note,
    /// Repairable without data loss: the file can be rebuilt, or is corrected when a writer opens the log.
    Mendable,
    /// Data loss: some data can no longer be read.
    Damage,
}

impl Severity {
    /// Returns the name of the severity: `note`, `mendable` or `damage`.
    pub fn name(self) -> &'static str {
        match self {
            Severity::Note => "note",
            Severity::Mendable => "mendable",
            Severity::Damage => "damage",
        }
    }
}

/// The part of the log that a finding concerns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum FindingKind {
    /// Records that cannot be read.
    Records,
    /// Records that an earlier repair has marked as lost.
    KnownGap,
    /// A torn write at the end of the log. Nothing in it had been acknowledged as durable.
    TornTail,
    /// An index file, which can be rebuilt from the records.
    Index,
    /// A consumer's committed position.
    Position,
    /// The log's parameters.
    Metadata,
}

impl FindingKind {
    /// Returns the name of the kind, such as `torn tail`.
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

impl Finding {
    /// Returns true if both findings describe the same problem. A trim between them may have shortened its range of ids,
    /// and changed which file is the first missing one.
    pub(crate) fn repeats(&self, earlier: &Finding) -> bool {
        let shares_ids = match (self.gap, earlier.gap) {
            (Some((first, end)), Some((earlier_first, earlier_end))) => {
                first.max(earlier_first) < end.min(earlier_end)
            }
            _ => false,
        };
        let is_same_place = || self.at.offset == earlier.at.offset && self.at.path == earlier.at.path;
        self.kind == earlier.kind && (shares_ids || is_same_place())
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
    /// Bytes of data files read so far.
    pub bytes_done: u64,
    /// The total size of all data files, in bytes.
    pub bytes_all: u64,
}

impl Findings {
    /// Returns true if every record that was ever durable can be read, except those that a repair has marked as lost.
    pub fn is_sound(&self) -> bool {
        self.worst() < Some(Severity::Damage)
    }

    /// Returns the highest severity that was found, or `None` if nothing was found.
    pub fn worst(&self) -> Option<Severity> {
        self.list.iter().map(|finding| finding.severity).max()
    }
}
