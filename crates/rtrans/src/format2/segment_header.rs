//! The header of a data file of format 2. It identifies the file and its log, and has the generation that salts the
//! checksums of the file's batches.
//!
//! A file whose records are all trimmed may be *recycled*: renamed to a later number, and overwritten. Until it is
//! written, its header still has the old number, so it is not part of the log.

use crate::bytes::{has_crc, on_disk, with_crc};

/// The length of a header. The first batch begins at the next block after it.
pub(crate) const SEGMENT_HEADER_BYTES: usize = 80;

/// The magic number, followed by the header version 1.
const MAGIC: &[u8; 10] = b"LOGHOLD2\x01\x00";

on_disk! {
    /// The header of a data file.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub(crate) struct SegmentHeader {
        /// The number of the codec of its batches.
        pub(crate) codec: u16 at 10,
        /// The checksum of the file `metadata`, which does not contain one.
        pub(crate) metadata_crc: u32 at 12,
        /// Identifies the log.
        pub(crate) log_id: u64 at 16,
        /// The number of the data file in its log, over all directories, from 0.
        pub(crate) number: u64 at 24,
        /// A new number each time that the file is created or recycled. The checksums of its batches depend on it.
        pub(crate) generation: u64 at 32,
        /// The id of the file's first record. It supersedes all records in earlier files with this id or a higher one.
        pub(crate) first: u64 at 40,
        /// The number of its first batch.
        pub(crate) first_seq: u64 at 48,
        /// All batches up to this one were durable when the file was started.
        pub(crate) durable_seq: u64 at 56,
        /// Microseconds since 1970.
        pub(crate) created_at: u64 at 64,
        /// The key that encrypts the file; 0 for none, which is the only value that this version knows.
        pub(crate) key_id: u32 at 72,
    }
}

impl SegmentHeader {
    pub(crate) fn encode(&self) -> [u8; SEGMENT_HEADER_BYTES] {
        with_crc(MAGIC, |bytes| self.put_into(bytes))
    }

    /// Returns the format of the log and the version of an intact header, whatever its other fields are.
    pub(crate) fn versions_of(bytes: &[u8; SEGMENT_HEADER_BYTES]) -> Option<(u16, u16)> {
        let [digit @ b'2'..=b'9', low, high, ..] = *bytes.strip_prefix(b"LOGHOLD")? else { return None };
        has_crc(bytes).then_some((u16::from(digit - b'0'), u16::from_le_bytes([low, high])))
    }

    /// Decodes the header of a data file. Returns `None` for zeros, for another version, and for corrupt bytes.
    pub(crate) fn decode(bytes: &[u8]) -> Option<SegmentHeader> {
        let bytes = bytes.get(..SEGMENT_HEADER_BYTES)?;
        if bytes.starts_with(MAGIC) && has_crc(bytes) { SegmentHeader::read_from(bytes) } else { None }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_flipped_bit_of_a_head_is_found() {
        let header = SegmentHeader {
            codec: 3,
            metadata_crc: 4,
            log_id: 5,
            number: 6,
            generation: 7,
            first: 8,
            first_seq: 9,
            durable_seq: 10,
            created_at: 11,
            key_id: 0,
        };
        let mut bytes = header.encode();
        assert_eq!(SegmentHeader::decode(&bytes), Some(header));
        for bit in 0..bytes.len() * 8 {
            bytes[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(SegmentHeader::decode(&bytes), None, "bit {bit}");
            bytes[bit / 8] ^= 1 << (bit % 8);
        }
    }
}
