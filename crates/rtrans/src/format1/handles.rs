//! The file I/O of the writer of format 1, which fills many small data files and index files.
//!
//! - [`Handles`] has the open files, and knows which of them still need an fsync.
//! - [`Padding`] writes zeros after the end of a file, which makes the fsyncs of small appends faster.
//! - [`WriteBuffer`] coalesces the writes of many records.
//! - [`PendingSync`] fsyncs, usually in the background, the files that the writer has left. Handing all open files to
//!   it is a *rotation*.

use std::collections::BTreeSet;
use std::io;
use std::ops::Range;
use std::sync::Arc;

use host::{Disk, File, if_exists, spare_handles};

use super::geometry::{FileKey, FileKind, dir_path};
use super::stored::RecordFormat;
use crate::error::Error;
use crate::sync::thread;
use crate::watched_file::{CheckLevel, WatchedFile};

/// The limit on open unsynced files, if the process has that many descriptors. At the limit, the writer hands them
/// all to a [`PendingSync`], and continues with new ones.
const UNSYNCED_MAX: usize = 128;

/// How many files stay open after a sync. The next write usually needs some of them.
const OPEN_AFTER_SYNC_MAX: usize = 4;

/// The open files of a writer.
#[derive(Debug)]
pub(crate) struct Handles {
    disk: Disk,
    format: RecordFormat,
    /// In the order in which they were opened.
    open: Vec<Handle>,
    unsynced_max: usize,
    /// Directories in which a file was created, perhaps by a process that was killed before it synced the
    /// name.
    unsynced_dirs: BTreeSet<u32>,
    /// Files that were written before the open ones, and are made durable before them.
    pending_sync: PendingSync,
    /// Whether a background thread runs `pending_sync` at once. Otherwise the writer does, at its next sync or
    /// rotation.
    pub(crate) has_thread: bool,
}

/// One open data file or index file.
#[derive(Debug)]
struct Handle {
    key: FileKey,
    watched: WatchedFile,
    is_synced: bool,
    padding: Padding,
}

impl Handle {
    /// Pads the file with zeros if that is worthwhile, see [`Padding`]. A failure only makes the next fsync slower.
    fn pad(&mut self, len_max: u64) {
        if let Some(zeros) = self.padding.extend(len_max) {
            let bytes = vec![0; usize::try_from(zeros.end.saturating_sub(zeros.start)).unwrap_or(0)];
            self.watched.file().and_then(|file| file.write_all_at(&bytes, zeros.start)).unwrap_or_default();
        }
    }

    /// Truncates the padding. If that fails or is not durable, the zeros stay, which is harmless.
    fn cut_padding(&mut self) {
        if let Some(len) = self.padding.cut() {
            self.watched.note_cut(len);
            self.watched.file().and_then(|file| file.set_len(len)).unwrap_or_default();
        }
    }
}

impl Handles {
    pub(crate) fn new(disk: &Disk, format: &RecordFormat) -> Handles {
        Handles {
            disk: disk.clone(),
            format: *format,
            open: Vec::new(),
            unsynced_max: UNSYNCED_MAX.min(spare_handles()),
            unsynced_dirs: BTreeSet::new(),
            pending_sync: PendingSync::default(),
            has_thread: false,
        }
    }

    /// Includes a directory in the next sync, because the entries of its existing files may not be durable yet.
    pub(crate) fn mark_unsynced(&mut self, dir: u32) {
        self.unsynced_dirs.insert(dir);
    }

    /// Opens a file if it exists, and remembers its end, so that a change by another program is noticed even before the
    /// first write.
    pub(crate) fn open_existing(&mut self, key: FileKey) -> Result<(), Error> {
        let Some(file) = if_exists(self.disk.edit_file(&key.path()))? else { return Ok(()) };
        let end = file.len()?;
        let mut watched = WatchedFile::new(&key.path(), file)?;
        watched.note_end(end)?;
        self.open.push(Handle { key, watched, is_synced: true, padding: Padding::default() });
        Ok(())
    }

    /// Returns [`Error::Replaced`] if another program has changed an open file. At [`CheckLevel::Length`], only the
    /// last file of each kind is checked.
    pub(crate) fn ensure_intact(&self, check_level: CheckLevel) -> Result<(), Error> {
        let files_per_kind = if check_level == CheckLevel::Full { OPEN_AFTER_SYNC_MAX } else { 1 };
        for kind in [FileKind::Data, FileKind::Index] {
            for handle in self.open.iter().rev().filter(|handle| handle.key.kind == kind).take(files_per_kind)
            {
                handle.watched.ensure_intact(&self.disk, check_level)?;
            }
        }
        Ok(())
    }

    /// Closes the file descriptors of an idle log, and keeps what [`Handles::resume`] needs to reopen them.
    pub(crate) fn suspend(&mut self) {
        self.open.iter_mut().for_each(|handle| handle.watched.suspend());
    }

    pub(crate) fn resume(&mut self) -> Result<(), Error> {
        self.open.iter_mut().try_for_each(|handle| handle.watched.resume(&self.disk))
    }

    /// Writes to a file, and creates it if it is missing.
    pub(crate) fn write(&mut self, key: FileKey, bytes: &[u8], offset: u64) -> Result<(), Error> {
        let index = match self.open.iter().rposition(|handle| handle.key == key) {
            Some(index) => index,
            None => self.open_or_create(key)?,
        };
        let handle = self.open.get_mut(index).ok_or_else(|| io::Error::other("no such handle"))?;
        handle.is_synced = false;
        handle.watched.file()?.write_all_at(bytes, offset)?;
        handle.watched.note_write(bytes, offset);
        handle.padding.note(offset, bytes.len());
        Ok(())
    }

    /// Makes everything durable that was written.
    ///
    /// After any error it is not known what is durable, and the log must be opened again.
    pub(crate) fn sync(&mut self) -> Result<(), Error> {
        self.pending_sync.finish().map_err(Error::non_retryable)?;

        let close_count = self.open.len().saturating_sub(OPEN_AFTER_SYNC_MAX);
        let (closing_handles, kept_handles) = self.open.split_at_mut(close_count);
        for handle in closing_handles {
            // The file is about to be closed, so no later commit checks it.
            handle.watched.ensure_intact(&self.disk, CheckLevel::Full).map_err(Error::non_retryable)?;
            handle.cut_padding();
        }
        for handle in kept_handles.iter_mut().filter(|handle| !handle.is_synced) {
            handle.pad(self.format.len_max(handle.key));
        }

        self.take_unsynced()?.sync(File::sync).map_err(Error::non_retryable)?;
        self.open.drain(..close_count);
        for handle in &mut self.open {
            handle.is_synced = true;
        }
        Ok(())
    }

    /// Truncates the files to the end of their records. More may be written later.
    pub(crate) fn cut_padding(&mut self) {
        self.open.iter_mut().for_each(Handle::cut_padding);
    }

    /// Resets the expected file lengths, because the writer is about to truncate the files.
    pub(crate) fn forget_ends(&mut self) {
        for handle in &mut self.open {
            handle.padding = Padding::default();
            handle.watched.note_cut(0);
        }
    }

    /// Hands the open files to a new [`PendingSync`], after finishing the previous one. They become durable with the
    /// next sync at the latest.
    ///
    /// # Errors
    /// Those of [`Handles::sync`].
    pub(crate) fn rotate(&mut self) -> Result<(), Error> {
        self.cut_padding();
        let unsynced = Arc::new(self.take_unsynced()?);
        self.open.clear();
        self.pending_sync.finish().map_err(Error::non_retryable)?;
        if unsynced.files.is_empty() && unsynced.dirs.is_empty() {
            return Ok(());
        }

        let thread = self.has_thread.then(|| {
            let unsynced = Arc::clone(&unsynced);
            thread::Builder::new()
                .name("rtrans-sync".to_owned())
                .spawn(move || unsynced.sync_and_verify_names())
        });
        self.pending_sync = match thread {
            Some(Ok(thread)) => PendingSync::Syncing(thread),
            // Without a thread this takes longer, but has the same result.
            _ => PendingSync::Waiting(unsynced),
        };
        Ok(())
    }

    /// Syncs everything, and closes the files in the directories before `dir`.
    pub(crate) fn close_before(&mut self, dir: u32) -> Result<(), Error> {
        self.sync()?;
        self.open.retain(|handle| handle.key.dir >= dir);
        Ok(())
    }

    fn take_unsynced(&mut self) -> io::Result<UnsyncedFiles> {
        let unsynced = self.open.iter().filter(|handle| !handle.is_synced);
        Ok(UnsyncedFiles {
            disk: self.disk.clone(),
            files: unsynced
                .map(|handle| Ok((handle.key, handle.watched.file()?.clone())))
                .collect::<io::Result<_>>()?,
            dirs: std::mem::take(&mut self.unsynced_dirs),
        })
    }

    /// Opens a file for writing, and returns its index in `self.open`. May rotate first, to limit the open descriptors.
    fn open_or_create(&mut self, key: FileKey) -> Result<usize, Error> {
        if self.open.len() >= self.unsynced_max {
            self.rotate()?;
        }
        let path = key.path();
        let file = if let Some(file) = if_exists(self.disk.edit_file(&path))? {
            file
        } else {
            self.unsynced_dirs.insert(key.dir);
            self.disk.create_file(&path)?
        };
        let watched = WatchedFile::new(&path, file)?;
        self.open.push(Handle { key, watched, is_synced: false, padding: Padding::default() });
        Ok(self.open.len().saturating_sub(1))
    }
}

/// How many bytes of padding are written at once. This is small, because a search for the end of a log reads them.
const ZEROS_MAX: u64 = 64 << 10;

/// A file is padded only if it has grown by at most this many bytes since the last sync.
const PADDED_GROWTH_MAX: u64 = ZEROS_MAX / 4;

/// Tracks the zero padding after the written end of a file. Small appends then overwrite zeros instead of extending
/// the file, so their fsyncs write no metadata.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Padding {
    /// The end of what was written; 0 if nothing was.
    written_end: u64,
    /// The end of what was written at the last sync.
    synced_end: u64,
    /// The end of the zeros.
    padded_len: u64,
}

impl Padding {
    /// Records a write of `len` bytes at `offset`.
    pub(crate) fn note(&mut self, offset: u64, len: usize) {
        if self.written_end == 0 {
            self.synced_end = offset;
        }
        self.written_end = self.written_end.max(offset.saturating_add(len as u64));
    }

    /// Returns the range to fill with zeros before the next sync, and counts it as padded. The range ends at
    /// `len_max` at the latest. Returns `None` if padding is left, or if the file has not grown, or has grown too much.
    pub(crate) fn extend(&mut self, len_max: u64) -> Option<Range<u64>> {
        let growth = self.written_end.saturating_sub(self.synced_end);
        self.synced_end = self.written_end;
        if self.written_end <= self.padded_len || growth == 0 || growth > PADDED_GROWTH_MAX {
            return None;
        }
        let end = self.written_end.saturating_add(ZEROS_MAX).min(len_max);
        (end > self.written_end).then(|| {
            self.padded_len = end;
            self.written_end..end
        })
    }

    /// Forgets the padding. Returns the length to which the caller must truncate the file, or `None` if it has no
    /// padding.
    pub(crate) fn cut(&mut self) -> Option<u64> {
        let has_zeros = self.padded_len > self.written_end;
        self.padded_len = 0;
        has_zeros.then_some(self.written_end)
    }
}

/// The largest write. Larger ones are slower on some machines.
const WRITE_BYTES_MAX: usize = 64 << 10;

/// The largest gap that is filled with zeros instead of being skipped.
const GAP_BYTES_MAX: u64 = 4096;

/// How much memory a buffer keeps for the next batch.
const KEPT_BYTES_MAX: usize = 1 << 20;

/// Coalesces nearby writes to one file into a single write.
#[derive(Debug, Default)]
pub(crate) struct WriteBuffer {
    /// The file, and the offset to which the bytes go.
    target: Option<(FileKey, u64)>,
    bytes: Vec<u8>,
}

impl WriteBuffer {
    /// Returns the buffer to which the caller appends the bytes for this file and offset. If they cannot be coalesced
    /// with the buffered bytes, those are flushed first.
    pub(crate) fn at(
        &mut self,
        handles: &mut Handles,
        key: FileKey,
        offset: u64,
    ) -> Result<&mut Vec<u8>, Error> {
        if let Some(gap) = self.gap_to(key, offset) {
            self.bytes.resize(self.bytes.len().saturating_add(gap), 0);
        } else {
            self.flush(handles)?;
            self.target = Some((key, offset));
        }
        Ok(&mut self.bytes)
    }

    /// Writes the buffered bytes.
    pub(crate) fn flush(&mut self, handles: &mut Handles) -> Result<(), Error> {
        if let Some((key, mut offset)) = self.target {
            for piece in self.bytes.chunks(WRITE_BYTES_MAX) {
                handles.write(key, piece, offset)?;
                offset += piece.len() as u64;
            }
        }
        self.clear();
        Ok(())
    }

    /// Discards the buffered bytes.
    pub(crate) fn clear(&mut self) {
        self.target = None;
        self.bytes.clear();
        self.bytes.shrink_to(KEPT_BYTES_MAX);
    }

    /// Returns the distance from the end of the buffered bytes to `offset`, if it is small and in the same file.
    fn gap_to(&self, key: FileKey, offset: u64) -> Option<usize> {
        let (buffered_key, start) = self.target?;
        let gap = offset.checked_sub(start.saturating_add(self.bytes.len() as u64))?;
        (buffered_key == key && gap <= GAP_BYTES_MAX).then_some(usize::try_from(gap).ok()?)
    }
}

/// Files that were written but not synced, and directories in which files were created.
#[derive(Debug)]
pub(crate) struct UnsyncedFiles {
    pub(crate) disk: Disk,
    pub(crate) files: Vec<(FileKey, File)>,
    pub(crate) dirs: BTreeSet<u32>,
}

impl UnsyncedFiles {
    /// Syncs files that were rotated out, which the writer no longer checks before a commit. Fails if an index file was
    /// deleted meanwhile, because a record without its index entry is lost.
    fn sync_and_verify_names(&self) -> Result<(), Error> {
        self.sync(File::sync_named)
    }

    /// Fsyncs the data files, then the index files, then the directories.
    ///
    /// # Errors
    /// After any error it is not known what is durable, and the log must be opened again.
    fn sync(&self, sync_index: fn(&File) -> io::Result<()>) -> Result<(), Error> {
        let is_data = |(key, _): &&(FileKey, File)| key.kind == FileKind::Data;
        let (data, index): (Vec<_>, Vec<_>) = self.files.iter().partition(is_data);
        // Starts writeback of the other files while the first one is synced. This halves the total wait.
        for (_, file) in data.iter().chain(&index).skip(1) {
            file.begin_sync()?;
        }
        for (_, file) in data {
            file.sync()?;
        }
        for (_, file) in index {
            sync_index(file)?;
        }
        for dir in &self.dirs {
            self.disk.sync_dir(&dir_path(*dir))?;
        }
        Ok(())
    }
}

/// The sync of the files that the writer no longer uses. These are durable only after
/// [`PendingSync::finish`].
#[derive(Debug, Default)]
pub(crate) enum PendingSync {
    #[default]
    Nothing,
    Waiting(Arc<UnsyncedFiles>),
    Syncing(thread::JoinHandle<Result<(), Error>>),
}

impl PendingSync {
    /// Makes the files durable, or waits until they are.
    ///
    /// # Errors
    /// Those of [`UnsyncedFiles::sync`].
    pub(crate) fn finish(&mut self) -> Result<(), Error> {
        match std::mem::take(self) {
            PendingSync::Nothing => Ok(()),
            PendingSync::Waiting(unsynced) => unsynced.sync_and_verify_names(),
            PendingSync::Syncing(thread) => thread.join().unwrap_or_else(|_| {
                Err(io::Error::other("the thread that syncs full files has panicked").into())
            }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_writes_get_room_now_and_then() {
        let mut padding = Padding::default();
        let mut grown = Vec::new();
        for number in 0..3_000 {
            padding.note(1_000 + number * 100, 100);
            grown.extend(padding.extend(u64::MAX));
        }
        assert_eq!(grown.first(), Some(&(1_100..1_100 + ZEROS_MAX)));
        assert_eq!(grown.len(), 5, "{grown:?}");
        assert!(grown.iter().all(|zeros| zeros.end - zeros.start == ZEROS_MAX));
        assert_eq!(padding.cut(), Some(301_000));
        assert_eq!(padding.cut(), None);
    }

    #[test]
    fn large_writes_get_none() {
        let mut padding = Padding::default();
        for number in 0..9 {
            padding.note(number * 100_000, 100_000);
            assert_eq!(padding.extend(u64::MAX), None);
        }
        assert_eq!(padding.cut(), None);
    }

    #[test]
    fn a_file_becomes_no_longer_than_it_may() {
        let mut padding = Padding::default();
        padding.note(0, 100);
        assert_eq!(padding.extend(150), Some(100..150));
        padding.note(100, 100);
        assert_eq!(padding.extend(150), None);
        assert_eq!(padding.cut(), None, "it is full");
    }
}
