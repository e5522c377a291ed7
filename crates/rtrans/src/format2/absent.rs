//! Tiered storage: the bytes of an *absent* data file are in remote storage, and a short stub (a *stand-in*) takes its
//! place on disk until the file is read.
//!
//! A stub contains the file's header, so the log knows which records the file has. The last file is never absent.

use std::path::Path;
use std::{fmt, io};

use host::{Disk, File, Map};

use super::segment_header::SEGMENT_HEADER_BYTES;
use crate::bytes::u64_at;
use crate::error::Error;

const MARK: &[u8; 8] = b"LOGHAWAY";

/// The length of a stub: the file's header, `MARK`, and the file's true length. No data file is this short.
const STAND_IN_BYTES: usize = SEGMENT_HEADER_BYTES + 16;

/// The temporary name of a file while it is being fetched.
pub(crate) const FETCHED: &str = "fetched";

/// Remote storage for a log's *absent* data files: those that have only a stub on the local disk.
pub trait AbsentFiles: fmt::Debug + Send + Sync {
    /// Writes the contents of the data file with this number and header (`head`) to `into`.
    ///
    /// # Errors
    /// If the file is currently unavailable. The reader gets the error, and may retry.
    fn fetch(&self, number: u64, head: &[u8], into: &mut dyn io::Write) -> io::Result<()>;
}

/// Returns the contents of a stub file (a *stand-in*) for the absent data file with this header and length.
#[doc(alias = "stub")]
pub fn stand_in(head: &[u8], len: u64) -> Vec<u8> {
    [head, MARK, &len.to_le_bytes()].concat()
}

fn remote_len(bytes: &[u8; STAND_IN_BYTES]) -> Option<u64> {
    u64_at(bytes, SEGMENT_HEADER_BYTES + MARK.len())
        .filter(|_| bytes.split_at(SEGMENT_HEADER_BYTES).1.starts_with(MARK))
}

pub(super) fn is_stand_in(map: &Map) -> bool {
    let mut bytes = [0; STAND_IN_BYTES];
    map.len() == STAND_IN_BYTES as u64
        && map.read_exact_at(&mut bytes, 0).is_ok()
        && remote_len(&bytes).is_some()
}

/// Returns the length of a data file, and whether it is absent.
pub(super) fn measure(disk: &Disk, path: &Path) -> Result<(u64, bool), Error> {
    let len = disk.stat(path)?.len;
    let mut bytes = [0; STAND_IN_BYTES];
    if len == STAND_IN_BYTES as u64 {
        disk.open_file(path)?.read_exact_at(&mut bytes, 0)?;
    }
    Ok(remote_len(&bytes).map_or((len, false), |len| (len, true)))
}

/// Returns the error for a read of an absent file. It is not [`Error::Corrupt`], because readers skip corrupt records.
pub(super) fn error_of(path: &Path) -> Error {
    let what = format!("{} is only in the bucket: read these records through the server", path.display());
    io::Error::new(io::ErrorKind::NotConnected, what).into()
}

pub(super) fn is_absent_error(error: &Error) -> bool {
    matches!(error, Error::Io(error) if error.kind() == io::ErrorKind::NotConnected)
}

/// Adapts a file to `io::Write`, by positioned writes at an advancing offset.
pub(super) struct SequentialWriter<'a> {
    pub(super) file: &'a File,
    pub(super) offset: u64,
}

impl io::Write for SequentialWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.file.write_all_at(bytes, self.offset)?;
        self.offset += bytes.len() as u64;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
