//! Format 1: the files of the original program, byte for byte, but written so that the log survives a crash.
//! The format has no room for times, for atomic batches, or for a checksum over everything.
//!
//! | Where | What |
//! |---|---|
//! | [`geometry`], [`stored`], [`files`] | where a record is and how it looks; the ends of a log, and who wrote it |
//! | [`segments`], [`unconfirmed`] | the reading side; records that may not be durable yet |
//! | [`writer`], [`handles`] | the writing side |
//! | [`recover`], [`doubtful`] | opening a log for writing; what a crash may have torn |
//! | [`audit`] | checking a whole log |

mod audit;
mod doubtful;
mod files;
mod geometry;
mod handles;
pub(crate) mod marks;
mod recover;
mod segments;
mod stored;
mod unconfirmed;
mod writer;

use std::sync::Arc;

use crate::recovery::Recovery;

pub(crate) use audit::{audit, entries, snapshot};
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
