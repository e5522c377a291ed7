//! `ReadOnlyLog`: the state behind a `Reader` of a log that another process may be writing. It finds new records in the
//! files alone, so the writer does not notice its readers. To wait for records, it has the operating system *watch* the
//! small file `tail`, in which the writer reports its progress.

use std::collections::HashMap;
use std::io::ErrorKind;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use host::{Clock, Disk, Watch, if_exists};
use versioned::Format;

use super::reader::{Reader, Source};
use crate::consumer_name::ConsumerName;
use crate::control::{LogState, Position};
use crate::error::{Corruption, Error};
use crate::format1;
use crate::format2::{self, TailReader};
use crate::newer_format::ensure_not_newer;
use crate::parameters::{METADATA, Parameters};
use crate::store::Segments;
use crate::tail_file::TAIL;

/// The longest single wait. After it the caller checks whether it was stopped, and whether a log has appeared
/// or was replaced, because no event reports this.
const WAIT_MAX: Duration = Duration::from_millis(250);

/// The minimum interval between checks that the log's directory was not moved or replaced. A check costs as much as
/// the rest of a refresh.
const CHECK_EVERY_MS: u64 = 10;

/// A log that another process may be writing.
#[derive(Debug)]
pub(crate) struct ReadOnlyLog {
    segments: Segments,
    /// How far the files of format 2 were read. The lock is held while more is read, so that two readers do
    /// not read the same part.
    tail_reader: Option<Mutex<TailReader>>,
    /// When the directory was last checked, in milliseconds of the monotonic clock.
    checked_at: AtomicU64,
    /// The positions that this process has written and synced last. They need not be made durable again when
    /// the next consumer of the name begins, which takes two syncs.
    pub(crate) synced: Mutex<HashMap<ConsumerName, Position>>,
}

impl Reader {
    /// Opens the log at the root of a disk for reading.
    pub fn open_on(disk: &Disk) -> Result<Reader, Error> {
        let parameters = read_parameters(disk)?;
        let checked_at = AtomicU64::new(Clock::system().monotonic_coarse_ms());
        let (segments, tail_reader) = if parameters.format_version == 1 {
            (Segments::Format1(format1::SegmentSet::open(disk, &parameters)?), None)
        } else {
            parameters.validate()?;
            let tail_reader = TailReader::open(disk, &parameters)?;
            (Segments::Format2(Arc::clone(&tail_reader.segments)), Some(Mutex::new(tail_reader)))
        };
        let synced = Mutex::default();
        let read_only = Arc::new(ReadOnlyLog { segments: segments.clone(), tail_reader, checked_at, synced });
        Ok(Reader::new(segments, parameters, Source::Files(read_only)))
    }
}

impl ReadOnlyLog {
    /// Reads what was appended since the last call.
    ///
    /// # Errors
    /// [`Error::Replaced`] if the log was moved, removed or replaced.
    pub(crate) fn refresh(&self) -> Result<(), Error> {
        let now = Clock::system().monotonic_coarse_ms();
        if now.saturating_sub(self.checked_at.load(Ordering::Relaxed)) >= CHECK_EVERY_MS {
            ensure_in_place(self.segments.disk())?;
            self.checked_at.store(now, Ordering::Relaxed);
        }
        match (&self.segments, &self.tail_reader) {
            (Segments::Format1(format1_set), _) => format1_set.refresh(),
            (_, Some(tail_reader)) => tail_reader.lock().unwrap_or_else(PoisonError::into_inner).refresh(),
            (_, None) => Ok(()),
        }
    }

    /// Makes the next refresh read the log even if `tail` is unchanged. A writer at its size limit deletes a file before
    /// it updates `tail`.
    pub(crate) fn forget_tail(&self) {
        if let Some(tail_reader) = &self.tail_reader {
            tail_reader.lock().unwrap_or_else(PoisonError::into_inner).status = None;
        }
    }

    /// Calls `read` with the log's state, as far as it was read.
    pub(crate) fn with_state<T>(&self, read: impl FnOnce(&LogState) -> T) -> Result<T, Error> {
        match &self.tail_reader {
            Some(tail_reader) => Ok(read(&tail_reader.lock().unwrap_or_else(PoisonError::into_inner).state)),
            None => Ok(read(&format1::marks::read_or_default(self.segments.disk())?)),
        }
    }

    /// Waits until the writer has written something, for at most `timeout` and at most [`WAIT_MAX`]. Returns how long
    /// it waited. The watch is kept for the next wait, because removing one takes the OS longer than a record takes
    /// to arrive.
    pub(crate) fn wait(
        &self,
        watch: &mut Option<Watch>,
        timeout: Duration,
        is_ready: impl Fn() -> bool,
    ) -> Result<Duration, Error> {
        let timeout = timeout.min(WAIT_MAX);
        let active_watch = if let Some(active_watch) = watch {
            // An existing watch reports every write since the caller's last check.
            active_watch
        } else {
            // A new watch misses earlier writes, so the files are checked once more.
            let active_watch = watch.insert(self.watch()?);
            self.refresh()?;
            active_watch
        };
        if is_ready() {
            return Ok(Duration::ZERO);
        }

        let clock = Clock::system();
        let began = clock.monotonic();
        if active_watch.wait(timeout)? {
            return Ok(clock.monotonic().saturating_sub(began));
        }

        // After a timeout, the watched file or the whole log may have been replaced.
        *watch = None;
        ensure_in_place(self.segments.disk())?;
        Ok(timeout)
    }

    /// Watches the file `tail`. That file is missing if no writer has opened the log yet, or in an old log of format
    /// 1. Then `metadata` is watched instead, which never changes, so only the timeout ends the wait.
    fn watch(&self) -> Result<Watch, Error> {
        match if_exists(self.segments.disk().watch(Path::new(TAIL)))? {
            Some(watch) => Ok(watch),
            None => Ok(self.segments.disk().watch(Path::new(METADATA))?),
        }
    }
}

/// Returns [`Error::Replaced`] if the log's directory was moved, removed or replaced.
pub(crate) fn ensure_in_place(disk: &Disk) -> Result<(), Error> {
    if disk.is_in_place()? { Ok(()) } else { Err(Error::Replaced { path: disk.root().to_owned() }) }
}

/// Opens a directory that has to exist. Returns [`Error::NotALog`] if there is none.
pub(crate) fn open_dir(dir: &Path) -> Result<Disk, Error> {
    Disk::open_existing(dir).map_err(|error| match error.kind() {
        ErrorKind::NotFound | ErrorKind::NotADirectory => Error::NotALog { path: dir.to_owned() },
        _ => error.into(),
    })
}

/// The message about a log that has lost its parameters.
const MISSING: &str = "the file is missing, and without it the data files here cannot be read: see `loghold log repair`, or copy it \
                       from a backup, or from a new log with the same parameters; a backup that was cut short has none yet: \
                       remove it, and back up again";

/// How much of `metadata` is read. That of a newer version may be longer than the known ones.
const NEWER_METADATA_BYTES_MAX: usize = 4096;

/// Reads the file `metadata`.
pub(crate) fn read_parameters(disk: &Disk) -> Result<Parameters, Error> {
    let Some(file) = if_exists(disk.open_file(Path::new(METADATA)))? else {
        if format2::has_files(disk)? {
            return Err(Corruption::of(Path::new(METADATA), MISSING).into());
        }
        return Err(Error::NotALog { path: disk.root().to_owned() });
    };
    let mut buffer = [0; NEWER_METADATA_BYTES_MAX];
    let filled = file.read_up_to_at(&mut buffer, 0)?;
    let bytes = buffer.get(..filled).unwrap_or_default();
    let parameters = Parameters::decode(bytes);

    // The file has no checksum. A version is corrupt, and not newer, if it needs its second byte, if the data files
    // were written with other parameters, or if they are those of format 1.
    if let [version, 0, ..] = *bytes
        && let Err(newer) = ensure_not_newer(Format::new("log", 2), version.into(), disk, Path::new(METADATA))
    {
        let is_corrupt = match (format2::metadata_crc(disk)?, &parameters) {
            (Some(crc), _) => crc != crc32fast::hash(bytes),
            (None, Ok(read)) => {
                let as_format_1 = Parameters { format_version: 1, ..*read };
                as_format_1.validate().is_ok() && format1::is_readable_with(disk, &as_format_1)?
            }
            (None, Err(_)) => false,
        };
        if !is_corrupt {
            return Err(newer);
        }
    }
    parameters
}
