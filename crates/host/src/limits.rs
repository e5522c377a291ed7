//! The process's limits on file descriptors and threads, and the mount point of a path.

use std::io;
use std::os::unix::fs::MetadataExt;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::thread::Builder;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::mutex::locked;

/// The number of file descriptors that a tokio runtime needs at startup, with a margin.
pub const RUNTIME_HANDLES: usize = 16;

/// macOS reports no hard limit on open files, but may reject a soft limit above this one (setrlimit(2)).
const OPEN_MAX: u64 = 10_240;

/// Raises the soft limit on open files as far as the system allows. It is usually 1,024, for the sake of programs
/// that use `select`.
///
/// Call this when a program starts. Child processes inherit the limit.
pub fn allow_handles() {
    let limit = getrlimit(Resource::Nofile);
    let raised = limit.maximum.or(limit.current.map(|current| current.max(OPEN_MAX)));
    // If the kernel rejects the call, the limit stays unchanged.
    setrlimit(Resource::Nofile, Rlimit { current: raised, ..limit }).unwrap_or_default();
}

/// Returns how many file descriptors each part of the process may keep open for reuse: an eighth of its limit.
pub fn spare_handles() -> usize {
    let all = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
    usize::try_from(all / 8).unwrap_or(usize::MAX)
}

/// Checks that the process can open `count` more file descriptors at once.
///
/// Call this before you start a tokio runtime, which panics if it cannot open its own: see [`RUNTIME_HANDLES`].
///
/// # Errors
/// The same operating system error that opening a file would return.
pub fn ensure_handles(count: usize) -> io::Result<()> {
    let pairs: io::Result<Vec<_>> = (0..count.div_ceil(2)).map(|_| UnixStream::pair()).collect();
    pairs.map(drop)
}

/// The number of threads that a tokio runtime starts besides its workers, once some workers block on the disk.
pub const RUNTIME_THREADS: usize = 4;

/// The stack size of the threads that probe the thread limit. It is small, because they only wait for a lock.
const STACK_BYTES: usize = 64 << 10;

/// Checks that the process can run `count` more threads at once.
///
/// Call this before you start a tokio runtime, which panics if it cannot start its workers, and hangs if it cannot
/// start the threads that replace blocked workers: see [`RUNTIME_THREADS`].
///
/// # Errors
/// The operating system's error, with a hint on how to raise the limit.
pub fn ensure_threads(count: usize) -> io::Result<()> {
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
