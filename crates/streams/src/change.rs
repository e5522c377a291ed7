//! `Change`: everything that a caller can do to a stream.

use crate::log::append::{Append, Appended};
use crate::log::keep::Keep;
use crate::log::read::Start;
use crate::log::record_ref::RecordRef;
use crate::log::trim::{Trim, Trimmed, Truncate};

/// A change of a stream. All of them pass through [`Stream::change`](crate::Stream::change).
#[derive(Clone, Debug)]
pub enum Change {
    /// Appends records: all or none.
    Append(Append),
    /// Makes a consumer that begins here, unless there is one of this name.
    Join(String, Start),
    /// Sets the position of a consumer, forward or back. If the record was rolled back since it was read, the
    /// position becomes the last record that was kept.
    Commit(String, RecordRef),
    /// Removes a consumer.
    Leave(String),
    /// Removes the first records.
    Trim(Trim),
    /// Removes the last records.
    Truncate(Truncate),
    /// Replaces the rules for what the log keeps, and applies them.
    Keep(Vec<Keep>),
    /// Applies the rules for what the log keeps.
    Retain,
}

/// The result of a change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Changed {
    /// Records were appended.
    Appended(Appended),
    /// Records were removed, by a trim or a truncate.
    Trimmed(Trimmed),
    /// A consumer was made, by a join or by its first commit.
    Joined,
    /// The change was made, and there is no more to say.
    Done,
    /// There was nothing to change.
    Nothing,
}
