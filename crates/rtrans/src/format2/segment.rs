//! `Segment`: one memory-mapped data file of format 2, with the offset table that locates its records. Every record
//! that is read is verified against its checksum.
//!
//! The file is a sequence of *batches* (atomic writes) of *frames* (records with their lengths and checksums). A
//! record's *ordinal* is its index within the file. A *hole* is a range of records that were lost to corruption, and
//! to *salvage* a corrupt batch is to recover those of its records that still match their checksums.

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError, RwLock, RwLockReadGuard};

use host::{Disk, Map};
use versioned::Format;

use crate::bytes::time_of;
use crate::error::{Corruption, Error};
use crate::format2::absent;
use crate::format2::batch::{self, BatchHeader, Body, HOLE, salvage};
use crate::format2::batch_scanner::{FoundBatch, LostRange};
use crate::format2::index_file::{BatchEntry, IndexFile, index_path};
use crate::format2::segment_header::{SEGMENT_HEADER_BYTES, SegmentHeader};
use crate::format2::table::{MemoryTable, OffsetTable, Piece, narrow};
use crate::frame::{FRAME_HEADER_BYTES, FrameHeader, read_frame, verify_frames};
use crate::ids::{TransId, TypeNo};
use crate::newer_format::ensure_not_newer;
use crate::parameters::Parameters;
use crate::record::{AppendTimes, Peeked, Record, RecordBatch};

/// How many bytes are read together with a record's header, before the record's length is known.
const PREFETCH_BYTES: usize = 256;

/// How many bytes are copied before their checksums are verified, so that they are still in the CPU cache.
const STEP_BYTES: usize = 8 << 10;

/// A data file that is open for reading.
#[derive(Debug)]
pub(crate) struct Segment {
    pub(crate) path: PathBuf,
    pub(crate) header: SegmentHeader,
    pub(crate) map: Map,
    pub(super) data_blk_size: u32,
    /// Locked for a look-up or an addition. No file is read or written under this lock.
    table: RwLock<OffsetTable>,
    /// The compressed batch that was read last. Locked only to get or to replace it.
    decompressed: Mutex<Option<Arc<DecompressedBatch>>>,
}

/// A batch after its decompression.
#[derive(Debug)]
struct DecompressedBatch {
    offset: u32,
    header: BatchHeader,
    frames: Arc<Vec<u8>>,
    offsets: Vec<u32>,
}

impl DecompressedBatch {
    /// Returns where a record begins in the frames, or `None` if it is lost.
    fn offset_of(&self, id: u64) -> Option<u32> {
        let index = usize::try_from(id.checked_sub(self.header.first)?).ok()?;
        self.offsets.get(index).copied().filter(|offset| *offset != HOLE)
    }
}

/// Returns the path of the data file `number`.
pub(crate) fn data_path(parameters: &Parameters, number: u64) -> PathBuf {
    let per_dir = u64::from(parameters.index_file_num_per_dir);
    PathBuf::from(format!("{}/data.{}", number / per_dir, number % per_dir))
}

impl Segment {
    /// Opens a data file with an empty table, which a scan or appends fill.
    pub(crate) fn open(
        disk: &Disk,
        header: SegmentHeader,
        parameters: &Parameters,
    ) -> Result<Segment, Error> {
        let path = data_path(parameters, header.number);
        let file = disk.open_file(&path)?;
        let map = file.map(file.len()?)?;
        let table = MemoryTable::new(&header, parameters.data_blk_size, map.len());
        Ok(Segment {
            path,
            header,
            map,
            data_blk_size: parameters.data_blk_size,
            table: RwLock::new(OffsetTable::InMemory(table)),
            decompressed: Mutex::new(None),
        })
    }

    /// Opens a full data file with its index. If the index is missing or invalid, the file is read to build the
    /// table in memory.
    pub(crate) fn open_full(
        disk: &Disk,
        header: SegmentHeader,
        parameters: &Parameters,
        next: u64,
    ) -> Result<Segment, Error> {
        let segment = Segment::open(disk, header, parameters)?;
        if absent::is_stand_in(&segment.map) {
            return Err(absent::error_of(&disk.root().join(&segment.path)));
        }
        let index = IndexFile::open(disk, &index_path(parameters, header.number), &header);
        // After a rollback, the index may have more records than are left. If it has fewer, it belongs to
        // other data.
        match index.filter(|index| header.first.saturating_add(u64::from(index.header.count)) >= next) {
            Some(index) => segment.set_index(index),
            None => drop(segment.scan(u64::MAX, next)?),
        }
        Ok(segment)
    }

    /// Builds the offset table by reading a full file, which ends before the batch `seq` and before the record
    /// `next`. `seq` is `u64::MAX` if it is unknown. Returns the corrupt ranges.
    pub(crate) fn scan(&self, seq: u64, next: u64) -> Result<Vec<LostRange>, Error> {
        let mut scanner = self.scanner();
        let mut in_memory = MemoryTable::new(&self.header, self.data_blk_size, self.map.len());
        let mut lost = Vec::new();
        while scanner.at.seq < seq {
            let expected = scanner.at;
            let batch = if let Some(batch) = scanner.next_batch()? {
                batch
            } else {
                // The file is full, so all of it was durable before the next file became valid. This is corruption,
                // and not a torn write.
                let salvaged = scanner.next_salvaged(seq.saturating_sub(1))?;
                let Some(batch) = salvaged.filter(|batch| batch.header.seq < seq) else {
                    let upto = next.max(expected.next);
                    lost.push(LostRange { position: expected.position, first: expected.next, upto });
                    break;
                };
                lost.extend(batch.lost_since(expected));
                scanner.resume(&batch);
                batch
            };
            in_memory.push(&batch.header, batch.offset, &batch.offsets, &batch.types);
        }

        // If the file has all of its batches, the ids up to the next file were skipped.
        if scanner.at.seq < seq {
            in_memory.push_hole(next);
        }
        *self.table.write().unwrap_or_else(PoisonError::into_inner) = OffsetTable::InMemory(in_memory);
        Ok(lost)
    }

    /// Calls `add` with the in-memory table. Does nothing if the table is on disk.
    pub(crate) fn update_table(&self, add: impl FnOnce(&mut MemoryTable)) {
        let mut table = self.table.write().unwrap_or_else(PoisonError::into_inner);
        if let OffsetTable::InMemory(in_memory) = &mut *table {
            add(in_memory);
        }
    }

    /// Adds a batch that a scanner has found.
    pub(crate) fn add(&self, batch: &FoundBatch) {
        self.update_table(|in_memory| {
            in_memory.push(&batch.header, batch.offset, &batch.offsets, &batch.types);
        });
    }

    /// Replaces the table in memory by the index on disk.
    pub(crate) fn set_index(&self, index: IndexFile) {
        *self.table.write().unwrap_or_else(PoisonError::into_inner) = OffsetTable::OnDisk(Arc::new(index));
    }

    /// Returns the table so that it can be written to disk, or `None` if it is already there.
    pub(crate) fn memory_table(&self) -> Option<MemoryTable> {
        match &*self.table() {
            OffsetTable::InMemory(in_memory) => Some(in_memory.clone()),
            OffsetTable::OnDisk(_) => None,
        }
    }

    pub(crate) fn index(&self) -> Option<Arc<IndexFile>> {
        match &*self.table() {
            OffsetTable::InMemory(_) => None,
            OffsetTable::OnDisk(index) => Some(Arc::clone(index)),
        }
    }

    /// Releases the resident pages of the file and its index, until they are read again.
    pub(crate) fn release(&self) {
        self.map.release();
        if let Some(index) = self.index() {
            index.release();
        }
    }

    /// Returns the id after the last record of the file.
    pub(crate) fn next(&self) -> u64 {
        let count = self.table().count();
        self.id(count)
    }

    /// Returns the latest timestamp of a batch with records, or `None` if there are no records.
    pub(crate) fn latest_time(&self) -> Option<u64> {
        match &*self.table() {
            OffsetTable::InMemory(in_memory) => in_memory.times().map(|(_, latest)| latest),
            OffsetTable::OnDisk(index) => (index.header.count > 0).then_some(index.header.time_max),
        }
    }

    /// Reads one record.
    pub(crate) fn read(&self, id: u64) -> Result<Record, Error> {
        let ordinal = self.ordinal(id);
        let (offset, batch) = {
            let table = self.table();
            (table.offset(ordinal)?, table.batch_of(ordinal)?)
        };
        let (Some((_, batch)), Some(trans_id)) = (batch, TransId::new(id)) else {
            return Err(self.damaged(id, id, None, "it has no such record"));
        };
        let Some(offset) = offset else {
            let mut run = self.read_compressed(id, id.saturating_add(1), batch)?.into_iter();
            return run.next().ok_or_else(|| self.hole_error(id));
        };
        if offset == HOLE {
            return Err(self.hole_error(id));
        }

        // Header and payload are copied in one step, so that the CPU stalls on memory only once.
        let mut prefetched = [0; PREFETCH_BYTES];
        let len = self.map.len().saturating_sub(offset.into()).min(PREFETCH_BYTES as u64);
        let prefetched = prefetched.get_mut(..usize::try_from(len).unwrap_or(0)).unwrap_or_default();
        if !self.try_copy(prefetched, offset.into())? {
            return self.reread_if_index_corrupt(id, offset);
        }
        let appended_at = Some(time_of(batch.appended_at));
        if let Some((frame, _)) = read_frame(prefetched, id) {
            let type_no = TypeNo(frame.type_no);
            let bytes = frame.payload.to_vec();
            return Ok(Record { id: trans_id, type_no, appended_at, bytes });
        }

        let start = u64::from(offset) + FRAME_HEADER_BYTES as u64;
        let header =
            FrameHeader::read(prefetched).filter(|header| start + u64::from(header.len) <= self.map.len());
        let Some(header) = header else { return self.reread_if_index_corrupt(id, offset) };
        let mut bytes = vec![0; header.len as usize];
        self.map.read_exact_at(&mut bytes, start)?;
        if !header.matches(id, &bytes) {
            return self.reread_if_index_corrupt(id, offset);
        }
        Ok(Record { id: trans_id, type_no: TypeNo(header.type_no), appended_at, bytes })
    }

    /// Handles a record that fails verification. If the index file is corrupt, rebuilds the table from the data, and
    /// reads the record again.
    #[cold]
    fn reread_if_index_corrupt(&self, id: u64, offset: u32) -> Result<Record, Error> {
        if self.index().is_none_or(|index| index.verified_body().is_some()) {
            return Err(self.damaged(id, id, Some(offset), "the record does not match its checksum"));
        }
        self.scan(u64::MAX, self.next())?;
        self.read(id)
    }

    /// Decompresses a batch, or returns it from the one-entry cache. A corrupt batch is salvaged.
    fn decompress_batch(&self, id: u64, batch: BatchEntry) -> Result<Arc<DecompressedBatch>, Error> {
        if batch.offset == HOLE {
            return Err(self.hole_error(id));
        }
        let cached = self.decompressed.lock().unwrap_or_else(PoisonError::into_inner).clone();
        if let Some(decompressed) = cached.filter(|decompressed| decompressed.offset == batch.offset) {
            return Ok(decompressed);
        }

        let mut scanner = self.scanner();
        let Some((header, body)) = scanner.batch_at(batch.offset.into())? else {
            let (first, last) = self.batch_bounds(id);
            let what = "the batch header is corrupt, or the file ends before the batch does";
            return Err(self.damaged(first, last, Some(batch.offset), what));
        };
        let intact_body = batch::open(&header, body, self.header.generation, 1 << 31);
        let Body { frames, offsets, .. } =
            intact_body.unwrap_or_else(|| salvage(&header, Some(header.digest), body));
        let frames = Arc::new(frames.into_owned());
        let decompressed = Arc::new(DecompressedBatch { offset: batch.offset, header, frames, offsets });
        *self.decompressed.lock().unwrap_or_else(PoisonError::into_inner) = Some(Arc::clone(&decompressed));
        Ok(decompressed)
    }

    /// Reads a prefix of `ids`: at least one record, and about `bytes_max` bytes. Reuses the capacity of `buffer`.
    pub(crate) fn run(
        &self,
        ids: Range<u64>,
        bytes_max: usize,
        buffer: Vec<u8>,
    ) -> Result<RecordBatch, Error> {
        let Range { start: from, end } = ids;
        let ordinal = self.ordinal(from);
        let (offset, pieces) = {
            let table = self.table();
            let Some(offset) = table.offset(ordinal)? else {
                let Some((_, batch)) = table.batch_of(ordinal)? else {
                    return Err(self.damaged(from, from, None, "it has no such record"));
                };
                drop(table);
                return self.read_compressed(from, end, batch);
            };
            if offset == HOLE {
                drop(table);
                return Err(self.hole_error(from));
            }
            let limit = offset.saturating_add(u32::try_from(bytes_max).unwrap_or(u32::MAX));
            (offset, table.pieces(ordinal, self.ordinal(end), limit)?)
        };

        let mut header = [0; FRAME_HEADER_BYTES];
        let header =
            if self.try_copy(&mut header, offset.into())? { FrameHeader::read(&header) } else { None };
        // The first record alone may be larger than `bytes_max`.
        let first_bytes = header.map_or(0, |header| FRAME_HEADER_BYTES.saturating_add(header.len as usize));
        match self.read_pieces(from, &pieces, bytes_max.max(first_bytes), buffer)? {
            Some(batch) => Ok(batch),
            None => Ok(RecordBatch::of(&self.reread_if_index_corrupt(from, offset)?)),
        }
    }

    /// Returns a record's length and timestamp without reading its payload. `None` if it is compressed or lost.
    pub(crate) fn peek(&self, id: u64) -> Option<Peeked> {
        let ordinal = self.ordinal(id);
        let table = self.table();
        let offset = table.offset(ordinal).ok()??;
        let (_, batch) = table.batch_of(ordinal).ok()??;
        drop(table);

        let mut header = [0; FRAME_HEADER_BYTES];
        if offset == HOLE || !self.try_copy(&mut header, offset.into()).ok()? {
            return None;
        }
        let appended_at = Some(time_of(batch.appended_at));
        Some(Peeked { len: FrameHeader::read(&header)?.len as usize, appended_at })
    }

    /// Reads the records of several batches into one buffer. Returns `None` if not even the first one is valid.
    fn read_pieces(
        &self,
        from: u64,
        pieces: &[Piece],
        bytes_max: usize,
        mut bytes: Vec<u8>,
    ) -> Result<Option<RecordBatch>, Error> {
        let mut id = from;
        let mut filled = 0usize;
        let mut times = AppendTimes::default();
        for piece in pieces {
            let bytes_left = bytes_max.saturating_sub(filled);
            let end = u64::from(piece.end).min(self.map.len());
            let len = usize::try_from(end.saturating_sub(piece.offset.into()))
                .unwrap_or(usize::MAX)
                .min(bytes_left);
            let piece_end = filled.saturating_add(len);
            if bytes.len() < piece_end {
                bytes.resize(piece_end, 0);
            }

            let target = bytes.get_mut(filled..piece_end).unwrap_or_default();
            let (len, next) = self.copy_frames(target, piece.offset.into(), id, piece.count)?;
            if next > id {
                times.push(narrow(id.saturating_sub(from)), piece.appended_at);
            }
            filled = filled.saturating_add(len);
            let is_whole = next == id.saturating_add(u64::from(piece.count));
            id = next;
            if !is_whole {
                break;
            }
        }
        let count = narrow(id.saturating_sub(from));
        let first = TransId::new(from).filter(|_| count > 0);
        Ok(first.map(|first| RecordBatch { first, count, times, frames: Arc::new(bytes), start: 0 }))
    }

    /// Copies consecutive frames and verifies them, up to the first incomplete one. Returns how many bytes
    /// they take, and the id after the last of them.
    fn copy_frames(
        &self,
        into: &mut [u8],
        file_offset: u64,
        first: u64,
        count: u32,
    ) -> Result<(usize, u64), Error> {
        let end = first.saturating_add(u64::from(count));
        let mut copied = 0usize;
        let mut verified = 0usize;
        let mut id = first;
        let mut scratch = Vec::new();
        while id < end && copied < into.len() {
            let step_end = copied.saturating_add(STEP_BYTES).min(into.len());
            let piece = into.get_mut(copied..step_end).unwrap_or_default();
            if !self.try_copy(piece, file_offset.saturating_add(copied as u64))? {
                break;
            }
            copied = step_end;
            let unverified = into.get(verified..copied).unwrap_or_default();
            let (len, next) = verify_frames(unverified, id..end, &mut scratch);
            verified += len;
            id = next;
            if !is_partial_frame(unverified.split_at(len).1) {
                break;
            }
        }
        Ok((verified, id))
    }

    fn read_compressed(&self, from: u64, end: u64, batch: BatchEntry) -> Result<RecordBatch, Error> {
        let decompressed = self.decompress_batch(from, batch)?;
        let end = end.min(decompressed.header.next());
        let count = (from..end).take_while(|id| decompressed.offset_of(*id).is_some()).count() as u64;
        let first = TransId::new(from).filter(|_| count > 0);
        let (Some(start), Some(first)) = (decompressed.offset_of(from), first) else {
            return Err(self.salvage_error(&decompressed, from));
        };
        let times = AppendTimes::one(batch.appended_at);
        let frames = Arc::clone(&decompressed.frames);
        Ok(RecordBatch { first, count: narrow(count), times, frames, start: start as usize })
    }

    /// Calls `is_match` for each batch with records in `ids`, in order, until it returns true. Its arguments are the
    /// batch's first id within `ids`, and the batch. Returns whether a batch matched.
    pub(crate) fn find_batch(
        &self,
        ids: &Range<u64>,
        mut is_match: impl FnMut(u64, BatchEntry) -> bool,
    ) -> Result<bool, Error> {
        let table = self.table();
        let Some((mut number, _)) = table.batch_of(self.ordinal(ids.start))? else { return Ok(false) };
        while let Some(batch) = table.batch(number)?.filter(|batch| self.id(batch.ordinal) < ids.end) {
            if is_match(self.id(batch.ordinal).max(ids.start), batch) {
                return Ok(true);
            }
            number = number.saturating_add(1);
        }
        Ok(false)
    }

    /// Copies bytes of the file. Returns false if the file ends earlier: the index of a truncated file may point
    /// beyond its end.
    fn try_copy(&self, into: &mut [u8], at: u64) -> Result<bool, Error> {
        match self.map.read_exact_at(into, at) {
            Ok(()) => Ok(true),
            Err(error) if error.kind() == std::io::ErrorKind::UnexpectedEof => Ok(false),
            Err(error) => Err(error.into()),
        }
    }

    pub(super) fn id(&self, ordinal: u32) -> u64 {
        self.header.first.saturating_add(u64::from(ordinal))
    }

    pub(super) fn ordinal(&self, id: u64) -> u32 {
        narrow(id.saturating_sub(self.header.first))
    }

    pub(super) fn table(&self) -> RwLockReadGuard<'_, OffsetTable> {
        self.table.read().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the error for a lost record of a compressed batch. It names all lost records next to it in the
    /// batch.
    fn salvage_error(&self, decompressed: &DecompressedBatch, id: u64) -> Error {
        let is_lost = |id: &u64| decompressed.offset_of(*id).is_none();
        let (from, to) = self.batch_bounds(id);
        let first = (from..id).rev().take_while(is_lost).last().unwrap_or(id);
        let last = (id..=to).take_while(is_lost).last().unwrap_or(id);
        self.damaged(first, last, Some(decompressed.offset), "the records do not match their checksums")
    }

    /// Returns the first and the last record of the batch that contains a record, according to the table.
    fn batch_bounds(&self, id: u64) -> (u64, u64) {
        let table = self.table();
        let batch = table.batch_of(self.ordinal(id)).ok().flatten();
        let next_batch = batch.and_then(|(number, _)| table.batch(number.saturating_add(1)).ok().flatten());
        let first = batch.map_or(id, |(_, batch)| self.id(batch.ordinal));
        (
            first,
            self.id(next_batch.map_or_else(|| table.count(), |next_batch| next_batch.ordinal))
                .saturating_sub(1)
                .max(first),
        )
    }

    /// Returns the error for a record in a hole. It names the whole hole.
    fn hole_error(&self, id: u64) -> Error {
        let (first, last) = self.batch_bounds(id);
        self.damaged(first, last, None, "batches are missing or do not match their checksums")
    }

    pub(crate) fn damaged(&self, first: u64, last: u64, offset: Option<u32>, what: &str) -> Error {
        let corruption = match offset {
            Some(offset) => Corruption::at(&self.path, u64::from(offset), what),
            None => Corruption::of(&self.path, what),
        };
        Error::Corrupt(corruption.with_lost_ids(first, last))
    }
}

/// Returns true if the frame at the beginning of these bytes continues after them.
fn is_partial_frame(bytes: &[u8]) -> bool {
    let len = FrameHeader::read(bytes).map(|header| FRAME_HEADER_BYTES.saturating_add(header.len as usize));
    len.is_none_or(|len| len > bytes.len())
}

/// The state of a data file's header.
#[derive(Debug)]
pub(crate) enum HeaderState {
    Valid(SegmentHeader),
    /// Zeros, or nothing: the header was never completely written.
    Blank,
    /// Neither valid nor blank. A header is written in one piece, so a crash cannot cause this.
    Damaged,
}

impl HeaderState {
    pub(crate) fn valid(&self) -> Option<SegmentHeader> {
        if let HeaderState::Valid(header) = self { Some(*header) } else { None }
    }
}

/// Reads the header of a data file. Returns `None` if there is no valid one.
pub(crate) fn read_header(disk: &Disk, path: &Path) -> Result<Option<SegmentHeader>, Error> {
    Ok(probe_header(disk, path)?.valid())
}

/// Reads the header of a data file, and says what is there if it is not valid.
pub(crate) fn probe_header(disk: &Disk, path: &Path) -> Result<HeaderState, Error> {
    let mut bytes = [0; SEGMENT_HEADER_BYTES];
    if disk.open_file(path)?.read_up_to_at(&mut bytes, 0)? < SEGMENT_HEADER_BYTES {
        return Ok(HeaderState::Blank);
    }
    if let Some((format, version)) = SegmentHeader::versions_of(&bytes) {
        ensure_not_newer(Format::new("log", 2), format, disk, path)?;
        ensure_not_newer(Format::new("data file", 1), version, disk, path)?;
    }
    Ok(match SegmentHeader::decode(&bytes) {
        Some(header) => HeaderState::Valid(header),
        None if bytes.iter().all(|byte| *byte == 0) => HeaderState::Blank,
        None => HeaderState::Damaged,
    })
}
