//! What the portable path needs from macOS. Files need no call here, because `std` syncs them with `F_FULLFSYNC`.

use std::os::fd::BorrowedFd;

use rustix::fs::{fcntl_fullfsync, fstatfs};
use rustix::io::Result;

use crate::platform::{FileCalls, Portable};

impl FileCalls for Portable {
    fn file_system(&self, file: BorrowedFd<'_>) -> Result<&'static str> {
        let padded = fstatfs(file)?.f_fstypename.map(i8::cast_unsigned);
        let name = padded.split(|byte| *byte == 0).next();
        Ok(["apfs", "nfs"].into_iter().find(|known| Some(known.as_bytes()) == name).unwrap_or("other"))
    }

    /// A plain `fsync` leaves the data in the cache of the device.
    fn sync_dir(&self, dir: BorrowedFd<'_>) -> Result<()> {
        fcntl_fullfsync(dir)
    }
}
