//! The open file description (OFD) lock behind [`File::attend`](crate::File::attend). Like `flock`, it belongs to the
//! open file, but others can test it without taking it.

use std::io;
use std::os::fd::{AsRawFd, BorrowedFd};

use libc::{F_OFD_GETLK, F_OFD_SETLK, F_RDLCK, F_UNLCK, F_WRLCK, c_int};

/// The locked byte. It is beyond the end of the file, because SMB rejects reads of locked bytes.
const LOCKED_AT: libc::off_t = 1 << 30;

pub(super) fn attend(file: BorrowedFd<'_>) -> io::Result<()> {
    call(file, F_OFD_SETLK, F_WRLCK).map(drop)
}

pub(super) fn leave(file: BorrowedFd<'_>) {
    // If this fails, the lock ends with the handle.
    drop(call(file, F_OFD_SETLK, F_UNLCK));
}

pub(super) fn is_attended(file: BorrowedFd<'_>) -> bool {
    // Only a lock for writing is reported, so a process that may only read the file cannot pose as its owner.
    call(file, F_OFD_GETLK, F_RDLCK).is_ok_and(|found| found == i64::from(F_WRLCK))
}

/// Calls `fcntl` for a lock of this type, and returns the lock type in the result. The integer type of the constants
/// depends on the operating system.
fn call(file: BorrowedFd<'_>, command: c_int, kind: impl Into<i64>) -> io::Result<i64> {
    let l_type = libc::c_short::try_from(kind.into()).expect("the kinds of locks are small numbers");
    // Offsets count from the start of the file, for which `l_whence` is 0.
    let mut lock = libc::flock { l_type, l_whence: 0, l_start: LOCKED_AT, l_len: 1, l_pid: 0 };
    // SAFETY: both commands take a pointer to a `flock`, which outlives the call, as does the descriptor.
    #[expect(unsafe_code, reason = "no crate that is used here offers the locks of an open file")]
    let failed = unsafe { libc::fcntl(file.as_raw_fd(), command, &raw mut lock) } != 0;
    if failed { Err(io::Error::last_os_error()) } else { Ok(lock.l_type.into()) }
}
