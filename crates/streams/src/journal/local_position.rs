//! `LocalPosition`: how far the data directory has advanced in the journal. It is stored in the file `journal`, which
//! is overwritten in place, so that it can be updated on a full disk.

use std::io;
use std::path::Path;

use host::{Disk, if_exists};
use versioned::{Format, NewerFormat};

use crate::error::Error;
use crate::journal::image::JournalPosition;
use crate::metadata::dir::StreamsDir;

const FILE: &str = "journal";
const MAGIC: &[u8; 8] = b"LOGHSTA1";

/// The length of the part that ends with the first checksum. Versions without lineage wrote only this part.
const FIRST_PART_BYTES: usize = 32;
const FILE_BYTES: usize = 44;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LocalPosition {
    /// The last entry whose upload this directory has started. If the journal has a later entry, then the directory is
    /// an old copy, or another server has owned the namespace since.
    pub(crate) end: JournalPosition,
    /// The number of the last committed entry of the same claim that was no mere heartbeat, or 0. A journal without it
    /// lacks acknowledged changes.
    pub(crate) committed: u64,
    /// Whether every change that was acknowledged here had been committed to the journal.
    pub(crate) is_covered: bool,
}

impl LocalPosition {
    /// The journal position of a data directory without records.
    pub(crate) const EMPTY: LocalPosition =
        LocalPosition { end: JournalPosition::ZERO, committed: 0, is_covered: true };

    /// Reads the position from the file `journal`. A missing or torn file gives the safest result: position zero, and
    /// `is_covered` only if the data directory has no streams.
    pub(crate) fn read(dir: &StreamsDir) -> Result<LocalPosition, Error> {
        let mut bytes = [0; FILE_BYTES];
        if let Some(file) = if_exists(dir.disk().open_file(Path::new(FILE)))? {
            file.read_up_to_at(&mut bytes, 0)?;
        }
        if let Some(position) = LocalPosition::decode(&bytes) {
            return Ok(position);
        }
        LocalPosition::ensure_not_newer(&bytes)
            .map_err(|newer| Error::undecodable(&dir.root().join(FILE), newer.into()))?;
        let is_empty = dir.tables()?.is_empty() && dir.pending_removals()?.is_empty();
        Ok(LocalPosition { is_covered: is_empty, ..LocalPosition::EMPTY })
    }

    /// The first checksum covers the magic number, whose last character is the version.
    fn ensure_not_newer(bytes: &[u8; FILE_BYTES]) -> Result<(), NewerFormat> {
        let (covered, rest) = bytes.split_at(FIRST_PART_BYTES - 4);
        match covered.strip_prefix(b"LOGHSTA") {
            Some([digit @ b'2'..=b'9', ..]) if rest.starts_with(&crc32fast::hash(covered).to_le_bytes()) => {
                Format::new("journal position", 1).ensure_not_newer(u32::from(digit - b'0'))
            }
            _ => Ok(()),
        }
    }

    fn decode(bytes: &[u8; FILE_BYTES]) -> Option<LocalPosition> {
        let [_, claim, number, [flag, ..], committed] = bytes.as_chunks::<8>().0 else { return None };
        let end = JournalPosition { claim: u64::from_le_bytes(*claim), number: u64::from_le_bytes(*number) };
        let decoded =
            LocalPosition { end, committed: u64::from_le_bytes(*committed), is_covered: *flag == 1 };
        // Re-encoding the decoded position and comparing it with the file verifies the magic number and the checksums.
        let encoded = decoded.encode();
        if encoded == bytes {
            return Some(decoded);
        }
        // An entry's upload starts only after the preceding entry is in the bucket.
        let has_first_part = encoded.get(..FIRST_PART_BYTES) == bytes.get(..FIRST_PART_BYTES);
        has_first_part.then_some(LocalPosition { committed: end.number.saturating_sub(1), ..decoded })
    }

    pub(crate) fn save(self, disk: &Disk) -> io::Result<()> {
        match if_exists(disk.edit_file(Path::new(FILE)))? {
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
        bytes.extend(self.committed.to_le_bytes());
        // The first checksum is left out: the CRC of data that is followed by its own CRC is a constant.
        let covered =
            [bytes.get(..FIRST_PART_BYTES - 4), bytes.get(FIRST_PART_BYTES..)].map(Option::unwrap_or_default);
        let checksum = crc32fast::hash(&covered.concat());
        bytes.extend(checksum.to_le_bytes());
        bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_of_the_previous_version_is_read_with_its_last_certain_entry() {
        let position =
            LocalPosition { end: JournalPosition { claim: 3, number: 9 }, committed: 4, is_covered: true };
        let mut bytes: [u8; FILE_BYTES] = position.encode().try_into().unwrap();
        assert_eq!(LocalPosition::decode(&bytes), Some(position));
        bytes[FIRST_PART_BYTES..].fill(0);
        assert_eq!(LocalPosition::decode(&bytes), Some(LocalPosition { committed: 8, ..position }));
        bytes[8] ^= 1;
        assert_eq!(LocalPosition::decode(&bytes), None);
    }

    #[test]
    fn another_version_is_newer_only_with_its_checksum() {
        let mut bytes: [u8; FILE_BYTES] = LocalPosition::EMPTY.encode().try_into().unwrap();
        bytes[7] = b'3';
        assert_eq!(LocalPosition::ensure_not_newer(&bytes), Ok(()));
        let crc = crc32fast::hash(&bytes[..28]);
        bytes[28..32].copy_from_slice(&crc.to_le_bytes());
        assert!(LocalPosition::ensure_not_newer(&bytes).is_err());
    }
}
