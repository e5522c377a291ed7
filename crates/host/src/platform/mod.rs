//! The calls that differ between operating systems. The provided methods of [`FileCalls`] and [`ProcessCalls`] are the
//! portable path, which macOS takes. `linux` overrides them.

mod files;
#[cfg(target_os = "linux")]
mod linux;
#[cfg(target_os = "macos")]
mod macos;
mod process;

use std::sync::LazyLock;

use rustix::io::Errno;

pub(crate) use files::{FileAttributes, FileCalls, FileVersion, WatchEvents};
pub use process::ProcessCalls;

/// In a build for tests, this environment variable selects the portable path on Linux.
pub const PORTABLE_VARIABLE: &str = "LOGHOLD_PORTABLE";

/// Returns whether this process does without the calls that only Linux has.
pub fn is_portable() -> bool {
    static IS_SELECTED: LazyLock<bool> = LazyLock::new(|| std::env::var_os(PORTABLE_VARIABLE).is_some());
    !cfg!(target_os = "linux") || (cfg!(feature = "sim") && *IS_SELECTED)
}

struct Portable;

impl ProcessCalls for Portable {}

#[cfg(target_os = "linux")]
impl FileCalls for Portable {
    /// Tests get the capabilities of a Mac's disk.
    fn file_system(&self, _: std::os::fd::BorrowedFd<'_>) -> Result<&'static str, Errno> {
        Ok("apfs")
    }

    fn sync_dir(&self, dir: std::os::fd::BorrowedFd<'_>) -> Result<(), Errno> {
        linux::Linux.sync_dir(dir)
    }
}

pub(crate) fn file_calls() -> &'static dyn FileCalls {
    #[cfg(target_os = "linux")]
    if !is_portable() {
        return &linux::Linux;
    }
    &Portable
}

/// Returns this operating system's calls for processes, threads and sockets.
pub fn process_calls() -> &'static dyn ProcessCalls {
    #[cfg(target_os = "linux")]
    if !is_portable() {
        return &linux::Linux;
    }
    &Portable
}

/// Turns the errors with which a kernel, a file system or a seccomp profile rejects an optional call into `None`. If such
/// an error had another cause, the caller's fallback meets it again.
pub(crate) fn if_supported<T>(result: Result<T, Errno>) -> Result<Option<T>, Errno> {
    const UNSUPPORTED: [Errno; 6] =
        [Errno::NOSYS, Errno::OPNOTSUPP, Errno::NOTSUP, Errno::INVAL, Errno::PERM, Errno::ACCESS];
    match result {
        Err(errno) if UNSUPPORTED.contains(&errno) => Ok(None),
        result => result.map(Some),
    }
}
