//! The calls on files that differ between operating systems. One that is missing fails with `NOSYS`, as in an old kernel.

use std::ffi::CStr;
use std::os::fd::{BorrowedFd, OwnedFd};
use std::path::Path;

use rustix::fs::{AtFlags, Dir, FileType, Mode, OFlags, Stat, fstat, statat};
use rustix::io::{Errno, Result};

/// A file's attributes, without its timestamps.
pub(crate) struct FileAttributes {
    pub(crate) kind: FileType,
    /// The device number and the inode number.
    pub(crate) inode: (u64, u64),
    pub(crate) len: u64,
    pub(crate) links: u64,
}

impl FileAttributes {
    /// The integer types of `Stat` depend on the operating system and the processor.
    pub(crate) fn of(stat: &Stat) -> FileAttributes {
        let unsigned = |number: i128| u64::try_from(number & i128::from(u64::MAX)).unwrap_or(0);
        FileAttributes {
            kind: FileType::from_raw_mode(stat.st_mode),
            inode: (unsigned(stat.st_dev.into()), stat.st_ino),
            len: unsigned(stat.st_size.into()),
            links: unsigned(stat.st_nlink.into()),
        }
    }
}

/// The inode of a file, and the seconds and nanoseconds of its last change.
pub(crate) type FileVersion = (u64, i64, u32);

/// The events that a watch reports.
#[derive(Clone, Copy)]
pub(crate) enum WatchEvents {
    Writes,
    /// A file is moved, deleted or linked.
    FileName,
    /// A directory is moved or deleted.
    DirName,
    /// Like `DirName`, or a file in the directory is moved, deleted or closed after a write.
    DirEntries,
}

pub(crate) trait FileCalls {
    /// Returns the name of a file's file system, or `other`.
    fn file_system(&self, file: BorrowedFd<'_>) -> Result<&'static str>;

    /// Makes a directory durable, which includes flushing the cache of the device.
    fn sync_dir(&self, dir: BorrowedFd<'_>) -> Result<()>;

    /// Makes a whole file system durable, and reports any write that has failed.
    fn sync_file_system(&self, _file: BorrowedFd<'_>) -> Result<()> {
        Err(Errno::NOSYS)
    }

    /// Starts the writeback of a file.
    fn begin_sync(&self, _file: BorrowedFd<'_>) -> Result<()> {
        Err(Errno::NOSYS)
    }

    /// Opens a path below `root` without following any symbolic link.
    fn open_beneath(
        &self,
        _root: BorrowedFd<'_>,
        _path: &Path,
        _flags: OFlags,
        _mode: Mode,
    ) -> Result<OwnedFd> {
        Err(Errno::NOSYS)
    }

    /// Visits each entry of a directory that was just opened. Fails if the directory is removed.
    fn read_dir(
        &self,
        dir: BorrowedFd<'_>,
        visit: &mut dyn FnMut(&CStr, FileType) -> Result<()>,
    ) -> Result<()> {
        for entry in Dir::read_from(dir)? {
            let entry = entry?;
            visit(entry.file_name(), entry.file_type())?;
        }
        if fstat(dir)?.st_nlink == 0 { Err(Errno::NOENT) } else { Ok(()) }
    }

    /// Creates a file without a name in a directory.
    fn create_unnamed(&self, _dir: &Path, _flags: OFlags, _mode: Mode) -> Result<OwnedFd> {
        Err(Errno::NOSYS)
    }

    /// The flag for a directory that is opened only to reach its entries.
    fn lookup_only_flag(&self) -> OFlags {
        OFlags::empty()
    }

    fn no_access_time_flag(&self) -> OFlags {
        OFlags::empty()
    }

    /// The flag that bypasses the page cache.
    fn direct_flag(&self) -> Option<OFlags> {
        None
    }

    /// Describes an entry of a directory without following a link, or `at` itself if the path is empty.
    fn attributes(&self, at: BorrowedFd<'_>, path: &Path) -> Result<FileAttributes> {
        let is_itself = path.as_os_str().is_empty();
        Ok(FileAttributes::of(&if is_itself {
            fstat(at)?
        } else {
            statat(at, path, AtFlags::SYMLINK_NOFOLLOW)?
        }))
    }

    /// Returns the inode and `ctime` of a directory entry. With `is_remote`, the result must not come from a cache.
    fn version(&self, dir: BorrowedFd<'_>, name: &Path, is_remote: bool) -> Result<FileVersion> {
        if is_remote {
            return Err(Errno::NOSYS);
        }
        let stat = statat(dir, name, AtFlags::SYMLINK_NOFOLLOW)?;
        Ok((stat.st_ino, stat.st_ctime, u32::try_from(stat.st_ctime_nsec).unwrap_or(0)))
    }

    /// Reads only from the page cache.
    fn read_cached(&self, _file: BorrowedFd<'_>, _buffer: &mut [u8], _offset: u64) -> Result<usize> {
        Err(Errno::NOSYS)
    }

    /// Drops a file from the page cache. The portable path promises no recovery from a failed sync, and trusts the cache.
    fn evict(&self, _file: BorrowedFd<'_>) -> Result<()> {
        Ok(())
    }

    /// Reserves disk space, and never shortens the file. On macOS, rustix's `fallocate` would.
    fn allocate(&self, _file: BorrowedFd<'_>, _len: u64) -> Result<()> {
        Err(Errno::NOSYS)
    }

    fn disable_copy_on_write(&self, _file: BorrowedFd<'_>) -> Result<()> {
        Err(Errno::NOSYS)
    }

    fn send_file(
        &self,
        _socket: BorrowedFd<'_>,
        _file: BorrowedFd<'_>,
        _offset: u64,
        _len: usize,
    ) -> Result<usize> {
        Err(Errno::NOSYS)
    }

    /// Returns a non-blocking descriptor that is readable after an event of one of its watches.
    fn watch_queue(&self) -> Result<OwnedFd> {
        Err(Errno::NOSYS)
    }

    /// Returns the id of the watch.
    fn add_watch(&self, _queue: &OwnedFd, _path: &Path, _events: WatchEvents) -> Result<i32> {
        Err(Errno::NOSYS)
    }

    fn remove_watch(&self, _queue: &OwnedFd, _id: i32) {}
}
