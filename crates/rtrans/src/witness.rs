//! `WatchedFile`: a file that the writer has open, with checks that detect if another program has changed it.
//!
//! A file descriptor stays usable after its file is removed or replaced. Without these checks, records would be
//! written, synced and acknowledged in a file that no reader can find.

use std::io;
use std::path::{Path, PathBuf};

use host::{Disk, File, Identity, if_there};

use crate::error::Error;

/// How many bytes of the last write are remembered. In both formats they contain a checksum.
const MARK_BYTES: usize = 48;

/// How thoroughly the writer checks its files before a commit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scrutiny {
    /// The OS has reported no change. Only the length is checked, because truncation is not reported.
    Length,
    /// Anything may have changed. The inode, the length, the header and the last write are checked.
    Whole,
}

/// A file that the writer has open.
#[derive(Debug)]
pub(crate) struct Witness {
    /// `None` while the log is suspended.
    file: Option<File>,
    path: PathBuf,
    /// The file's inode, and its minimum length.
    known: Identity,
    /// The first bytes of the last write, and their offset. An older copy that was written over the file has the
    /// same inode and may have the same length, but lacks them.
    mark: Vec<u8>,
    mark_at: u64,
    /// The first bytes of the file, if no record in it can be read without them.
    head: Vec<u8>,
}

impl Witness {
    pub(crate) fn new(path: &Path, file: File) -> Result<Witness, Error> {
        Ok(Witness {
            known: file.identify()?,
            file: Some(file),
            path: path.to_owned(),
            mark: Vec::new(),
            mark_at: 0,
            head: Vec::new(),
        })
    }

    pub(crate) fn file(&self) -> io::Result<&File> {
        self.file.as_ref().ok_or_else(|| io::Error::other("bug: a file is used while its log rests"))
    }

    /// Returns the minimum length of the file.
    pub(crate) fn len(&self) -> u64 {
        self.known.len
    }

    /// Closes the file, and keeps its expected state. Earlier writes must be durable or abandoned, because an fsync
    /// on a new descriptor might miss their failure.
    pub(crate) fn rest(&mut self) {
        self.file = None;
    }

    /// Reopens the file. Returns [`Error::Replaced`] if it was replaced or removed.
    pub(crate) fn wake(&mut self, disk: &Disk) -> Result<(), Error> {
        if self.file.is_none() {
            self.file = Some(reopen(disk, &self.path, self.known)?);
        }
        Ok(())
    }

    /// Updates the expected state after a successful write.
    pub(crate) fn note_write(&mut self, bytes: &[u8], offset: u64) {
        self.known.len = self.known.len.max(offset.saturating_add(bytes.len() as u64));
        self.mark.clear();
        self.mark.extend_from_slice(bytes.get(..MARK_BYTES).unwrap_or(bytes));
        self.mark_at = offset;
    }

    /// Treats the bytes before `end` as the last write, for a file that an earlier writer has written.
    pub(crate) fn note_end(&mut self, end: u64) -> Result<(), Error> {
        let mut bytes = [0; MARK_BYTES];
        let offset = end.saturating_sub(MARK_BYTES as u64);
        if self.file()?.read_up_to_at(&mut bytes, offset)? == MARK_BYTES {
            self.note_write(&bytes, offset);
        }
        Ok(())
    }

    /// Sets the expected header, which never changes.
    pub(crate) fn note_head(&mut self, head: &[u8]) {
        self.head = head.to_vec();
    }

    /// Updates the expected state before the writer itself truncates the file, to `len` or more.
    pub(crate) fn note_cut(&mut self, len: u64) {
        self.known.len = self.known.len.min(len);
        if self.mark_at.saturating_add(self.mark.len() as u64) > len {
            self.mark.clear();
        }
    }

    /// Returns [`Error::Replaced`] if another program has changed the file.
    pub(crate) fn expect_intact(&self, disk: &Disk, scrutiny: Scrutiny) -> Result<(), Error> {
        let is_intact = match scrutiny {
            Scrutiny::Length => self.file()?.len()? >= self.known.len,
            Scrutiny::Whole => {
                self.is_in_place(disk)? && self.has(&self.head, 0)? && self.has(&self.mark, self.mark_at)?
            }
        };
        if is_intact { Ok(()) } else { Err(replaced(disk, &self.path)) }
    }

    fn is_in_place(&self, disk: &Disk) -> Result<bool, Error> {
        let there = if_there(disk.identify(&self.path))?;
        Ok(there.is_some_and(|there| there.inode == self.known.inode && there.len >= self.known.len))
    }

    fn has(&self, expected: &[u8], offset: u64) -> Result<bool, Error> {
        let mut bytes = vec![0; expected.len()];
        Ok(expected.is_empty()
            || (self.file()?.read_up_to_at(&mut bytes, offset)? == bytes.len() && bytes == expected))
    }
}

/// Reopens a file for writing. Returns [`Error::Replaced`] unless it still has the inode of `expected`.
pub(crate) fn reopen(disk: &Disk, path: &Path, expected: Identity) -> Result<File, Error> {
    match if_there(disk.edit_file(path))? {
        Some(file) if file.identify()?.inode == expected.inode => Ok(file),
        _ => Err(replaced(disk, path)),
    }
}

/// Returns the error for a file of the log that another program has changed.
pub(crate) fn replaced(disk: &Disk, path: &Path) -> Error {
    Error::Replaced { path: disk.root().join(path) }
}
