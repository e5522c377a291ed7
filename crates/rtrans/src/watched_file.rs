//! `WatchedFile`: a file that the writer has open, with checks that detect if another program has changed it.
//!
//! A file descriptor stays usable after its file is removed or replaced. Without these checks, records would be
//! written, synced and acknowledged in a file that no reader can find.

use std::io;
use std::path::{Path, PathBuf};

use host::{Disk, File, Identity, if_exists};

use crate::error::Error;

/// How many bytes of the last write are remembered. In both formats they contain a checksum.
const LAST_WRITE_BYTES: usize = 48;

/// How thoroughly the writer checks its files before a commit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CheckLevel {
    /// The OS has reported no change. Only the length is checked, because truncation is not reported.
    Length,
    /// Anything may have changed. The inode, the length, the header and the last write are checked.
    Full,
}

/// A file that the writer has open.
#[derive(Debug)]
pub(crate) struct WatchedFile {
    /// `None` while the log is suspended.
    file: Option<File>,
    path: PathBuf,
    /// The file's inode, and its minimum length.
    expected: Identity,
    /// The first bytes of the last write, and their offset. An older copy that was written over the file has the
    /// same inode and may have the same length, but lacks them.
    last_write: Vec<u8>,
    last_write_at: u64,
    /// The file's header, which is checked too because no record can be read without it. Empty if the file has none.
    header: Vec<u8>,
}

impl WatchedFile {
    pub(crate) fn new(path: &Path, file: File) -> Result<WatchedFile, Error> {
        Ok(WatchedFile {
            expected: file.identify()?,
            file: Some(file),
            path: path.to_owned(),
            last_write: Vec::new(),
            last_write_at: 0,
            header: Vec::new(),
        })
    }

    pub(crate) fn file(&self) -> io::Result<&File> {
        self.file.as_ref().ok_or_else(|| io::Error::other("bug: a file is used while its log rests"))
    }

    /// Returns the minimum length of the file.
    pub(crate) fn len(&self) -> u64 {
        self.expected.len
    }

    /// Closes the file while its log is idle, and keeps its expected state. Earlier writes must be durable or
    /// abandoned, because an fsync on a new descriptor might miss their failure.
    pub(crate) fn suspend(&mut self) {
        self.file = None;
    }

    /// Reopens the file. Returns [`Error::Replaced`] if it was replaced or removed.
    pub(crate) fn resume(&mut self, disk: &Disk) -> Result<(), Error> {
        if self.file.is_none() {
            self.file = Some(reopen(disk, &self.path, self.expected)?);
        }
        Ok(())
    }

    /// Updates the expected state after a successful write.
    pub(crate) fn note_write(&mut self, bytes: &[u8], offset: u64) {
        self.expected.len = self.expected.len.max(offset.saturating_add(bytes.len() as u64));
        self.last_write.clear();
        self.last_write.extend_from_slice(bytes.get(..LAST_WRITE_BYTES).unwrap_or(bytes));
        self.last_write_at = offset;
    }

    /// Treats the bytes before `end` as the last write, for a file that an earlier writer has written.
    pub(crate) fn note_end(&mut self, end: u64) -> Result<(), Error> {
        let mut bytes = [0; LAST_WRITE_BYTES];
        let offset = end.saturating_sub(LAST_WRITE_BYTES as u64);
        if self.file()?.read_up_to_at(&mut bytes, offset)? == LAST_WRITE_BYTES {
            self.note_write(&bytes, offset);
        }
        Ok(())
    }

    /// Sets the expected header, which never changes.
    pub(crate) fn note_header(&mut self, header: &[u8]) {
        self.header = header.to_vec();
    }

    /// Updates the expected state before the writer itself truncates the file, to `len` or more.
    pub(crate) fn note_cut(&mut self, len: u64) {
        self.expected.len = self.expected.len.min(len);
        if self.last_write_at.saturating_add(self.last_write.len() as u64) > len {
            self.last_write.clear();
        }
    }

    /// Returns [`Error::Replaced`] if another program has changed the file.
    pub(crate) fn ensure_intact(&self, disk: &Disk, check_level: CheckLevel) -> Result<(), Error> {
        let is_intact = match check_level {
            CheckLevel::Length => self.file()?.len()? >= self.expected.len,
            CheckLevel::Full => {
                self.is_in_place(disk)?
                    && self.contains_at(&self.header, 0)?
                    && self.contains_at(&self.last_write, self.last_write_at)?
            }
        };
        if is_intact { Ok(()) } else { Err(replaced(disk, &self.path)) }
    }

    /// Returns whether the path still names this file, and the file has at least the expected length.
    fn is_in_place(&self, disk: &Disk) -> Result<bool, Error> {
        let file_at_path = if_exists(disk.identify(&self.path))?;
        Ok(file_at_path
            .is_some_and(|file| file.inode == self.expected.inode && file.len >= self.expected.len))
    }

    fn contains_at(&self, expected: &[u8], offset: u64) -> Result<bool, Error> {
        let mut bytes = vec![0; expected.len()];
        Ok(expected.is_empty()
            || (self.file()?.read_up_to_at(&mut bytes, offset)? == bytes.len() && bytes == expected))
    }
}

/// Reopens a file for writing. Returns [`Error::Replaced`] unless it still has the inode of `expected`.
pub(crate) fn reopen(disk: &Disk, path: &Path, expected: Identity) -> Result<File, Error> {
    match if_exists(disk.edit_file(path))? {
        Some(file) if file.identify()?.inode == expected.inode => Ok(file),
        _ => Err(replaced(disk, path)),
    }
}

/// Returns the error for a file of the log that another program has changed.
pub(crate) fn replaced(disk: &Disk, path: &Path) -> Error {
    Error::Replaced { path: disk.root().join(path) }
}
