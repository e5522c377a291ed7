//! The encoding of a *batch*, the unit in which format 2 writes to a data file: a header of 48 bytes, *frames* (records
//! with their lengths and checksums), and *controls* (changes to the log's metadata).
//!
//! A trimmed data file may be *recycled*: it is renamed and overwritten, and gets a new number as its *generation*.
//!
//! A batch is atomic: it is valid only if all of it is. Leftover bytes in a recycled file are never valid, because the
//! header's checksum depends on the file's generation, and the header contains a digest of the records' checksums.
//! [`salvage`] recovers single records from a batch that was durable and is corrupt.

use std::borrow::Cow;
use std::ops::RangeInclusive;

use crate::bytes::{crc32_of, on_disk, put, u32_at};
use crate::codec::{Codec, compress, decompress, decompress_leniently};
use crate::control::{self, Control};
use crate::frame::{
    BATCH_HEADER_BYTES, FRAME_HEADER_BYTES, FrameHeader, PendingBatch, digest, read_frame, verify_frames,
};

/// The sentinel offset of a lost record.
pub(crate) const HOLE: u32 = u32::MAX;

/// The first two bytes of every batch.
pub(crate) const MAGIC: [u8; 2] = *b"LB";

/// Flags: the codec in the low four bits.
const CODEC_MASK: u16 = 0x000f;
const HAS_CONTROLS: u16 = 0x0010;

/// The length of the header before compressed frames: their length before the compression, and the checksum
/// of the compressed bytes.
pub(crate) const COMPRESSION_HEADER_BYTES: usize = 8;

on_disk! {
    /// The header of a batch.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub(crate) struct BatchHeader {
        pub(crate) flags: u16 at 2,
        /// The batch's sequence number, counted from 1 across all files of the log. A rollback does not reuse numbers.
        pub(crate) seq: u64 at 8,
        /// The id of the first record. If the batch has none, it is the id of the next record.
        pub(crate) first: u64 at 16,
        /// Microseconds since 1970.
        pub(crate) appended_at: u64 at 24,
        /// Bytes after the header, without the padding to the next block.
        pub(crate) body_len: u32 at 32,
        pub(crate) count: u32 at 36,
        /// The digest of the records' checksums.
        pub(crate) digest: u32 at 40,
        /// `seq` minus the sequence number of the last batch that was durable when this one was built.
        pub(crate) durable_lag: u32 at 44,
    }
}

/// A position in the log: where the next batch begins, and which sequence number and first id it must have.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Cursor {
    /// The position in the data file.
    pub(crate) position: u64,
    /// The sequence number of the batch.
    pub(crate) seq: u64,
    /// The id of its first record.
    pub(crate) next: u64,
}

impl Cursor {
    /// The first batch of a log.
    pub(crate) const START: Cursor = Cursor { position: 0, seq: 1, next: 1 };
}

impl BatchHeader {
    /// Returns the last batch that was known to be durable when this one was built.
    pub(crate) fn durable_upto(&self) -> u64 {
        self.seq.saturating_sub(u64::from(self.durable_lag))
    }

    /// Returns the id after the last record.
    pub(crate) fn next(&self) -> u64 {
        self.first.saturating_add(u64::from(self.count))
    }

    /// Returns the length of the header and the body.
    pub(crate) fn batch_bytes(&self) -> u64 {
        BATCH_HEADER_BYTES as u64 + u64::from(self.body_len)
    }

    /// Returns where the next batch begins if this one begins at `offset`. `block` is the size of a block.
    pub(crate) fn after(&self, offset: u64, block: u64) -> Cursor {
        let end = offset.saturating_add(self.batch_bytes());
        Cursor {
            position: end.checked_next_multiple_of(block).unwrap_or(u64::MAX),
            seq: self.seq.saturating_add(1),
            next: self.next(),
        }
    }

    pub(crate) fn codec(&self) -> Option<Codec> {
        Codec::from_number(self.flags & CODEC_MASK)
    }

    /// Returns true if the body ends with controls.
    pub(crate) fn has_controls(&self) -> bool {
        self.flags & HAS_CONTROLS != 0
    }

    fn encode(&self, generation: u64) -> [u8; BATCH_HEADER_BYTES] {
        let mut bytes = [0; BATCH_HEADER_BYTES];
        put(&mut bytes, 0, &MAGIC);
        self.put_into(&mut bytes);
        let crc = header_crc(&bytes, generation);
        put(&mut bytes, 4, &crc.to_le_bytes());
        bytes
    }

    /// Decodes a header. Returns `None` if there is no valid header of this generation.
    pub(crate) fn decode(bytes: &[u8], generation: u64) -> Option<BatchHeader> {
        let bytes: &[u8; BATCH_HEADER_BYTES] = bytes.first_chunk()?;
        if !bytes.starts_with(&MAGIC) || u32_at(bytes, 4)? != header_crc(bytes, generation) {
            return None;
        }
        BatchHeader::read_from(bytes)
    }
}

fn header_crc(bytes: &[u8; BATCH_HEADER_BYTES], generation: u64) -> u32 {
    let (before_crc, rest) = bytes.split_at(4);
    let after_crc = rest.get(4..).unwrap_or_default();
    crc32_of(&[&generation.to_le_bytes(), before_crc, after_crc])
}

/// The values that the writer supplies when it encodes a batch.
#[derive(Clone, Copy, Debug)]
pub(crate) struct BatchStamp {
    pub(crate) generation: u64,
    pub(crate) seq: u64,
    pub(crate) durable_upto: u64,
    pub(crate) codec: Codec,
}

/// Encodes a batch in place in the buffer of `outgoing`: compresses the frames, appends the controls, and fills in
/// the header, which it returns.
pub(crate) fn encode(outgoing: &mut PendingBatch, stamp: BatchStamp) -> BatchHeader {
    let bytes = &mut outgoing.buffer;
    let mut flags = 0;
    if let Some(compressed) = compress_frames(bytes.get(BATCH_HEADER_BYTES..).unwrap_or_default(), stamp) {
        bytes.truncate(BATCH_HEADER_BYTES);
        bytes.extend_from_slice(&compressed);
        flags |= stamp.codec.number();
    }
    if !outgoing.controls.is_empty() {
        flags |= HAS_CONTROLS;
        control::encode(&outgoing.controls, bytes);
    }

    let body_len = bytes.len() - BATCH_HEADER_BYTES;
    let header = BatchHeader {
        flags,
        seq: stamp.seq,
        first: outgoing.first,
        appended_at: outgoing.appended_at,
        body_len: u32::try_from(body_len).expect("a batch is bounded far below 4 GiB"),
        count: u32::try_from(outgoing.offsets.len()).expect("a batch is bounded far below 4 GiB"),
        digest: outgoing.digest,
        durable_lag: u32::try_from(stamp.seq.saturating_sub(stamp.durable_upto)).unwrap_or(u32::MAX),
    };
    put(bytes, 0, &header.encode(stamp.generation));
    header
}

/// Compresses frames. Returns `None` if there is no codec, or if this saves less than a sixteenth of them.
fn compress_frames(frames: &[u8], stamp: BatchStamp) -> Option<Vec<u8>> {
    let compressed = compress(stamp.codec, frames)?;
    if compressed.len().saturating_add(COMPRESSION_HEADER_BYTES) > frames.len() - frames.len() / 16 {
        return None;
    }
    let raw_len = u32::try_from(frames.len()).ok()?.to_le_bytes();
    let crc = crc32_of(&[&stamp.generation.to_le_bytes(), &raw_len, &compressed]);
    Some([&raw_len, crc.to_le_bytes().as_slice(), &compressed].concat())
}

/// The decoded body of a batch.
#[derive(Debug)]
pub(crate) struct Body<'a> {
    /// The decompressed frames.
    pub(crate) frames: Cow<'a, [u8]>,
    /// Where each record begins in the frames. In a corrupt batch, a lost record has `HOLE`, and lost records at the
    /// end have no entry.
    pub(crate) offsets: Vec<u32>,
    /// The type of each of these records; 0 if it is lost.
    pub(crate) types: Vec<u32>,
    pub(crate) controls: Vec<Control>,
}

/// Reads the body of a batch, and verifies all of it. Returns `None` if anything is corrupt.
///
/// `raw_bytes_max` limits the length after the decompression, so that a corrupt length cannot cause a large
/// allocation.
pub(crate) fn open<'a>(
    header: &BatchHeader,
    body: &'a [u8],
    generation: u64,
    raw_bytes_max: usize,
) -> Option<Body<'a>> {
    let body = body.get(..header.body_len as usize)?;
    let (frames, controls) = if header.has_controls() { control::decode(body)? } else { (body, Vec::new()) };
    let frames: Cow<'_, [u8]> = match header.codec()? {
        Codec::None => frames.into(),
        codec => {
            let raw_len = u32_at(frames, 0)?;
            let compressed = frames.get(COMPRESSION_HEADER_BYTES..)?;
            let crc = crc32_of(&[&generation.to_le_bytes(), &raw_len.to_le_bytes(), compressed]);
            if crc != u32_at(frames, 4)? || raw_len as usize > raw_bytes_max {
                return None;
            }
            decompress(codec, compressed, raw_len as usize)?.into()
        }
    };
    let (offsets, types) = verify(header, &frames)?;
    Some(Body { frames, offsets, types, controls })
}

/// Verifies every record. Returns the offset of each record, counted from the first one, and its type.
fn verify(header: &BatchHeader, frames: &[u8]) -> Option<(Vec<u32>, Vec<u32>)> {
    if verify_frames(frames, header.first..header.next(), &mut Vec::new()) != (frames.len(), header.next()) {
        return None;
    }
    let count = usize::try_from(header.next() - header.first).ok()?;
    let mut offsets = Vec::with_capacity(count);
    let mut types = Vec::with_capacity(count);
    let mut offset = 0;
    let mut running_digest = 0;
    while let Some(frame) = FrameHeader::read(frames.get(offset..)?) {
        offsets.push(u32::try_from(offset).ok()?);
        types.push(frame.type_no);
        running_digest = digest(running_digest, frame.check);
        offset += FRAME_HEADER_BYTES + frame.len as usize;
    }
    (running_digest == header.digest).then_some((offsets, types))
}

/// The limit on the bytes that are searched for frames after a corrupt length. The search needs four bytes of memory
/// per byte.
const SEARCH_BYTES_MAX: usize = 8 << 20;

/// The limits for the size of decompressed frames if their checksum is wrong, because the length that is
/// stored with them may be wrong too. Few batches are larger than the lower limit.
const RAW_BYTES: RangeInclusive<usize> = 1 << 20..=16 << 20;

/// Splits the records of a batch, by their offsets, into runs of readable and of lost ones.
pub(super) fn runs(offsets: &[u32]) -> impl Iterator<Item = &[u32]> {
    offsets.chunk_by(|one, next| (*one == HOLE) == (*next == HOLE))
}

/// Recovers the valid records and controls of a corrupt batch. `digest` is the digest from the header, or `None` if
/// the header is corrupt too. `header` is then reconstructed from the neighbouring batches.
pub(crate) fn salvage<'a>(header: &BatchHeader, digest: Option<u32>, body: &'a [u8]) -> Body<'a> {
    let (frames, controls) =
        control::decode(body).filter(|_| header.has_controls()).unwrap_or_else(|| (body, Vec::new()));
    let decompressed = match header.codec() {
        None | Some(Codec::None) => Vec::new(),
        Some(codec) => {
            let bytes_max = u32_at(frames, 0).map_or(0, |len| len as usize);
            let compressed = frames.get(COMPRESSION_HEADER_BYTES..).unwrap_or_default();
            decompress_leniently(codec, compressed, bytes_max.clamp(*RAW_BYTES.start(), *RAW_BYTES.end()))
        }
    };
    let frames: Cow<'_, [u8]> = if decompressed.is_empty() { frames.into() } else { decompressed.into() };

    let FoundFrames { mut offsets, mut types, sum } = find_frames(header, &frames);
    if sum.zip(digest).is_some_and(|(sum, digest)| sum != digest) {
        // Each record is valid, but they were not written together: some are left from an earlier write at this offset.
        offsets = Vec::new();
        types = Vec::new();
    }
    Body { frames, offsets, types, controls }
}

/// The frames of a corrupt batch. `offsets` and `types` are as in [`Body`].
struct FoundFrames {
    offsets: Vec<u32>,
    types: Vec<u32>,
    /// The digest of the records' checksums; `None` if a record is lost.
    sum: Option<u32>,
}

/// Finds the records that match their checksums, and marks the others as lost.
fn find_frames(header: &BatchHeader, frames: &[u8]) -> FoundFrames {
    let mut offsets = Vec::new();
    let mut types = Vec::new();
    let mut sum = Some(0);
    // The count is corrupt if that many records cannot fit into the bytes. It must not cause a large allocation.
    if header.count as usize > frames.len() / FRAME_HEADER_BYTES {
        return FoundFrames { offsets, types, sum: None };
    }

    let mut at = 0;
    let mut id = header.first;
    let mut search = None;
    while id < header.next() {
        if let Some((frame, following_bytes)) = frames.get(at..).and_then(|rest| read_frame(rest, id)) {
            offsets.push(u32::try_from(at).unwrap_or(HOLE));
            types.push(frame.type_no);
            sum = sum.map(|sum| digest(sum, frame.check));
            at = frames.len().saturating_sub(following_bytes.len());
            id = id.saturating_add(1);
            continue;
        }

        sum = None;
        let next = next_frame(frames, at, id).filter(|(_, next)| *next < header.next());
        let next = next.or_else(|| {
            search.get_or_insert_with(|| FrameSearch::new(frames, at)).find(header, frames, at, id)
        });
        let Some((offset, next)) = next else { break };

        let lost = usize::try_from(next.saturating_sub(id)).unwrap_or(0);
        offsets.resize(offsets.len().saturating_add(lost), HOLE);
        types.resize(offsets.len(), 0);
        at = offset;
        id = next;
    }
    FoundFrames { offsets, types, sum }
}

/// Returns the offset and id of the frame after a corrupt one, if the corrupt frame's length is intact.
fn next_frame(frames: &[u8], at: usize, id: u64) -> Option<(usize, u64)> {
    let next_offset = frame_end(frames, at)?;
    let id = id.checked_add(1)?;
    is_frame(frames, next_offset, id).then_some((next_offset, id))
}

/// Returns the end of the frame at offset `at`, according to its length field.
fn frame_end(frames: &[u8], at: usize) -> Option<usize> {
    let header = FrameHeader::read(frames.get(at..)?)?;
    let end = at.checked_add(FRAME_HEADER_BYTES)?.checked_add(header.len as usize)?;
    (end <= frames.len()).then_some(end)
}

fn is_frame(frames: &[u8], at: usize, id: u64) -> bool {
    frames.get(at..).and_then(|rest| read_frame(rest, id)).is_some()
}

/// Resynchronizes after a frame whose length is corrupt. Valid length fields chain from each frame to the end of the
/// batch, so the number of steps from an offset to the end says which record would begin at that offset.
struct FrameSearch {
    from: usize,
    /// For each offset from `from` on: the number of frames up to the end, or 0 if the lengths do not chain to the end.
    steps: Vec<u32>,
    /// How many more bytes may be verified. This bounds the work on crafted input.
    budget_bytes: usize,
}

impl FrameSearch {
    fn new(frames: &[u8], from: usize) -> FrameSearch {
        let len = frames.len().saturating_sub(from);
        if len > SEARCH_BYTES_MAX {
            return FrameSearch { from, steps: Vec::new(), budget_bytes: 0 };
        }
        let mut steps = vec![0u32; len];
        for offset in (0..len).rev() {
            let Some(end) = frame_end(frames, from.saturating_add(offset)) else { continue };
            let frames_after = steps.get(end.saturating_sub(from)).copied().unwrap_or(0);
            if let Some(step) = steps.get_mut(offset).filter(|_| frames_after > 0 || end == frames.len()) {
                *step = frames_after.saturating_add(1);
            }
        }
        FrameSearch { from, steps, budget_bytes: len.saturating_mul(4) }
    }

    /// Returns the offset and id of the next valid record after the record `lost_id`, which is at offset `at`.
    fn find(&mut self, header: &BatchHeader, frames: &[u8], at: usize, lost_id: u64) -> Option<(usize, u64)> {
        let start = at.saturating_sub(self.from).saturating_add(1);
        for (offset, steps) in self.steps.iter().enumerate().skip(start).filter(|(_, steps)| **steps > 0) {
            let offset = self.from.saturating_add(offset);
            let Some(id) = header.next().checked_sub(u64::from(*steps)).filter(|id| *id > lost_id) else {
                continue;
            };
            let len = frame_end(frames, offset).map_or(0, |end| end.saturating_sub(offset));
            self.budget_bytes = self.budget_bytes.checked_sub(len)?;
            if is_frame(frames, offset, id) {
                return Some((offset, id));
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::frame::UnframedRecord;

    fn batch(codec: Codec, generation: u64) -> Vec<u8> {
        let mut outgoing = PendingBatch::new(5, Vec::new(), Vec::new());
        for number in 0..20u32 {
            outgoing.push(&UnframedRecord::new(number % 3, &[b'x'; 40]));
        }
        outgoing.controls.push(Control::Finalized(4));
        outgoing.appended_at = 99;
        encode(&mut outgoing, BatchStamp { generation, seq: 8, durable_upto: 6, codec });
        outgoing.buffer
    }

    fn read(bytes: &[u8], generation: u64) -> Option<(BatchHeader, Vec<Control>, usize)> {
        let header = BatchHeader::decode(bytes, generation)?;
        let body = open(&header, bytes.get(BATCH_HEADER_BYTES..)?, generation, 1 << 16)?;
        assert_eq!(body.offsets.len(), body.types.len());
        Some((header, body.controls, body.offsets.len()))
    }

    #[test]
    fn a_batch_is_read_back_whatever_the_codec() {
        for codec in [Codec::None, Codec::Zlib, Codec::Lz4, Codec::Zstd] {
            let bytes = batch(codec, 3);
            let (header, controls, count) = read(&bytes, 3).unwrap();
            assert_eq!((header.seq, header.first, header.next(), header.durable_upto()), (8, 5, 25, 6));
            assert_eq!((controls, count), (vec![Control::Finalized(4)], 20));
            assert_eq!(header.codec(), Some(codec));
            assert_eq!(codec == Codec::None, bytes.len() > 20 * 52);
        }
    }

    #[test]
    fn a_batch_of_another_generation_is_none() {
        assert!(read(&batch(Codec::None, 3), 4).is_none());
    }

    #[test]
    fn every_flipped_bit_of_a_batch_is_found() {
        for codec in [Codec::None, Codec::Lz4] {
            let mut bytes = batch(codec, 3);
            for bit in 0..bytes.len() * 8 {
                bytes[bit / 8] ^= 1 << (bit % 8);
                assert!(read(&bytes, 3).is_none(), "bit {bit} with {codec:?}");
                bytes[bit / 8] ^= 1 << (bit % 8);
            }
        }
    }

    #[test]
    fn an_old_frame_under_a_new_head_is_found() {
        let old = batch(Codec::None, 3);
        let mut outgoing = PendingBatch::new(5, Vec::new(), Vec::new());
        for number in 0..20u32 {
            outgoing.push(&UnframedRecord::new(number % 3, &[b'y'; 40]));
        }
        outgoing.controls.push(Control::Finalized(4));
        let stamp = BatchStamp { generation: 3, seq: 8, durable_upto: 6, codec: Codec::None };
        encode(&mut outgoing, stamp);
        let mut torn = outgoing.buffer;
        assert!(read(&torn, 3).is_some());
        torn[100..200].copy_from_slice(&old[100..200]);
        assert!(read(&torn, 3).is_none(), "half of the old bytes");
        let at = BATCH_HEADER_BYTES;
        torn[at..at + 1040].copy_from_slice(&old[at..at + 1040]);
        assert!(read(&torn, 3).is_none(), "all of the old frames");
    }
}
