//! `Snapshot`: the list of files that a backup copies. Each format builds its own.

use std::path::PathBuf;

use crate::tail_file::Tail;

/// The files of a log at one moment.
#[derive(Debug)]
pub(crate) struct Snapshot {
    /// The files in the order in which they must be copied, and how many bytes of each; `None` for the whole
    /// file.
    pub(crate) files: Vec<(PathBuf, Option<u64>)>,
    /// Directories that the copy needs even if they are empty. In format 1, the lowest one says where the log begins.
    pub(crate) dirs: Vec<PathBuf>,
    /// The contents of the copy's file `tail`, which says how far the log is durable.
    pub(crate) tail: Tail,
}
