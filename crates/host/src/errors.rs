//! I/O errors: adding the operation and the path to them, and classifying them.

use std::error::Error;
use std::io;
use std::path::Path;

use rustix::io::Errno;

/// Adds the operation and the path to an error. Its kind stays the same, and the original error becomes its source.
pub(crate) fn failed(what: &'static str, path: &Path, cause: io::Error) -> io::Error {
    if cause.kind() == io::ErrorKind::StorageFull && lacks_inodes(path) {
        // The kernel's message (`ENOSPC`) blames disk space, of which there may be plenty.
        let why = "No space left for another file: the file system has no free inodes (`df -i`)";
        return failed_at(what, path.display().to_string(), io::Error::new(cause.kind(), why));
    }
    failed_at(what, path.display().to_string(), cause)
}

/// Returns true if a file system has free blocks, but no free inodes. exFAT reports its free blocks as inodes.
fn lacks_inodes(path: &Path) -> bool {
    let there = path.ancestors().find_map(|path| rustix::fs::statvfs(path).ok());
    there.is_some_and(|stat| stat.f_files > 0 && stat.f_favail == 0 && stat.f_bavail > 0)
}

/// Returns true if a call failed because the process or the system is out of file descriptors.
///
/// Such a call has had no effect, so the log may retry it, unlike a failed sync.
pub fn lacks_handles(error: &io::Error) -> bool {
    let codes = [Errno::MFILE, Errno::NFILE].map(Errno::raw_os_error);
    system_errors(error).filter_map(io::Error::raw_os_error).any(|code| codes.contains(&code))
}

/// Returns true if a call failed because a device or a mount cannot be reached.
pub fn is_unreachable(error: &io::Error) -> bool {
    let codes = [
        Errno::IO,
        Errno::NXIO,
        Errno::NODEV,
        Errno::NOTCONN,
        Errno::TIMEDOUT,
        Errno::HOSTDOWN,
        Errno::STALE,
        #[cfg(target_os = "linux")]
        Errno::REMOTEIO,
    ];
    system_errors(error).filter_map(Errno::from_io_error).any(|code| codes.contains(&code))
}

#[derive(Debug, thiserror::Error)]
#[error(
    "{existing} exists, and this file system takes both names for one: choose a name that differs in more than case \
     and trailing dots, or use a case-sensitive file system"
)]
pub(crate) struct NameCollision {
    pub(crate) existing: String,
}

/// Returns true for the error of [`Disk::ensure_exact_name`](crate::Disk::ensure_exact_name).
pub fn is_name_collision(error: &io::Error) -> bool {
    system_errors(error).filter_map(io::Error::get_ref).any(<dyn Error + Send + Sync>::is::<NameCollision>)
}

/// Turns a `NotFound` error into `None`, for files and directories that are optional.
pub fn if_exists<T>(done: io::Result<T>) -> io::Result<Option<T>> {
    match done {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        done => done.map(Some),
    }
}

/// Returns the I/O errors in an error's chain of sources, beginning with the error itself.
pub(crate) fn system_errors(error: &io::Error) -> impl Iterator<Item = &io::Error> {
    let first: &(dyn Error + 'static) = error;
    std::iter::successors(Some(first), |error| (**error).source()).filter_map(|error| error.downcast_ref())
}

pub(crate) fn failed_at(what: &'static str, place: String, cause: io::Error) -> io::Error {
    io::Error::new(cause.kind(), Failed { what, place, cause })
}

#[derive(Debug, thiserror::Error)]
#[error("{what} {place}: {cause}")]
struct Failed {
    what: &'static str,
    place: String,
    #[source]
    cause: io::Error,
}

/// Returns the error for a path that exists but is neither a file nor a directory.
pub(crate) fn not_regular() -> io::Error {
    invalid("it is not a regular file")
}

pub(crate) fn invalid(message: &'static str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidInput, message)
}
