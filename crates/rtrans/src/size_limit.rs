//! The types of a log's size limit. [`Log::limit_size`](crate::Log::limit_size) describes its behaviour.
//!
//! The limit is enforced at admission, before an append has an id, so that a rejected or waiting append never holds up
//! the commit of a consumer. The queue admits appends while they fit into the last data file. The first one that does
//! not fit has the writer trim files and begin a new one, which is the only way in which the log grows.

use crate::ids::TransId;

/// What an append does when the log has reached its size limit, and a consumer still needs the oldest records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum AtLimit {
    /// Fail with [`Error::SizeLimit`](crate::Error::SizeLimit).
    Refuse,
    /// Wait until the consumers have committed enough records, or the log is closed.
    Wait,
    /// Trim the oldest files anyway. [`Log::take_dropped`](crate::Log::take_dropped) reports their records, and each
    /// consumer that misses some gets [`Error::Trimmed`](crate::Error::Trimmed) once.
    DropOldest,
}

/// The records that [`AtLimit::DropOldest`] has trimmed before all consumers had processed them.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct Dropped {
    /// The number of records.
    pub records: u64,
    /// The first of them.
    pub first: TransId,
    /// The last of them. Consumers may have processed some of the records in between.
    pub last: TransId,
    /// The slowest consumer at the last drop, or `None` if the log had no consumer.
    pub consumer: Option<String>,
}

/// An amount of space in a data file, which has a limit on both its length and its number of records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct FileSpace {
    pub(crate) bytes: u64,
    pub(crate) records: u64,
}

impl FileSpace {
    pub(crate) fn holds(self, other: FileSpace) -> bool {
        other.bytes <= self.bytes && other.records <= self.records
    }

    pub(crate) fn minus(self, other: FileSpace) -> FileSpace {
        FileSpace {
            bytes: self.bytes.saturating_sub(other.bytes),
            records: self.records.saturating_sub(other.records),
        }
    }
}

/// What the queue knows of the size limit.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Quota {
    /// The space in the last data file that no queued entry needs.
    pub(crate) free: FileSpace,
    /// The most that a batch takes besides its records and the controls of its entries.
    pub(crate) batch_overhead: u64,
}
