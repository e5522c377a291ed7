//! The write side of format 1: appends, rollbacks and trims, which the leader of the group commit calls.
//!
//! A log consists of numbered directories with data files and index files. An append writes the data first, aligned to
//! *blocks*, and then the index entries. Each entry is written into its *slot*, an offset that is computed from the
//! record's id, because after a torn write an appended entry would be misaligned.

use std::borrow::Cow;
use std::io;
use std::path::Path;
use std::sync::Arc;

use host::{Disk, File, Kind, if_exists};

use crate::bytes::crc32;
use crate::codec::{Codec, compress};
use crate::error::Error;
use crate::format1::files::{Files, TRIMMED_PREFIX, list_dirs, list_files, remove_trimmed};
use crate::format1::geometry::{
    BlockAddress, DATA_HEADER_BYTES, DataHeader, Entry, FileKey, FileKind, Slot, dir_path,
};
use crate::format1::handles::{Handles, WriteBuffer};
use crate::format1::segments::SegmentSet;
use crate::format1::stored::{PayloadEncoding, RecordFormat, id_out_of_range};
use crate::frame::{Frame, PendingBatch};
use crate::recovery::Torn;
use crate::tail_file::{self, Tail, TailFile};
use crate::watched_file::CheckLevel;

/// The writer of a log of format 1.
#[derive(Debug)]
pub(crate) struct Writer {
    pub(crate) segments: Arc<SegmentSet>,
    handles: Handles,
    cursor: Cursor,
    data: WriteBuffer,
    index: WriteBuffer,
}

/// Where the next record goes.
#[derive(Clone, Copy, Debug)]
pub(super) struct Cursor {
    pub(super) next: u64,
    /// The first free block of the directory.
    pub(super) free: BlockAddress,
    /// The directory that is being written. `None`: the next record begins a new one.
    pub(super) dir: Option<u32>,
}

impl Writer {
    pub(super) fn new(segments: Arc<SegmentSet>, cursor: Cursor) -> Writer {
        let data = WriteBuffer::default();
        let index = WriteBuffer::default();
        let mut handles = Handles::new(&segments.files.disk, &segments.format);
        if let Some(dir) = cursor.dir {
            handles.mark_unsynced(dir);
        }
        Writer { segments, handles, cursor, data, index }
    }

    fn disk(&self) -> &Disk {
        &self.segments.files.disk
    }

    /// Makes a background thread fsync the files that the writer has finished.
    pub(crate) fn with_thread(mut self) -> Writer {
        self.handles.has_thread = true;
        self
    }

    /// Returns the id of the next record.
    pub(crate) fn next(&self) -> u64 {
        self.cursor.next
    }

    /// Returns the directory that is being written, if there is one.
    pub(crate) fn dir(&self) -> Option<u32> {
        self.cursor.dir
    }

    /// Opens the files that the next record continues, so that a change to them is noticed before the first write.
    pub(crate) fn open_last_files(&mut self) -> Result<(), Error> {
        let Some(dir) = self.cursor.dir else { return Ok(()) };
        self.handles.open_existing(FileKey { dir, kind: FileKind::Data, file: self.cursor.free.file })?;
        self.handles.open_existing(self.slot_of(self.cursor.next)?.key())
    }

    /// Closes all files, also those of readers, and frees the buffers.
    pub(crate) fn suspend(&mut self) {
        self.handles.suspend();
        self.segments.files.close_all();
        self.data = WriteBuffer::default();
        self.index = WriteBuffer::default();
    }

    /// Opens the files again that were being written.
    pub(crate) fn resume(&mut self) -> Result<(), Error> {
        self.handles.resume()
    }

    /// Returns [`Error::Replaced`] if another program has changed a file that is being written.
    pub(crate) fn ensure_intact(&self, check_level: CheckLevel) -> Result<(), Error> {
        self.handles.ensure_intact(check_level)
    }

    /// Makes all writes visible to readers.
    pub(crate) fn publish(&self) {
        self.segments.publish_next(self.cursor.next);
    }

    /// Writes records to the page cache. They are durable after [`Writer::sync`], and visible after
    /// [`Writer::publish`].
    ///
    /// A crash before the sync leaves any prefix of the records, because a batch is not atomic in this format.
    ///
    /// # Errors
    /// After an error, none of the records is in the log. After [`Error::DiskFull`] and [`Error::NoHandles`],
    /// the writer is as it was before. After any other error, the log must be opened again.
    pub(crate) fn write(&mut self, batch: &PendingBatch) -> Result<(), Error> {
        let cursor_before = self.cursor;
        if let Err(error) = self.write_all(batch) {
            self.data.clear();
            self.index.clear();
            // What the failed write has left must not appear after a crash. If it cannot be removed, the writer must
            // not continue.
            self.cut_to(cursor_before).map_err(Error::non_retryable)?;
            return Err(error);
        }
        Ok(())
    }

    /// Makes all writes durable: first the data files, then the index files, then the directories.
    ///
    /// # Errors
    /// After an error it is not known what is durable, and the log must be opened again.
    pub(crate) fn sync(&mut self) -> Result<(), Error> {
        self.handles.sync()
    }

    /// Makes everything durable, and truncates the files to the end of their records, because the log is being
    /// closed.
    pub(crate) fn finish(&mut self) -> Result<(), Error> {
        self.sync()?;
        self.handles.cut_padding();
        Ok(())
    }

    /// Removes all records after `last`, durably. Trimmed records do not come back.
    ///
    /// The commit points are the truncations of the index files, the highest first. After a crash the log ends at
    /// `last` or later, and never has a gap.
    pub(crate) fn truncate_after(&mut self, last: u64) -> Result<(), Error> {
        let next = last.saturating_add(1).max(self.segments.bounds().0);
        if next >= self.cursor.next {
            return Ok(());
        }
        // Readers must stop here before anything is removed.
        self.segments.publish_next(next);
        let slot = self.slot_of(next)?;
        let free = self.segments.free_block(next)?;
        self.lower_tail(next)?;
        self.handles.mark_unsynced(slot.dir);
        self.cut_to(Cursor { next, free, dir: (!slot.is_first_of_dir()).then_some(slot.dir) })
    }

    /// Removes the directories whose records are all before `first`. Returns the first record that is left.
    ///
    /// The commit point for each directory is its rename, the lowest first, so that a crash leaves no gap.
    ///
    /// # Errors
    /// Only [`Error::DiskFull`] leaves everything as it was.
    pub(crate) fn trim_before(&mut self, first: u64) -> Result<u64, Error> {
        let first_kept_dir = self.slot_of(first.min(self.cursor.next).max(1))?.dir;
        let (current_first, _) = self.segments.bounds();
        let new_first =
            self.segments.format.geometry.first_of(first_kept_dir).ok_or_else(|| id_out_of_range(first))?;
        if new_first <= current_first {
            return Ok(current_first);
        }
        if if_exists(self.disk().stat(&dir_path(first_kept_dir)))?.is_none() {
            // Without any directory, the log would begin with record 1 again.
            self.begin_dir(first_kept_dir)?;
        }
        self.segments.publish_first(new_first);
        self.remove_before(first_kept_dir).map_err(Error::non_retryable)?;
        Ok(new_first)
    }

    /// Removes the directories before `first_kept_dir`, the lowest first.
    fn remove_before(&mut self, first_kept_dir: u32) -> Result<(), Error> {
        self.handles.close_before(first_kept_dir)?;
        self.segments.files.close_before(first_kept_dir);
        let dirs = list_dirs(&self.segments.files)?;
        for dir in dirs.numbers.iter().filter(|dir| **dir < first_kept_dir) {
            let trimmed_path = Path::new(&format!("{TRIMMED_PREFIX}{dir}")).to_owned();
            // A leftover of an interrupted trim would be in the way of the rename.
            if dirs.trimmed.contains(&trimmed_path) {
                remove_trimmed(self.disk(), &trimmed_path)?;
            }
            self.disk().take_away(&dir_path(*dir), &trimmed_path)?;
            self.disk().sync_dir(Path::new(""))?;
            remove_trimmed(self.disk(), &trimmed_path)?;
        }
        Ok(())
    }

    fn slot_of(&self, id: u64) -> Result<Slot, Error> {
        self.segments.format.geometry.slot_of(id).ok_or_else(|| id_out_of_range(id))
    }

    fn write_all(&mut self, batch: &PendingBatch) -> Result<(), Error> {
        for frame in batch.frames() {
            let slot = self.slot_of(frame.id)?;
            if slot.number == 0 {
                // This record begins an index file.
                self.flush()?;
            }
            if self.cursor.dir != Some(slot.dir) {
                self.begin_dir(slot.dir)?;
            }
            self.buffer_record(&frame, slot)?;
        }
        self.flush()?;

        if self.cursor.next == batch.next() {
            return Ok(());
        }
        // `frames` verifies each record, and has ended early because a checksum did not match.
        let what = format!("record {} was corrupted in memory before it was written", self.cursor.next);
        Err(io::Error::new(io::ErrorKind::InvalidData, what).into())
    }

    /// Buffers one record and its index entry.
    fn buffer_record(&mut self, frame: &Frame<'_>, slot: Slot) -> Result<(), Error> {
        let format = self.segments.format;
        let stored = match format.encoding {
            PayloadEncoding::Raw => Cow::Borrowed(frame.payload),
            _ => Cow::Owned(compress(Codec::Zlib, frame.payload).ok_or_else(|| {
                let what = format!("record {} cannot be compressed", frame.id);
                io::Error::new(io::ErrorKind::InvalidData, what)
            })?),
        };
        let too_large = |_| Error::TooLarge { bytes: stored.len() as u64, bytes_max: u64::from(u32::MAX) };
        let len = u32::try_from(stored.len()).map_err(too_large)?;

        let out_of_range = || id_out_of_range(frame.id);
        let address = format.geometry.place(self.cursor.free, len).ok_or_else(out_of_range)?;
        let offset = format.geometry.offset_of(address, len).ok_or_else(out_of_range)?;
        let checksum = crc32(&stored);
        let key = FileKey { dir: slot.dir, kind: FileKind::Data, file: address.file };
        let mut header = [0; DATA_HEADER_BYTES];
        DataHeader { transid: frame.id, checksum }.put_into(&mut header);
        let data = self.data.at(&mut self.handles, key, offset)?;
        data.extend_from_slice(&header);
        data.extend_from_slice(&stored);

        let entry = Entry {
            transid: frame.id,
            type_no: frame.type_no,
            dir_no: slot.dir,
            file_no: address.file,
            blk_no: address.blk,
            len,
            checksum,
        };
        let stride = format.layout.stride();
        entry.encode(stride, self.index.at(&mut self.handles, slot.key(), slot.offset(stride))?);
        self.cursor.free = format.geometry.after(address, len).ok_or_else(out_of_range)?;
        self.cursor.next = frame.id.saturating_add(1);
        Ok(())
    }

    /// Flushes both buffers. The data is written first, so that no reader finds an index entry without its record.
    fn flush(&mut self) -> Result<(), Error> {
        self.data.flush(&mut self.handles)?;
        self.index.flush(&mut self.handles)
    }

    /// Lowers the durable position in the file `tail` before any record is removed. Otherwise recovery after a
    /// crash would report the removed records as lost.
    fn lower_tail(&self, next: u64) -> Result<(), Error> {
        let tail = tail_file::try_read(self.disk())?;
        let Some(tail) = tail.filter(|tail| tail.durable_next > next) else { return Ok(()) };
        let durable_seq = next.saturating_sub(1);
        let lowered = Tail { durable_next: next, durable_seq, is_clean: false, ..tail };
        Ok(TailFile::open(self.disk())?.write_durably(&lowered)?)
    }

    /// Begins a directory. Everything before the previous directory is durable by then, and the previous one
    /// is durable before another one begins. So only the last two directories can be torn, and recovery need
    /// not check earlier ones.
    fn begin_dir(&mut self, dir: u32) -> Result<(), Error> {
        self.handles.rotate()?;
        let path = dir_path(dir);
        match self.disk().create_dir(&path) {
            Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(error.into()),
            Err(error) if self.disk().stat(&path)?.kind != Kind::Dir => return Err(error.into()),
            // A failure is not retryable, because a later fsync would not write the directory entry either.
            _ => self.disk().sync_dir(Path::new("")).map_err(|error| Error::from(error).non_retryable())?,
        }
        self.handles.mark_unsynced(dir);
        self.cursor.free = BlockAddress::default();
        self.cursor.dir = Some(dir);
        Ok(())
    }

    /// Truncates the log at the cursor, and continues there.
    fn cut_to(&mut self, cursor: Cursor) -> Result<(), Error> {
        let dirs = list_dirs(&self.segments.files)?;
        self.handles.forget_ends();
        self.segments.cut(&dirs.numbers, cursor.next, cursor.free)?;
        self.cursor = cursor;
        Ok(())
    }
}

/// How many of the truncated bytes are searched to report the size of a torn write. Later bytes are truncated too.
const SEARCHED_BYTES_MAX: u64 = 1 << 20;

impl SegmentSet {
    /// Returns the first free block after the record before `next`. If that record is corrupt, this is the
    /// beginning of a new file, so that nothing is overwritten that could still be repaired by hand.
    pub(super) fn free_block(&self, next: u64) -> Result<BlockAddress, Error> {
        let SegmentSet { files, format, .. } = self;
        let out_of_range = || id_out_of_range(next);
        let slot = format.geometry.slot_of(next).ok_or_else(out_of_range)?;
        if slot.is_first_of_dir() {
            return Ok(BlockAddress::default());
        }
        let last = format.find(files, next.saturating_sub(1));
        match last.and_then(|located| RecordFormat::fetch(files, &located).map(|_| located)) {
            Ok(located) => {
                format.geometry.after(located.entry.address(), located.entry.len).ok_or_else(out_of_range)
            }
            Err(Error::Corrupt(_)) => {
                let data = list_files(files, slot.dir, FileKind::Data)?;
                let file = data.last().map_or(Some(0), |last| last.file.checked_add(1));
                Ok(BlockAddress { file: file.ok_or_else(out_of_range)?, blk: 0 })
            }
            Err(other) => Err(other),
        }
    }

    /// Removes the records from `next` on, and the data from `first_free_block` on, durably. `dirs` has the log's
    /// directories in order. Returns the lowest removed part that was not all zeros, preferably of an index file.
    ///
    /// Index files are truncated first, the highest first, and each is synced before the next. So a power failure
    /// always leaves a prefix of the records. Files are emptied and not deleted, so that a reader that has one open
    /// sees the truncation.
    pub(super) fn cut(
        &self,
        dirs: &[u32],
        next: u64,
        first_free_block: BlockAddress,
    ) -> Result<Option<Torn>, Error> {
        let RecordFormat { geometry, layout, .. } = self.format;
        let slot = geometry.slot_of(next).ok_or_else(|| id_out_of_range(next))?;
        let data = FileKey { dir: slot.dir, kind: FileKind::Data, file: first_free_block.file };
        let ends = [
            (slot.key(), slot.offset(layout.stride())),
            (data, geometry.offset_of(first_free_block, 0).unwrap_or(u64::MAX)),
        ];
        let mut removed = None;
        for (last_kept_file, kept_len) in ends {
            let mut torn = None;
            for dir in dirs.iter().rev().take_while(|dir| **dir >= last_kept_file.dir) {
                let keys = list_files(&self.files, *dir, last_kept_file.kind)?;
                for key in keys.into_iter().rev().take_while(|key| *key >= last_kept_file) {
                    torn = truncate_file(&self.files, key, if key == last_kept_file { kept_len } else { 0 })?
                        .or(torn);
                }
            }
            removed = removed.or(torn);
        }
        Ok(removed)
    }
}

/// Truncates a file if it is longer than `kept_len`, and syncs it. Returns the part that was removed if it was not all
/// zeros.
fn truncate_file(files: &Files, key: FileKey, kept_len: u64) -> Result<Option<Torn>, Error> {
    let path = key.path();
    let file = files.disk.edit_file(&path)?;
    let len = file.len()?;
    if len <= kept_len {
        return Ok(None);
    }
    let bytes = used_bytes(&file, kept_len, len)?;
    file.set_len(kept_len)?;
    file.sync()?;
    Ok((bytes > 0).then_some(Torn { path, offset: kept_len, bytes }))
}

/// Returns the number of bytes from `from` through the last nonzero byte, in a file of length `len`. Searches at most
/// [`SEARCHED_BYTES_MAX`].
fn used_bytes(file: &File, from: u64, len: u64) -> Result<u64, Error> {
    let searched = (len.saturating_sub(from)).min(SEARCHED_BYTES_MAX);
    let mut bytes = vec![0; usize::try_from(searched).unwrap_or(0)];
    file.read_exact_at(&mut bytes, from)?;
    let last_nonzero = bytes.iter().rposition(|byte| *byte != 0);
    Ok(last_nonzero.map_or(0, |last_nonzero| (last_nonzero as u64).saturating_add(1)))
}
