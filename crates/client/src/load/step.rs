//! `Step`: what a load does with one input, and why.

use std::ops::Range;

use cli::process::exit::CommandError;
use rtrans::SourceKey;
use streams::LoadMode;

#[derive(Clone, Debug)]
pub(super) enum Step {
    /// Send all records, and store no progress: the input is a pipe, or the stream cannot store it.
    Untracked,
    /// Send the records with these numbers, which may be none. The stream has all earlier ones.
    Send {
        key: SourceKey,
        numbers: Range<u64>,
        mode: LoadMode,
        history: History,
    },
    /// The file has no complete record.
    Nothing,
    /// The command has the file twice.
    Duplicate,
    /// The file is still being compressed or written, and cannot be read yet.
    Wait,
    /// The stream may have some of its records.
    Doubtful(Doubt, Option<Original>),
    Invalid(CommandError),
}

/// What the stream had of a file that is sent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum History {
    New,
    /// It is new, and has the content of another file.
    Equal,
    /// It is new, and its path has had another file.
    Replaced,
    Known,
    /// It is known under this path.
    Moved(String),
    /// Its last known record was appended before it was complete.
    CutLine,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Doubt {
    /// It has the content of the file at this path, which still has it.
    Copy(String),
    /// It begins with the content of another file, and nothing says that this one was renamed.
    SameStart,
    /// Its path has had other content in between.
    EarlierVersion,
    OtherPartition,
    /// It has records of another file, or their values.
    SharedRecords,
    /// It is known, and has grown by such records.
    SharedGrowth,
    /// Other options have split its content into other records.
    ReadDifferently,
    /// Its last known record has grown. That has this id in the stream.
    CutRecord(Option<u64>),
    MayHaveLostRecords,
    /// The table may have more of its records than the log knows of.
    ProgressLost,
    /// It is older than all files that the stream remembers.
    MayBeForgotten,
}

/// The file that a doubtful one may continue.
#[derive(Clone, Debug)]
pub(super) struct Original {
    pub(super) path: Option<String>,
    /// How many of its records the stream has.
    pub(super) records: u64,
    pub(super) alignment: Alignment,
}

/// Whether a doubtful file has the records of its original at the same positions, so that they can be skipped by their
/// number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Alignment {
    /// It begins with exactly those records.
    Same,
    /// The last one is in its place, but some differ: in their columns or spelling, or because they are other rows.
    EndsInPlace,
    Unknown,
    Shifted,
}

impl Step {
    pub(super) fn sends(&self) -> bool {
        match self {
            Step::Untracked => true,
            Step::Send { numbers, .. } => !numbers.is_empty(),
            _ => false,
        }
    }
}
