//! Format 1, the older of a log's two file layouts. It is byte-compatible with *the original program*, the Ruby
//! implementation that defined it, but is written in an order that survives a crash. The format has no timestamps, no
//! atomic batches, and no checksum that covers all fields.
//!
//! A log consists of numbered directories, each with data files and index files. An index file is an array of *slots*,
//! one for each record id, and the entry in a slot says where the record is in a data file.
//!
//! | Module | Purpose |
//! |---|---|
//! | [`geometry`], [`stored`], [`files`] | addresses, encodings and their detection, open files and listings |
//! | [`segments`], [`unconfirmed`] | the read side; records that may not be durable yet |
//! | [`writer`], [`handles`] | the write side |
//! | [`recover`], [`torn_tail`] | crash recovery; telling torn writes from corruption |
//! | [`audit`] | the integrity check |
//! | [`marks`] | the file with the timelines and consumer positions |

mod audit;
mod files;
mod geometry;
mod handles;
pub(crate) mod marks;
mod recover;
mod segments;
mod stored;
mod torn_tail;
mod unconfirmed;
mod writer;

use std::sync::Arc;

use crate::recovery::Recovery;

pub(crate) use audit::{audit, is_readable_with, snapshot};
pub(crate) use geometry::dir_path;
pub(crate) use recover::open;
pub(crate) use segments::SegmentSet;
pub(crate) use writer::Writer;

/// A log that was opened for writing.
#[derive(Debug)]
pub(crate) struct Opened {
    pub(crate) writer: Writer,
    pub(crate) segments: Arc<SegmentSet>,
    pub(crate) recovery: Recovery,
}

#[cfg(test)]
#[path = "../../tests/format1/mod.rs"]
mod tests;
