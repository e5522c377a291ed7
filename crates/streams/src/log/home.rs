//! `Home`: where the log of a stream is.

use std::fmt;
use std::path::PathBuf;

use host::{Clock, Disk};
use rtrans::{Create, Error, Log, Options, Reader, Threads, WhenFull};

/// The longest record that a log takes.
const RECORD_BYTES_MAX: u32 = 1 << 30;

/// Where a log is.
#[derive(Clone, Debug)]
pub enum Home {
    /// In the directory that has this path at the moment. Somebody may put another log there.
    Dir(PathBuf),
    /// In a directory that only this process writes. The log is opened for writing at once, because only a writer can
    /// give up its file handles.
    Own {
        /// The directory.
        dir: PathBuf,
        /// The name of the stream.
        stream: String,
    },
    /// At the root of a simulated disk. The log has no threads of its own there.
    Simulated(Disk),
}

impl Home {
    pub(crate) fn reader(&self) -> Result<Reader, Error> {
        match self {
            Home::Dir(dir) | Home::Own { dir, .. } => Reader::open(dir),
            Home::Simulated(disk) => Reader::open_on(disk),
        }
    }

    pub(crate) fn writer(&self, clock: &Clock) -> Result<Log, Error> {
        let options = Options {
            create: Create::Never,
            when_full: WhenFull::Refuse,
            record_bytes_max: RECORD_BYTES_MAX,
            ..Options::default()
        };
        match self {
            Home::Dir(dir) => Log::open(dir, options),
            // A file that is used again keeps old records in its unwritten part, where no erasure would find them.
            Home::Own { dir, .. } => {
                Log::open(dir, options).and_then(|log| log.never_reuse_files().map(|()| log))
            }
            Home::Simulated(disk) => Log::open_on(disk, clock, Options { threads: Threads::None, ..options }),
        }
    }

    /// Returns what a sentence calls the log.
    pub fn called(&self) -> String {
        match self {
            Home::Own { stream, .. } => format!("the log of the stream {stream}"),
            Home::Dir(_) | Home::Simulated(_) => format!("the log {self}"),
        }
    }

    /// Returns the free bytes on the log's disk.
    pub fn free_bytes(&self) -> Option<u64> {
        let space = match self {
            Home::Dir(dir) | Home::Own { dir, .. } => Disk::open_existing(dir).ok()?.space(),
            Home::Simulated(disk) => disk.space(),
        };
        Some(space.ok()?.free)
    }
}

impl fmt::Display for Home {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Home::Dir(dir) | Home::Own { dir, .. } => dir.display().fmt(f),
            Home::Simulated(disk) => disk.root().display().fmt(f),
        }
    }
}
