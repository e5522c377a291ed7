//! What the machine lets the process do: how many files and threads it may have, and where a file system is mounted.

use std::io;
use std::os::unix::fs::MetadataExt;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::thread::Builder;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::mutex::locked;

/// How many handles a runtime of tokio needs when it starts, and some more.
pub const RUNTIME_HANDLES: usize = 16;

/// macOS reports no hard limit on open files, but may reject a soft limit above this one (setrlimit(2)).
const OPEN_MAX: u64 = 10_240;

/// Lets the process open as many files as the system allows. Programs usually begin with 1,024, because of
/// those that use `select`.
///
/// Call this when a program starts. The programs that it starts inherit the limit.
pub fn allow_handles() {
    let limit = getrlimit(Resource::Nofile);
    let raised = limit.maximum.or(limit.current.map(|current| current.max(OPEN_MAX)));
    // If the system refuses, the limit stays as it was.
    setrlimit(Resource::Nofile, Rlimit { current: raised, ..limit }).unwrap_or_default();
}

/// Returns how many files each part of the process may keep open because they may be needed again. This is an
/// eighth of the process's limit.
pub fn spare_handles() -> usize {
    let all = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
    usize::try_from(all / 8).unwrap_or(usize::MAX)
}

/// Returns the same error as opening a file would, if the process cannot have `count` more handles at once.
///
/// Call this before you start a runtime of tokio. It opens some handles itself, and panics if it cannot: see
/// [`RUNTIME_HANDLES`].
///
/// # Errors
/// The system's own, if there are too few.
pub fn expect_handles(count: usize) -> io::Result<()> {
    let pairs: io::Result<Vec<_>> = (0..count.div_ceil(2)).map(|_| UnixStream::pair()).collect();
    pairs.map(drop)
}

/// How many threads a runtime of tokio starts besides its workers, as soon as some of these wait for the
/// disk.
pub const RUNTIME_THREADS: usize = 4;

/// The stack of a test thread. It is small, because these threads only wait for each other.
const STACK_BYTES: usize = 64 << 10;

/// Returns the same error as starting a thread would, if the process cannot have `count` more threads at
/// once.
///
/// Call this before you start a runtime of tokio. It panics if it cannot start its workers, and hangs if it
/// cannot start the threads that replace them: see [`RUNTIME_THREADS`].
///
/// # Errors
/// The system's own with advice, if there are too few.
pub fn expect_threads(count: usize) -> io::Result<()> {
    let gate = Mutex::new(());
    let started = std::thread::scope(|scope| {
        // The lock is held until all threads exist, so that none has ended by then.
        let closed = locked(&gate);
        let wait = || drop(locked(&gate));
        let start = |_| Builder::new().stack_size(STACK_BYTES).spawn_scoped(scope, wait);
        let started: io::Result<Vec<_>> = (0..count).map(start).collect();
        drop(closed);
        // Each thread is joined, so that the system gets it back. None of them panics.
        started.map(|threads| threads.into_iter().for_each(|thread| drop(thread.join())))
    });
    started.map_err(|error| {
        let message = format!(
            "cannot start {count} more threads ({error}): raise the process limit (`ulimit -u`, or the \
             container's pids limit)"
        );
        io::Error::new(error.kind(), message)
    })
}

/// Returns the directory at which the file system of a path is mounted. Symbolic links in the path are
/// followed.
///
/// # Errors
/// If the path does not exist, or cannot be examined.
pub fn mount_point(path: &Path) -> io::Result<PathBuf> {
    let mut point = path.canonicalize()?;
    let device = point.metadata()?.dev();
    while let Some(above) = point.parent() {
        if above.metadata()?.dev() != device {
            break;
        }
        point = above.to_owned();
    }
    Ok(point)
}
