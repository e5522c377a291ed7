//! The types of a log's size limit. [`Log::limit_size`](crate::Log::limit_size) describes its behaviour.
//!
//! The limit is enforced before an append is queued and gets an id, so that a rejected or waiting append never holds up
//! the position commit of a consumer. The write queue admits appends while they fit into the last data file. For the
//! first one that does not fit, the writer trims old files and begins a new one. The log grows only at that point.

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
    pub(crate) fn holds(self, needed: FileSpace) -> bool {
        needed.bytes <= self.bytes && needed.records <= self.records
    }

    pub(crate) fn minus(self, used: FileSpace) -> FileSpace {
        FileSpace {
            bytes: self.bytes.saturating_sub(used.bytes),
            records: self.records.saturating_sub(used.records),
        }
    }
}

/// The free space against which the write queue admits appends.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Quota {
    /// The space in the last data file that no queued entry needs.
    pub(crate) free: FileSpace,
    /// The largest number of bytes that a batch takes in addition to the records and metadata of its appends.
    pub(crate) batch_overhead: u64,
}
