//! `SegmentPool`: preallocates data files, and deletes or recycles trimmed ones, as Postgres does with WAL segments.
//! Background jobs do this work, and also write the indexes of full files. If no file is ready, the writer creates one
//! itself.
//!
//! The *spare* is the file that was prepared to be written next. A *retired* file has only trimmed records, and is kept
//! to be recycled: renamed and overwritten.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Condvar, Mutex, PoisonError};

use host::{Disk, File, Kind, if_exists};

use crate::error::Error;
use crate::format2::index_file::{self, IndexFile, index_path};
use crate::format2::segment::{Segment, data_path};
use crate::format2::segment_header::SegmentHeader;
use crate::names::numbered;
use crate::parameters::Parameters;
use crate::pieces::{WRITE_BYTES, in_pieces};
use crate::watched_file::{CheckLevel, WatchedFile};

/// The length of the first file of a log, which is all the space that a small log takes. Later files grow from it.
pub(super) const FIRST_BYTES: u64 = 256 << 10;

/// The length of a zero-filled file that the writer creates itself. It is short, because an append waits for the zeros.
const INLINE_ZERO_BYTES: u64 = 1 << 20;

/// How many trimmed files are kept for recycling. Further ones are deleted.
const RETIRED_MAX: usize = 2;

/// File maintenance that no append waits for.
#[derive(Debug)]
pub(crate) enum BackgroundJob {
    /// Write the index of a full data file.
    Index(Arc<Segment>),
    /// Read a full data file, whose records end before `end`, and write its missing index.
    Reindex { header: SegmentHeader, end: u64 },
    /// Prepare the data file with this number and length. If it is filled with zeros, later syncs of it write no
    /// metadata.
    Prepare { number: u64, len: u64, is_zeroed: bool },
    /// Delete the data files before this one and their indexes, but keep some of the data files for recycling.
    Retire { first_kept: u64 },
}

/// The preallocated and the recyclable files, shared by the writer and the background thread.
#[derive(Debug)]
pub(crate) struct SegmentPool {
    disk: Disk,
    parameters: Parameters,
    state: Mutex<PoolState>,
    /// Signalled when a file is no longer being prepared.
    prepared: Condvar,
}

/// The state of the pool. Its lock is never held during I/O.
#[derive(Debug, Default)]
struct PoolState {
    /// A data file that is ready to be written, and its number. It has its length, and its name is durable.
    spare: Option<(u64, WatchedFile)>,
    /// The file that is being prepared. No other thread touches its name until this is done.
    preparing: Option<u64>,
    /// The writer is waiting for this file, so the rest of it is not filled with zeros.
    is_urgent: bool,
    /// Files with lower numbers were already handed out.
    first_unclaimed: u64,
    /// A directory was created, and its name is not durable yet.
    has_unsynced_dir: bool,
    /// The numbers of trimmed files that are kept for recycling.
    retired: Vec<u64>,
    /// Recycling is disabled.
    never_reuses: bool,
    /// The error of a failed directory fsync, possibly from a background job. Entries of that directory may never
    /// become durable, and a later successful fsync proves nothing, so no more files are handed out.
    failure: Option<Arc<io::Error>>,
}

impl SegmentPool {
    pub(crate) fn new(disk: &Disk, parameters: &Parameters) -> SegmentPool {
        SegmentPool {
            disk: disk.clone(),
            parameters: *parameters,
            state: Mutex::new(PoolState::default()),
            prepared: Condvar::new(),
        }
    }

    /// Returns the data file with this number for the writer, with at least `len` bytes. If no prepared file fits,
    /// creates one of the `planned` length, or a shorter one if it must be filled with zeros (`is_zeroed`).
    pub(crate) fn take(&self, number: u64, len: u64, planned: u64, is_zeroed: bool) -> Result<File, Error> {
        // Another program may have truncated, replaced or removed the prepared file. It has no records yet, so a new
        // one can be used instead.
        if let Some(mut spare) = self.claim(number)?.filter(|spare| len <= spare.len())
            && spare
                .resume(&self.disk)
                .and_then(|()| spare.ensure_intact(&self.disk, CheckLevel::Full))
                .is_ok()
        {
            return Ok(spare.file()?.clone());
        }

        let preferred_len = if is_zeroed { planned.min(INLINE_ZERO_BYTES) } else { planned };
        let created = self.create(number, len.max(preferred_len), is_zeroed && len <= preferred_len);
        if !matches!(created, Err(Error::DiskFull(_))) {
            return created;
        }

        if len <= self.parameters.max_size_data_file
            && let Some(retired_number) = self.with_state(|state| state.retired.pop())
        {
            // On a full disk, the space that a trim has freed may be in a file that is kept for recycling.
            return self.reuse(retired_number, number);
        }
        // A trim may have freed only the short files with which the log began.
        let min_len = len.max(FIRST_BYTES);
        if min_len < preferred_len { self.create(number, min_len, false) } else { created }
    }

    /// Reserves a file number for the writer, and returns the file that was prepared for it, if any.
    fn claim(&self, number: u64) -> Result<Option<WatchedFile>, Error> {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        while state.preparing == Some(number) {
            state.is_urgent = true;
            state = self.prepared.wait(state).unwrap_or_else(PoisonError::into_inner);
        }
        if let Some(failure) = &state.failure {
            return Err(Error::Io(Arc::clone(failure)));
        }
        // The file now belongs to the writer. A late `Prepare` job must not replace it.
        state.first_unclaimed = state.first_unclaimed.max(number.saturating_add(1));
        Ok(state.spare.take_if(|(spare, _)| *spare == number).map(|(_, spare)| spare))
    }

    /// Makes [`SegmentPool::take`] replace the prepared file with this number by a new one.
    pub(crate) fn forget_prepared(&self, number: u64) -> Result<(), Error> {
        self.claim(number).map(drop)
    }

    /// Deletes the prepared file with this number, if there is one.
    pub(crate) fn discard_prepared(&self, number: u64) -> Result<(), Error> {
        self.forget_prepared(number)?;
        self.discard(&[number])
    }

    /// Closes the prepared file. It is opened again when it is taken.
    pub(crate) fn suspend(&self) {
        self.with_state(|state| {
            if let Some((_, spare)) = &mut state.spare {
                spare.suspend();
            }
        });
    }

    /// Disables recycling. Files that were already kept stay on disk until [`SegmentPool::remove_before`].
    pub(crate) fn never_reuse(&self) {
        self.with_state(|state| {
            state.never_reuses = true;
            state.retired = Vec::new();
        });
    }

    /// Durably removes all data files before the file `first_kept`, the oldest first.
    pub(crate) fn remove_before(&self, first_kept: u64) -> Result<(), Error> {
        self.with_state(|state| state.retired.clear());
        for (dir, numbers) in self.files_before(first_kept)? {
            self.discard(&numbers)?;
            self.sync_dir(&dir)?;
        }
        Ok(())
    }

    /// Lists the data files before the file `first_kept` by directory, the oldest first. Unlike the log's own list, this
    /// includes the files that a rollback has superseded.
    fn files_before(&self, first_kept: u64) -> Result<Vec<(PathBuf, Vec<u64>)>, Error> {
        let per_dir = u64::from(self.parameters.index_file_num_per_dir);
        let dirs: Vec<u64> = numbered(&self.disk, Path::new(""), Kind::Dir, "")?;
        let mut found = Vec::new();
        for dir in dirs.into_iter().filter(|dir| *dir <= first_kept / per_dir) {
            let path = PathBuf::from(dir.to_string());
            // A writer with a size limit removes the directories that it has emptied.
            let Some(files) = if_exists(numbered::<u64>(&self.disk, &path, Kind::File, "data."))? else {
                continue;
            };
            let numbers = files.into_iter().map(|file| file.saturating_add(dir * per_dir));
            found.push((path, numbers.filter(|number| *number < first_kept).collect()));
        }
        Ok(found)
    }

    /// Removes the empty directories before that of file `first_kept`.
    pub(crate) fn remove_dirs_before(&self, first_kept: u64) -> Result<(), Error> {
        let dirs: Vec<u64> = numbered(&self.disk, Path::new(""), Kind::Dir, "")?;
        for dir in dirs
            .into_iter()
            .filter(|dir| *dir < first_kept / u64::from(self.parameters.index_file_num_per_dir))
        {
            // A directory with other files stays.
            drop(self.disk.remove_dir(Path::new(&dir.to_string())));
        }
        Ok(())
    }

    /// Returns true if the next file is ready.
    pub(crate) fn is_prepared(&self, number: u64) -> bool {
        self.with_state(|state| state.spare.as_ref().is_some_and(|(spare, _)| *spare == number))
    }

    /// Ends the job that prepares a file as soon as possible: the rest of the file is not filled with zeros.
    pub(super) fn stop_zero_fill(&self) {
        self.with_state(|state| state.is_urgent = true);
    }

    /// Runs a job. After a failure, the job is retried when it is next requested.
    pub(crate) fn run_job(&self, job: BackgroundJob) -> Result<(), Error> {
        match job {
            BackgroundJob::Index(segment) => self.write_index(&segment),
            BackgroundJob::Reindex { header, end } => {
                self.write_index(&Segment::open_full(&self.disk, header, &self.parameters, end)?)
            }
            BackgroundJob::Prepare { number, len, is_zeroed } => self.prepare(number, len, is_zeroed),
            BackgroundJob::Retire { first_kept } => self.retire(first_kept),
        }
    }

    /// Removes the index of the file that is being written. There is one if the file was full before a crash
    /// removed its end. When the file is full again, that index would match its number and generation, but
    /// point to other records.
    pub(crate) fn remove_index(&self, number: u64) -> Result<(), Error> {
        if_exists(self.disk.remove_file(&index_path(&self.parameters, number)))?;
        Ok(())
    }

    /// Renames files, so that they no longer belong to the log but can still be examined.
    pub(crate) fn put_aside(&self, numbers: &[u64]) -> Result<(), Error> {
        for number in numbers {
            let path = data_path(&self.parameters, *number);
            self.disk.replace(&path, &PathBuf::from(format!("{}.damaged", path.display())))?;
        }
        Ok(())
    }

    /// Deletes data files with their indexes, so that a later recovery does not treat them as part of the log.
    pub(crate) fn discard(&self, numbers: &[u64]) -> Result<(), Error> {
        for number in numbers {
            if_exists(self.disk.remove_file(&data_path(&self.parameters, *number)))?;
            self.remove_index(*number)?;
        }
        Ok(())
    }

    /// Fsyncs the directories from that of file `last` on, which also covers the changes of an earlier recovery that
    /// was killed. Otherwise a power failure could bring back a file that recovery has deleted. That file would then
    /// follow the records appended since, and supersede them.
    pub(crate) fn sync_names_after(&self, last: Option<u64>) -> Result<(), Error> {
        let last_dir = last.unwrap_or_default() / u64::from(self.parameters.index_file_num_per_dir);
        let dirs: Vec<u64> = numbered(&self.disk, Path::new(""), Kind::Dir, "")?;
        for dir in dirs.into_iter().filter(|dir| *dir >= last_dir) {
            self.sync_dir(Path::new(&dir.to_string()))?;
        }
        Ok(())
    }

    /// Writes the index of a full file, which then replaces the table in memory.
    fn write_index(&self, segment: &Segment) -> Result<(), Error> {
        let Some(table) = segment.memory_table() else { return Ok(()) };
        let bytes = index_file::encode(&segment.header, &table);
        let path = &index_path(&self.parameters, segment.header.number);
        if_exists(self.disk.remove_file(path))?;
        // The index is not synced, because it has checksums and is rebuilt if a crash removes it.
        let file = self.disk.create_file(path)?;
        if let Err(error) = in_pieces(&bytes, 0, |piece, at| file.write_all_at(piece, at)) {
            // A partial index would look corrupt. A missing one is rebuilt at the next open.
            drop(self.disk.remove_file(path));
            return Err(error);
        }
        if let Some(index) = IndexFile::open(&self.disk, path, &segment.header) {
            segment.set_index(index);
        }
        Ok(())
    }

    fn prepare(&self, number: u64, len: u64, is_zeroed: bool) -> Result<(), Error> {
        let retired = self.with_state(|state| {
            let is_prepared = state.spare.as_ref().is_some_and(|(spare, _)| *spare == number);
            if is_prepared || state.preparing.is_some() || number < state.first_unclaimed {
                return None;
            }
            state.preparing = Some(number);
            state.is_urgent = false;
            Some(state.retired.pop())
        });
        let Some(retired) = retired else { return Ok(()) };

        let reused = retired.and_then(|retired_number| self.reuse(retired_number, number).ok());
        let created = reused.map_or_else(|| self.create(number, len, is_zeroed), Ok);
        let created = created.and_then(|file| WatchedFile::new(&data_path(&self.parameters, number), file));
        let result = created.as_ref().map(drop).map_err(Error::clone);
        self.with_state(|state| {
            state.preparing = None;
            state.spare = created.ok().map(|spare| (number, spare));
        });
        self.prepared.notify_all();
        result
    }

    /// Writes zeros up to a length, so that later syncs change no metadata. It stops early if the writer is
    /// waiting for the file.
    fn fill_with_zeros(&self, file: &File, number: u64, end: u64) -> Result<(), Error> {
        let zeros = vec![0; WRITE_BYTES];
        let mut offset = 0;
        while offset < end && !self.with_state(|state| state.is_urgent && state.preparing == Some(number)) {
            let len = end.saturating_sub(offset).min(WRITE_BYTES as u64);
            let len = usize::try_from(len).unwrap_or(WRITE_BYTES);
            file.write_all_at(zeros.get(..len).unwrap_or_default(), offset)?;
            offset += len as u64;
        }
        Ok(file.sync()?)
    }

    /// Recycles a trimmed file by renaming it. Its header still has the old number, so the file is not part of the
    /// log until it is written. Its old batches do not match the new generation.
    fn reuse(&self, retired_number: u64, number: u64) -> Result<File, Error> {
        let from = data_path(&self.parameters, retired_number);
        let to = data_path(&self.parameters, number);
        if self.disk.open_file(&from)?.has_other_names()? {
            // A hard-linked copy of the log shares the file, and must not change.
            if_exists(self.disk.remove_file(&from))?;
            return self.create(number, self.parameters.max_size_data_file, false);
        }
        self.ensure_dir(&to)?;
        if_exists(self.disk.remove_file(&to))?;
        self.disk.rename(&from, &to)?;
        for dir in [to.parent(), from.parent()].into_iter().flatten() {
            self.sync_dir(dir)?;
        }
        let file = self.disk.edit_file(&to)?;
        file.preallocate(self.parameters.max_size_data_file)?;
        Ok(file)
    }

    /// Creates a data file durably and reserves its space, so that a full disk is noticed now and not during
    /// a later write.
    fn create(&self, number: u64, len: u64, is_zeroed: bool) -> Result<File, Error> {
        let path = data_path(&self.parameters, number);
        // A file with a non-default length is rounded up to whole blocks, because direct I/O needs them. See
        // `rewrite_at`.
        let default_len = self.parameters.max_size_data_file;
        let aligned_len = len.next_multiple_of(File::BLOCK_BYTES as u64);
        let len = if len > default_len { aligned_len } else { aligned_len.min(default_len) };

        self.ensure_dir(&path)?;
        if_exists(self.disk.remove_file(&path))?;
        let file = self.disk.create_file(&path)?;
        file.overwrite_in_place();
        if let Err(error) = file.preallocate(len).and_then(|()| file.sync()) {
            // A retry creates a new file, so this failed fsync does not poison the log.
            drop(self.disk.remove_file(&path));
            return Err(error.into());
        }
        self.sync_dir(path.parent().unwrap_or(Path::new("")))?;
        if is_zeroed {
            self.fill_with_zeros(&file, number, len)?;
        }
        Ok(file)
    }

    fn ensure_dir(&self, path: &Path) -> Result<(), Error> {
        let dir = path.parent().unwrap_or(Path::new(""));
        // If the directory exists, its sync has succeeded or was not tried yet; if it has failed, no more files
        // are handed out.
        if self.disk.ensure_dir(dir)? {
            self.with_state(|state| state.has_unsynced_dir = true);
        }
        if self.with_state(|state| state.has_unsynced_dir) {
            self.sync_dir(Path::new(""))?;
            self.with_state(|state| state.has_unsynced_dir = false);
        }
        Ok(())
    }

    /// Fsyncs a directory. A failure is permanent for all callers, unless it was only a lack of file descriptors.
    fn sync_dir(&self, dir: &Path) -> Result<(), Error> {
        self.disk.sync_dir(dir).map_err(|error| {
            if host::lacks_handles(&error) {
                return error.into();
            }
            let error = Arc::new(error);
            self.with_state(|state| state.failure = Some(Arc::clone(&error)));
            Error::Io(error)
        })
    }

    /// Only the newest files stay for recycling, and the oldest goes first. Otherwise a file could outlive the one that
    /// has superseded its records, which would come back after the loss of a later file.
    fn retire(&self, first_kept: u64) -> Result<(), Error> {
        let numbers: Vec<u64> =
            self.files_before(first_kept)?.into_iter().flat_map(|(_, numbers)| numbers).collect();
        let has_full_length = |number: &u64| {
            let stat = self.disk.stat(&data_path(&self.parameters, *number));
            stat.is_ok_and(|stat| stat.len == self.parameters.max_size_data_file)
        };
        let mut recycled: Vec<u64> =
            numbers.iter().rev().copied().take(RETIRED_MAX).take_while(has_full_length).collect();
        self.with_state(|state| {
            if state.never_reuses {
                recycled.clear();
            }
            state.retired.clone_from(&recycled);
        });

        for number in numbers {
            self.remove_index(number)?;
            if !recycled.contains(&number) {
                if_exists(self.disk.remove_file(&data_path(&self.parameters, number)))?;
            }
        }
        Ok(())
    }

    fn with_state<T>(&self, change: impl FnOnce(&mut PoolState) -> T) -> T {
        change(&mut self.state.lock().unwrap_or_else(PoisonError::into_inner))
    }
}
