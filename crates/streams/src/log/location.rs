//! `LogLocation`: where the log of a stream is stored, and how it is opened.

use std::fmt;
use std::path::{Path, PathBuf};

use host::{Clock, Disk};
use rtrans::{Create, Error, Log, Options, Reader, Threads, WhenFull};

/// The maximum size of a record.
const RECORD_BYTES_MAX: u32 = 1 << 30;

/// Where a log is stored.
#[derive(Clone, Debug)]
pub enum LogLocation {
    /// Whichever directory currently has this path. The log there may be replaced externally, for example by a backup.
    Dir(PathBuf),
    /// The directory of a named stream, which only this process writes. The log is opened for writing immediately,
    /// because only a writer can release its file handles while idle.
    Named {
        /// The directory that contains the log.
        dir: PathBuf,
        /// The name of the stream.
        stream: String,
        /// The handle of the directory, if it is on a simulated disk.
        simulated: Option<Disk>,
    },
    /// The root of a simulated disk. The log starts no threads there.
    Simulated(Disk),
}

impl LogLocation {
    pub(crate) fn open_reader(&self) -> Result<Reader, Error> {
        match self {
            LogLocation::Simulated(disk) | LogLocation::Named { simulated: Some(disk), .. } => {
                Reader::open_on(disk)
            }
            LogLocation::Dir(dir) | LogLocation::Named { dir, .. } => Reader::open(dir),
        }
    }

    pub(crate) fn open_writer(&self, clock: &Clock) -> Result<Log, Error> {
        self.open(clock, Create::Never)
    }

    /// Opens the log for writing, and creates it if necessary. The directory must exist.
    pub(crate) fn create_writer(&self, clock: &Clock) -> Result<Log, Error> {
        self.open(clock, Options::default().create)
    }

    fn open(&self, clock: &Clock, create: Create) -> Result<Log, Error> {
        let options = Options {
            create,
            when_full: WhenFull::Refuse,
            record_bytes_max: RECORD_BYTES_MAX,
            ..Options::default()
        };
        let log = match self {
            LogLocation::Simulated(disk) | LogLocation::Named { simulated: Some(disk), .. } => {
                Log::open_on(disk, clock, Options { threads: Threads::None, ..options })
            }
            // `Log::open` is used because it reports a missing directory more clearly than `Disk::open_existing`.
            LogLocation::Dir(dir) | LogLocation::Named { dir, .. } if create == Create::Never => {
                Log::open(dir, options)
            }
            LogLocation::Dir(dir) | LogLocation::Named { dir, .. } => {
                Log::open_on(&Disk::open_existing(dir)?, clock, options)
            }
        }?;
        // Named streams support erasure, so their data files are not recycled: a recycled file keeps old records beyond
        // its write position, where erasure would not find them.
        if matches!(self, LogLocation::Named { .. }) {
            log.never_reuse_files()?;
        }
        Ok(log)
    }

    /// Returns the path of the log directory.
    pub fn path(&self) -> &Path {
        match self {
            LogLocation::Dir(dir) | LogLocation::Named { dir, .. } => dir,
            LogLocation::Simulated(disk) => disk.root(),
        }
    }

    /// Returns a noun phrase that identifies the log in messages.
    pub fn description(&self) -> String {
        match self {
            LogLocation::Named { stream, .. } => format!("the log of the stream {stream}"),
            LogLocation::Dir(_) | LogLocation::Simulated(_) => format!("the log {self}"),
        }
    }

    /// Returns the free bytes on the log's disk.
    pub fn free_bytes(&self) -> Option<u64> {
        let space = match self {
            LogLocation::Simulated(disk) | LogLocation::Named { simulated: Some(disk), .. } => disk.space(),
            LogLocation::Dir(dir) | LogLocation::Named { dir, .. } => Disk::open_existing(dir).ok()?.space(),
        };
        Some(space.ok()?.free)
    }
}

impl fmt::Display for LogLocation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.path().display().fmt(f)
    }
}
