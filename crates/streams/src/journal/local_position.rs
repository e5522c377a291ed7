//! `LocalPosition`: how far the data directory has advanced in the journal. It is stored in the file `journal`, which
//! is overwritten in place, so that it can be updated on a full disk.

use std::io;
use std::path::Path;

use host::{Disk, if_there};

use crate::error::Error;
use crate::journal::image::JournalPosition;
use crate::metadata::dir::StreamsDir;

const FILE: &str = "journal";
const MAGIC: &[u8; 8] = b"LOGHSTA1";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LocalPosition {
    /// The last entry whose upload this directory has started. If the journal has a later entry, then the directory is
    /// an old copy, or another server has owned the namespace since.
    pub(crate) end: JournalPosition,
    /// Whether the journal *covers* the directory: it has every change that was acknowledged here, so the directory can
    /// be discarded without loss.
    pub(crate) is_covered: bool,
}

impl LocalPosition {
    /// The journal position of a data directory without records.
    pub(crate) const EMPTY: LocalPosition = LocalPosition { end: JournalPosition::ZERO, is_covered: true };

    /// Reads the position from the file `journal`. A missing or torn file gives the safest result: position zero, and
    /// `is_covered` (safe to discard) only if the data directory has no streams.
    pub(crate) fn read(dir: &StreamsDir) -> Result<LocalPosition, Error> {
        let mut bytes = [0; 32];
        if let Some(file) = if_there(dir.disk().open_file(Path::new(FILE)))? {
            file.read_up_to_at(&mut bytes, 0)?;
        }
        let [_, claim, number, [flag, ..]] = bytes.as_chunks::<8>().0 else { return Err(Error::Interrupted) };
        let end = JournalPosition { claim: u64::from_le_bytes(*claim), number: u64::from_le_bytes(*number) };
        let decoded = LocalPosition { end, is_covered: *flag == 1 };
        // Re-encoding the decoded position and comparing it with the file verifies both the magic number and the
        // checksum.
        if decoded.encode() == bytes {
            return Ok(decoded);
        }
        let is_empty = dir.tables()?.is_empty() && dir.pending_removals()?.is_empty();
        Ok(LocalPosition { end: JournalPosition::ZERO, is_covered: is_empty })
    }

    pub(crate) fn save(self, disk: &Disk) -> io::Result<()> {
        match if_there(disk.edit_file(Path::new(FILE)))? {
            Some(file) => {
                file.write_all_at(&self.encode(), 0)?;
                file.sync()
            }
            None => disk.publish_written(Path::new(FILE), |file| {
                file.overwrite_in_place();
                file.write_all_at(&self.encode(), 0)
            }),
        }
    }

    fn encode(self) -> Vec<u8> {
        let mut bytes = [*MAGIC, self.end.claim.to_le_bytes(), self.end.number.to_le_bytes()].concat();
        bytes.extend(u32::from(self.is_covered).to_le_bytes());
        bytes.extend(crc32fast::hash(&bytes).to_le_bytes());
        bytes
    }
}
