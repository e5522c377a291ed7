//! `Staging`: the directory into which one chunk's files are downloaded, before the publisher renames it into place.
//! Readers never see it.
//!
//! The directory also has the *part map*, a file with one line for each complete segment and its checksum, so that a
//! download can resume after a crash. Methods identify a file by its position in the chunk's descriptor.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use host::{Blocks, Disk, File, if_exists};

use crate::cancel::CancelToken;
use crate::data_chunk::ChunkId;
use crate::data_source::Validator;
use crate::digest::{Algorithm, Checksum, SEGMENT_BYTES, SegmentHasher, segment_count, segment_range};
use crate::download::part_map::{PartMap, PartRecord, PartialChunk};
use crate::download::plan::FilePlan;
use crate::file_spec::{CheckedChunk, FileSpec};
use crate::on_disk::layout;
use crate::pool::blocking;
use crate::sync::lock;

/// The longest part map that is read. If it is longer, the download starts over.
const PARTS_BYTES_MAX: u64 = 256 << 20;

/// Files shorter than this are not preallocated, and their lines in the part map are buffered.
const SMALL_FILE_BYTES: u64 = 1 << 20;

/// The buffered lines are written once they cover this many bytes of files. A crash loses the files whose lines are
/// still buffered, just as it loses a partial segment.
const UNRECORDED_BYTES_MAX: u64 = SEGMENT_BYTES;

/// Bytes read at once when segments are hashed from the disk.
const READ_BYTES: usize = 256 << 10;

/// How bytes are written to a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum WriteMode {
    /// Through the page cache. The write returns quickly, and the bytes can soon be read from memory.
    Buffered,
    /// Directly to the device. This takes half the CPU time, and does not displace what queries have in the
    /// cache.
    Direct,
}

/// Returns whether a file of this length is long enough to be preallocated.
pub(crate) fn is_long(total: u64) -> bool {
    total >= SMALL_FILE_BYTES
}

/// One chunk's staging directory.
#[derive(Debug)]
pub(crate) struct Staging {
    pub(crate) disk: Disk,
    pub(crate) path: PathBuf,
    /// The names of the chunk's files, in the order of the descriptor.
    names: Vec<String>,
    /// Locked to open files, and to add a line to the part map.
    open_files: Mutex<OpenFiles>,
}

#[derive(Debug)]
struct OpenFiles {
    /// One entry for each name, which is `None` until the file is first used.
    files: Vec<Option<File>>,
    /// The part map. It is `None` until a line must be written, so a chunk of small files often has none.
    part_map_file: Option<File>,
    part_map_len: u64,
    /// Lines of the part map that are not written yet: the header, and lines of small files.
    pending_lines: Vec<u8>,
    /// The downloaded bytes that `pending_lines` describes. After a crash they would be downloaded again.
    unrecorded_bytes: u64,
}

impl Staging {
    /// Opens a chunk's staging directory, and returns a plan for each file, with the segments that are already staged.
    ///
    /// A segment counts only if its bytes on disk have the checksum in the part map, because after a power failure
    /// the map
    /// may list segments that never reached the disk. The check takes time, and ends early if `cancel` is set. The
    /// plans
    /// are then incomplete and must not be used.
    pub(crate) fn open(
        disk: &Disk,
        chunk: &CheckedChunk,
        cancel: &CancelToken,
    ) -> io::Result<(Staging, Vec<FilePlan>)> {
        let path = layout::staging_path(&chunk.id);
        if disk.ensure_dir(&path)? {
            // The directory was just created, so there is nothing to read, and `blocking` would cost more than it
            // saves.
            return Ok(Staging::with_part_map(disk, path, chunk, None, cancel));
        }
        blocking(|| {
            let resumed = open_part_map(disk, &path, chunk)?;
            if resumed.is_none() {
                // The part map is missing, corrupt or for another descriptor, so the files here cannot be resumed.
                disk.remove_tree(&path)?;
                disk.create_dir(&path)?;
            }
            Ok(Staging::with_part_map(disk, path, chunk, resumed, cancel))
        })
    }

    fn with_part_map(
        disk: &Disk,
        path: PathBuf,
        chunk: &CheckedChunk,
        resumed: Option<(PartMap, File)>,
        cancel: &CancelToken,
    ) -> (Staging, Vec<FilePlan>) {
        let names: Vec<String> = chunk.files.iter().map(|file| file.name.clone()).collect();
        let (map, part_map_file) = resumed.unzip();
        let map = map.unwrap_or_default();
        let part_map_len = map.valid_len() as u64;
        let pending_lines = if part_map_file.is_some() { Vec::new() } else { PartMap::header(chunk) };
        let open_files = OpenFiles {
            files: vec![None; names.len()],
            part_map_file,
            part_map_len,
            pending_lines,
            unrecorded_bytes: 0,
        };
        let staging = Staging { disk: disk.clone(), path, names, open_files: Mutex::new(open_files) };
        let plans = chunk.files.iter().enumerate();
        let plans = plans.map(|(file, spec)| staging.resume(file, spec, &map, cancel)).collect();
        (staging, plans)
    }

    /// Returns a file's plan with the segments that are verified on disk. Without a validator (`ETag`) or a digest,
    /// further segments could come from another version, so the staged ones are then kept only if the file is
    /// complete.
    fn resume(&self, file: usize, spec: &FileSpec, map: &PartMap, cancel: &CancelToken) -> FilePlan {
        let mut plan = FilePlan::new(spec.size);
        let matches_spec = |total: &u64| spec.size.is_none_or(|size| size == *total);
        let Some(total) = map.total(file).filter(matches_spec) else {
            return plan;
        };

        // The file is evicted from the page cache, which after a failed fsync may have data that is not on the disk.
        let is_on_disk = self.disk.stat(&self.path.join(&spec.name)).is_ok_and(|stat| stat.len >= total)
            && self.file(file).and_then(|staged| staged.try_evict()).unwrap_or(false);
        if !is_on_disk {
            return plan;
        }

        let mut verified_segments = BTreeMap::new();
        let sum_of = |algorithm, index| self.hash_segment(file, algorithm, index, total).ok().flatten();
        for (index, _, recorded_sum) in map.segments(file) {
            if cancel.is_cancelled() {
                return plan;
            }
            if sum_of(recorded_sum.algorithm(), index) != Some(*recorded_sum) {
                continue;
            }
            // Older versions recorded BLAKE3 checksums for every file. Such a segment is hashed again if it needs XXH3.
            let has_wanted_algorithm = recorded_sum.algorithm() == spec.algorithm();
            let sum =
                if has_wanted_algorithm { Some(*recorded_sum) } else { sum_of(spec.algorithm(), index) };
            if let Some(sum) = sum {
                verified_segments.insert(index, sum);
            }
        }

        let validator = map.validator(file).map(|text| Validator(text.to_string()));
        let is_complete = verified_segments.len() as u64 == segment_count(total);
        if is_complete || validator.is_some() || spec.has_digest() {
            plan.resume(total, validator, verified_segments);
        }
        plan
    }

    /// Returns a staged file, which is created if it does not exist.
    fn file(&self, file: usize) -> io::Result<File> {
        if let Some(Some(open_file)) = lock(&self.open_files).files.get(file) {
            return Ok(open_file.clone());
        }
        let no_such_file = || io::Error::new(io::ErrorKind::NotFound, "the chunk has no such file");
        let path = self.path.join(self.names.get(file).ok_or_else(no_such_file)?);
        let staged = match self.disk.create_file(&path) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => self.disk.edit_file(&path)?,
            created => created?,
        };

        let mut open_files = lock(&self.open_files);
        let slot = open_files.files.get_mut(file).ok_or_else(no_such_file)?;
        Ok(slot.get_or_insert(staged).clone())
    }

    /// Records the length and version that the source reported for a file, and preallocates the file. This
    /// invalidates segments that were recorded for another length or version.
    ///
    /// A small file is not preallocated, because the extra system call would cost more than it saves.
    pub(crate) fn record_object(
        &self,
        file: usize,
        total: u64,
        validator: Option<&Validator>,
    ) -> io::Result<()> {
        let staged = self.file(file)?;
        let len = staged.len()?;
        if len > total || (len < total && is_long(total)) {
            // The length is set first, so that a file system without `fallocate` does not write the file twice.
            staged.set_len(total)?;
            if total > 0 {
                staged.preallocate(total)?;
            }
        }

        let validator = validator.map(|validator| validator.0.as_str());
        let record = PartRecord::Object { file, total, validator };
        // For a long file, the maximum makes `append` write the line immediately.
        self.append(&record, if is_long(total) { UNRECORDED_BYTES_MAX } else { 0 })
    }

    /// Truncates a file to `total` bytes if it is longer.
    pub(crate) fn truncate(&self, file: usize, total: u64) -> io::Result<()> {
        let staged = self.file(file)?;
        if staged.len()? > total { staged.set_len(total) } else { Ok(()) }
    }

    /// Writes buffered bytes at their offset in a file.
    pub(crate) fn write(&self, file: usize, buffer: &Blocks, mode: WriteMode) -> io::Result<()> {
        let staged = self.file(file)?;
        match mode {
            WriteMode::Buffered => staged.write_all_at(buffer.bytes(), buffer.offset()),
            WriteMode::Direct => staged.write_blocks(buffer),
        }
    }

    /// Records that a segment is completely written. The record is not synced, because it is checked against
    /// the bytes when it is read.
    pub(crate) fn segment_done(&self, file: usize, segment: u64, len: u64, sum: &Checksum) -> io::Result<()> {
        self.append(&PartRecord::Segment { file, segment, len, sum: *sum }, len)
    }

    /// Buffers a line for the part map, and writes the buffer if it describes enough bytes. `covered_bytes` would be
    /// downloaded again if a crash came before the line is written.
    fn append(&self, record: &PartRecord<'_>, covered_bytes: u64) -> io::Result<()> {
        let line = PartMap::record(record);
        let mut open_files = lock(&self.open_files);
        open_files.pending_lines.extend_from_slice(&line);
        open_files.unrecorded_bytes += covered_bytes;
        if open_files.unrecorded_bytes >= UNRECORDED_BYTES_MAX {
            self.write_pending(&mut open_files)
        } else {
            Ok(())
        }
    }

    /// Writes the buffered lines of the part map, so that a later attempt can resume the staged files.
    pub(crate) fn flush_part_map(&self) -> io::Result<()> {
        self.write_pending(&mut lock(&self.open_files))
    }

    fn write_pending(&self, open_files: &mut OpenFiles) -> io::Result<()> {
        if open_files.pending_lines.is_empty() {
            return Ok(());
        }
        let part_map_file = match open_files.part_map_file.take() {
            Some(part_map_file) => part_map_file,
            None => self.disk.create_file(&self.path.join(layout::PARTS))?,
        };
        open_files
            .part_map_file
            .insert(part_map_file)
            .write_all_at(&open_files.pending_lines, open_files.part_map_len)?;
        open_files.part_map_len += open_files.pending_lines.len() as u64;
        open_files.pending_lines.clear();
        open_files.unrecorded_bytes = 0;
        Ok(())
    }

    /// Removes the part map, because the files are complete.
    pub(crate) fn remove_part_map(&self) {
        if lock(&self.open_files).part_map_file.is_some() {
            // If this fails, the file stays in the chunk's directory, where it does no harm.
            drop(self.disk.remove_file(&self.path.join(layout::PARTS)));
        }
    }

    /// Returns the checksum of a segment as it is on disk, or `None` if the segment begins after the end of
    /// the file.
    fn hash_segment(
        &self,
        file: usize,
        algorithm: Algorithm,
        segment: u64,
        total: u64,
    ) -> io::Result<Option<Checksum>> {
        let mut hasher = SegmentHasher::new(algorithm, segment, total);
        self.read(file, segment_range(segment, total), |bytes| hasher.update(bytes))?;
        Ok(hasher.finish())
    }

    /// Returns the checksums of all segments of a file as they are on disk, or `None` if `stop` is set before
    /// the end.
    pub(crate) fn hash_all(
        &self,
        file: usize,
        algorithm: Algorithm,
        total: u64,
        stop: &CancelToken,
    ) -> io::Result<Option<Vec<Checksum>>> {
        let mut sums = Vec::new();
        for index in 0..segment_count(total) {
            if stop.is_cancelled() {
                return Ok(None);
            }
            let sum = self.hash_segment(file, algorithm, index, total)?;
            sums.push(sum.ok_or(io::ErrorKind::UnexpectedEof)?);
        }
        Ok(Some(sums))
    }

    /// Reads a range of a file, and passes it to `on_piece` in pieces.
    pub(crate) fn read(
        &self,
        file: usize,
        range: Range<u64>,
        mut on_piece: impl FnMut(&[u8]),
    ) -> io::Result<()> {
        let staged = self.file(file)?;
        let mut buffer = vec![0; READ_BYTES];
        let mut position = range.start;
        while position < range.end {
            let piece_len = usize::try_from(range.end - position).unwrap_or(usize::MAX).min(READ_BYTES);
            let piece = buffer.get_mut(..piece_len).unwrap_or_default();
            staged.read_exact_at(piece, position)?;
            on_piece(piece);
            position += piece_len as u64;
        }
        Ok(())
    }

    /// Returns the staged files, which must be synced before they are published.
    pub(crate) fn files(&self) -> io::Result<Vec<File>> {
        (0..self.names.len()).map(|file| self.file(file)).collect()
    }

    /// Returns whether every file has been opened, which the caller takes to mean that its space is allocated.
    pub(crate) fn is_allocated(&self) -> bool {
        lock(&self.open_files).files.iter().all(Option::is_some)
    }
}

/// Opens the part map of a staging directory, and truncates it to its valid lines. Returns `None` if it is missing, or
/// belongs to another descriptor.
fn open_part_map(disk: &Disk, path: &Path, chunk: &CheckedChunk) -> io::Result<Option<(PartMap, File)>> {
    let Some(part_map_file) = if_exists(disk.edit_file(&path.join(layout::PARTS)))? else { return Ok(None) };
    let Some(map) = read_part_map(&part_map_file)?.filter(|map| map.is_resumable_for(chunk)) else {
        return Ok(None);
    };
    part_map_file.set_len(map.valid_len() as u64)?;
    Ok(Some((map, part_map_file)))
}

/// Reads a part map. Returns `None` if it is longer than any that the data manager writes.
fn read_part_map(part_map_file: &File) -> io::Result<Option<PartMap>> {
    if part_map_file.len()? > PARTS_BYTES_MAX {
        return Ok(None);
    }
    Ok(Some(PartMap::decode(&part_map_file.read_all(PARTS_BYTES_MAX)?)))
}

/// Returns how many bytes in a staging directory need not be downloaded again, and the chunk's metadata. Both come from
/// the part map, because the files may be preallocated. The map is verified only when the download resumes.
pub(crate) fn inspect(disk: &Disk, path: &Path) -> io::Result<(u64, Option<PartialChunk>)> {
    let map = read_part_map(&disk.open_file(&path.join(layout::PARTS))?)?.unwrap_or_default();
    Ok((map.done_bytes(|name| disk.stat(&path.join(name)).map_or(0, |stat| stat.len)), map.partial_chunk()))
}

/// Deletes the staged parts of a chunk, if there are any.
pub(crate) fn discard(disk: &Disk, id: &ChunkId) -> io::Result<()> {
    if_exists(disk.remove_tree(&layout::staging_path(id))).map(drop)
}

#[cfg(test)]
#[path = "../../tests/unit/staging.rs"]
mod tests;
