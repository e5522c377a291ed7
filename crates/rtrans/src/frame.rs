//! A *frame* is a record with its header: checksum, length and type. The write queue and the data files of format 2
//! use the same encoding. A [`PendingBatch`] collects frames and *controls* (metadata entries, such as consumer
//! positions) until they are written.
//!
//! A frame does not store its record's id. The id is mixed into the checksum (`check`), so a frame is valid only under
//! its own id. For speed, short frames are verified *joined*: many of them with a single CRC-32.

use std::ops::Range;

use crate::bytes::{crc32, crc32_of, u32_at};
use crate::control::Control;

/// The length of a frame header: checksum, payload length and type, 4 bytes each.
pub(crate) const FRAME_HEADER_BYTES: usize = 12;

/// The offset in a frame at which the checksummed bytes begin.
const CHECKED_FROM: usize = 4;

/// The header of a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FrameHeader {
    /// The CRC-32 of length, type and payload, XOR a hash of the record's id.
    pub(crate) check: u32,
    pub(crate) len: u32,
    pub(crate) type_no: u32,
}

impl FrameHeader {
    #[inline]
    pub(crate) fn read(bytes: &[u8]) -> Option<FrameHeader> {
        Some(FrameHeader { check: u32_at(bytes, 0)?, len: u32_at(bytes, 4)?, type_no: u32_at(bytes, 8)? })
    }

    /// Returns true if the checksum matches this id and payload.
    pub(crate) fn matches(&self, id: u64, payload: &[u8]) -> bool {
        checksum_without_id(self.len, self.type_no, payload) ^ id_hash(id) == self.check
    }
}

/// A verified frame in a buffer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Frame<'a> {
    pub(crate) id: u64,
    pub(crate) type_no: u32,
    pub(crate) check: u32,
    pub(crate) payload: &'a [u8],
}

/// A record that has no id yet, with the checksum of everything but the id. The checksum is computed before the queue
/// is locked, so that other callers do not wait for it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct UnframedRecord<'a> {
    pub(crate) payload: &'a [u8],
    type_no: u32,
    /// The payload's length. It fits into 32 bits, because an append limits it.
    len: u32,
    /// The CRC-32 of length, type and payload.
    sum: u32,
}

impl<'a> UnframedRecord<'a> {
    #[inline]
    pub(crate) fn new(type_no: u32, payload: &'a [u8]) -> UnframedRecord<'a> {
        let len = u32::try_from(payload.len()).unwrap_or(u32::MAX);
        UnframedRecord { payload, type_no, len, sum: checksum_without_id(len, type_no, payload) }
    }

    /// Appends the record to `buffer` as a frame with this id. Returns the frame's checksum.
    #[inline]
    pub(crate) fn push_to(&self, buffer: &mut Vec<u8>, id: u64) -> u32 {
        let check = self.sum ^ id_hash(id);
        buffer.reserve(FRAME_HEADER_BYTES.saturating_add(self.payload.len()));
        buffer.extend_from_slice(&check.to_le_bytes());
        buffer.extend_from_slice(&self.len.to_le_bytes());
        buffer.extend_from_slice(&self.type_no.to_le_bytes());
        buffer.extend_from_slice(self.payload);
        check
    }
}

/// Returns the checksum of a record without its id.
#[inline]
fn checksum_without_id(len: u32, type_no: u32, payload: &[u8]) -> u32 {
    let fields = u64::from(len) | u64::from(type_no) << 32;
    crc32_of(&[&fields.to_le_bytes(), payload])
}

/// Reads and verifies the frame at the beginning of a buffer, and returns it with the rest of the buffer.
/// Returns `None` if the frame is incomplete, or is not the record with this id.
#[inline]
pub(crate) fn read_frame(bytes: &[u8], id: u64) -> Option<(Frame<'_>, &[u8])> {
    let header = FrameHeader::read(bytes)?;
    let end = FRAME_HEADER_BYTES.checked_add(header.len as usize)?;
    let (frame, rest) = bytes.split_at_checked(end)?;
    let is_valid = crc32(frame.get(CHECKED_FROM..)?) ^ id_hash(id) == header.check;
    let payload = frame.get(FRAME_HEADER_BYTES..)?;
    is_valid.then_some((Frame { id, type_no: header.type_no, check: header.check, payload }, rest))
}

/// Verifies the frames at the start of `bytes` as the records `ids`, up to the first incomplete or invalid frame.
/// Returns the length of the valid frames, and the id after the last one. `scratch` is a reusable buffer.
#[inline]
pub(crate) fn verify_frames(bytes: &[u8], ids: Range<u64>, scratch: &mut Vec<u8>) -> (usize, u64) {
    let mut rest = bytes;
    let mut id = ids.start;
    let mut may_join = true;
    while id < ids.end {
        let is_short = FrameHeader::read(rest).is_some_and(|header| header.len < JOINED_PAYLOAD_MAX);
        if may_join && is_short && ids.end - id >= JOINED_FRAMES_MIN {
            if let Some((len, next)) = verify_joined(rest, id..ids.end, scratch) {
                rest = rest.split_at(len).1;
                id = next;
                continue;
            }
            // One of these frames is invalid or incomplete. Verifying them one by one finds it.
            may_join = false;
        }
        let Some((_, later_frames)) = read_frame(rest, id) else { break };
        rest = later_frames;
        id += 1;
    }
    (bytes.len() - rest.len(), id)
}

/// How many bytes are verified by one CRC-32. They and their copy fit into the L1 cache.
const JOINED_BYTES: usize = 8 << 10;
/// Frames are joined only if the first payload is shorter than this. Longer ones are as quick to verify one by one.
const JOINED_PAYLOAD_MAX: u32 = 512;
/// The fewest frames that are worth joining.
const JOINED_FRAMES_MIN: u64 = 4;
/// The constant that resets the CRC state: any bytes, followed by their CRC-32 XOR this, have the CRC-32 of no bytes.
const RESTART: u32 = 0x6DD9_0A9D;

/// Verifies the complete frames in the first [`JOINED_BYTES`] with a single CRC-32, which is three times as fast as one
/// per frame. Returns their length and the next id, or `None` if a frame is corrupt or none is complete.
///
/// In a copy of the bytes, each frame's checksum is replaced by the word that resets the CRC state after the previous
/// frame. The CRC of the whole copy then equals that of the last frame. A corrupt frame leaves a difference that later
/// bytes never cancel, unless they are corrupt too, and then with a probability of 2^-32.
fn verify_joined(bytes: &[u8], ids: Range<u64>, scratch: &mut Vec<u8>) -> Option<(usize, u64)> {
    let bytes = bytes.get(..JOINED_BYTES).unwrap_or(bytes);
    scratch.clear();
    scratch.extend_from_slice(bytes);
    let mut offset = 0;
    let mut id = ids.start;
    let mut last_checksum = 0;
    while id < ids.end
        && let Some(header) = FrameHeader::read(bytes.get(offset..)?)
        && header.len as usize <= bytes.len() - offset - FRAME_HEADER_BYTES
    {
        *scratch.get_mut(offset..)?.first_chunk_mut()? = (last_checksum ^ RESTART).to_le_bytes();
        last_checksum = header.check ^ id_hash(id);
        offset += FRAME_HEADER_BYTES + header.len as usize;
        id += 1;
    }
    (offset > 0 && crc32(scratch.get(..offset)?) == last_checksum).then_some((offset, id))
}

/// Folds the checksum of one record into the digest of its batch. The digest detects a torn batch that mixes new
/// frames with valid old ones.
#[inline]
pub(crate) fn digest(digest_so_far: u32, check: u32) -> u32 {
    (digest_so_far.rotate_left(5) ^ check).wrapping_mul(0x9E37_79B1)
}

/// Hashes an id for its record's checksum, so that a valid frame is rejected if it is read as another record.
#[inline]
fn id_hash(id: u64) -> u32 {
    (id.wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 32) as u32
}

/// The length of a batch header in format 2. A [`PendingBatch`] reserves it before its frames, so that the whole
/// batch is one buffer.
pub(crate) const BATCH_HEADER_BYTES: usize = 48;

/// Records and controls that will be written as one batch.
#[derive(Clone, Debug, Default)]
pub(crate) struct PendingBatch {
    /// The id of the first record. In a batch without records, the id of the log's next record.
    pub(crate) first: u64,
    /// The offset of each frame, relative to the first frame.
    pub(crate) offsets: Vec<u32>,
    /// The type of each record.
    pub(crate) types: Vec<u32>,
    /// The digest of the frames' checksums.
    pub(crate) digest: u32,
    /// Space for the batch header, followed by the frames.
    pub(crate) buffer: Vec<u8>,
    pub(crate) controls: Vec<Control>,
    /// Microseconds since 1970.
    pub(crate) appended_at: u64,
    /// The original timestamp of replicated records, which is stored instead of the current time.
    pub(crate) original_time: Option<u64>,
    /// The total length of the frames that were pushed, in bytes.
    pub(crate) pushed: usize,
}

impl PendingBatch {
    /// Returns an empty batch that starts at id `first`. Reuses the capacity of `buffer` and `offsets`.
    pub(crate) fn new(first: u64, mut buffer: Vec<u8>, mut offsets: Vec<u32>) -> PendingBatch {
        buffer.clear();
        offsets.clear();
        buffer.resize(BATCH_HEADER_BYTES, 0);
        PendingBatch { first, offsets, buffer, ..PendingBatch::default() }
    }

    /// Adds a record with the next id. The caller has checked its size.
    #[inline]
    pub(crate) fn push(&mut self, record: &UnframedRecord<'_>) {
        let id = self.next();
        let offset = self.buffer.len().wrapping_sub(BATCH_HEADER_BYTES);
        let check = record.push_to(&mut self.buffer, id);
        self.pushed += PendingBatch::bytes_of(record.payload.len());
        self.digest = digest(self.digest, check);
        self.types.push(record.type_no);
        self.offsets.push(u32::try_from(offset).expect("a batch is bounded far below 4 GiB"));
    }

    /// How many records there are.
    pub(crate) fn count(&self) -> u64 {
        self.offsets.len() as u64
    }

    /// The id after the last record.
    pub(crate) fn next(&self) -> u64 {
        self.first.wrapping_add(self.count())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.offsets.is_empty() && self.controls.is_empty()
    }

    /// Returns the highest position that the batch commits for a consumer.
    pub(crate) fn highest_position(&self) -> Option<u64> {
        let position = |control: &Control| match control {
            Control::Position { position, .. } => Some(position.transid),
            _ => None,
        };
        self.controls.iter().filter_map(position).max()
    }

    /// Whether the batch has no records, and no controls other than consumer positions.
    pub(crate) fn has_only_positions(&self) -> bool {
        self.offsets.is_empty()
            && self.controls.iter().all(|control| matches!(control, Control::Position { .. }))
    }

    /// The total length of the payloads.
    pub(crate) fn payload_bytes(&self) -> u64 {
        (self.pushed as u64).saturating_sub(self.count().saturating_mul(FRAME_HEADER_BYTES as u64))
    }

    /// The length of the frame for a payload of this length.
    pub(crate) fn bytes_of(payload_len: usize) -> usize {
        payload_len.saturating_add(FRAME_HEADER_BYTES)
    }

    /// Returns the records in order, and verifies each. Ends early at one that was corrupted in memory.
    pub(crate) fn frames(&self) -> impl Iterator<Item = Frame<'_>> {
        let mut rest = self.buffer.get(BATCH_HEADER_BYTES..).unwrap_or_default();
        (self.first..self.next()).map_while(move |id| {
            let (frame, later_frames) = read_frame(rest, id)?;
            rest = later_frames;
            Some(frame)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_frame_is_read_back_under_its_own_id_only() {
        let mut buffer = Vec::new();
        let check = UnframedRecord::new(7, b"hello").push_to(&mut buffer, 9);
        let (frame, rest) = read_frame(&buffer, 9).unwrap();
        assert_eq!(frame, Frame { id: 9, type_no: 7, check, payload: b"hello" });
        assert!(rest.is_empty());
        assert_eq!(read_frame(&buffer, 10), None);
        assert!(FrameHeader::read(&buffer).unwrap().matches(9, b"hello"));
        assert!(!FrameHeader::read(&buffer).unwrap().matches(9, b"hallo"));
    }

    #[test]
    fn every_flipped_bit_of_a_frame_is_found() {
        let mut buffer = Vec::new();
        UnframedRecord::new(3, b"some bytes").push_to(&mut buffer, 1);
        for bit in 0..buffer.len() * 8 {
            buffer[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(read_frame(&buffer, 1), None, "bit {bit}");
            buffer[bit / 8] ^= 1 << (bit % 8);
        }
    }

    #[test]
    fn frames_that_are_verified_together_end_at_the_first_flipped_bit() {
        let mut buffer = Vec::new();
        let mut starts = Vec::new();
        for (id, len) in (5..).zip([0, 1, 40, 600, 3, 17, 0, 128, 9].repeat(12)) {
            starts.push(buffer.len());
            UnframedRecord::new(3, &vec![0xa5; len]).push_to(&mut buffer, id);
        }
        let ids = 5..5 + starts.len() as u64;
        let joined = &mut Vec::new();
        assert!(
            verify_joined(&buffer, ids.clone(), joined)
                .is_some_and(|(len, _)| len > 7000 && len < buffer.len())
        );
        assert_eq!(verify_frames(&buffer, ids.clone(), joined), (buffer.len(), ids.end));
        assert_eq!(verify_frames(&buffer, 5..15, joined), (starts[10], 15));
        assert_eq!(verify_frames(&buffer, 6..ids.end, joined), (0, 6));
        for at in 0..buffer.len() {
            let frame = starts.partition_point(|start| *start <= at) - 1;
            let before = (starts[frame], 5 + frame as u64);
            assert_eq!(verify_frames(&buffer[..at], ids.clone(), joined), before, "cut at {at}");
            buffer[at] ^= 1 << (at % 8);
            assert_eq!(verify_frames(&buffer, ids.clone(), joined), before, "byte {at}");
            buffer[at] ^= 1 << (at % 8);
        }
    }

    #[test]
    fn zeros_are_no_frame() {
        assert_eq!(read_frame(&[0; 64], 1), None);
    }
}
