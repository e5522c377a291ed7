//! Linux's calls on files.

use std::ffi::CStr;
use std::io::{self, IoSliceMut};
use std::os::fd::{AsRawFd, BorrowedFd, OwnedFd};
use std::path::Path;

use rustix::fs::inotify::{self, CreateFlags, WatchFlags};
use rustix::fs::{
    Advice, AtFlags, FallocateFlags, FileType, IFlags, Mode, OFlags, RawDir, ResolveFlags, StatxFlags,
    fadvise, fallocate, fstatfs, fsync, ioctl_getflags, ioctl_setflags, makedev, open, openat2, sendfile,
    statx, syncfs,
};
use rustix::io::{Errno, ReadWriteFlags, Result, preadv2};
use rustix::system::uname;

use crate::platform::linux::Linux;
use crate::platform::{FileAttributes, FileCalls, FileVersion, Portable, WatchEvents, if_supported};

/// The magic numbers of file systems (linux/magic.h), with their names.
const FILE_SYSTEMS: [(u64, &str); 10] = [
    (0xef53, "ext4"),
    (0x5846_5342, "xfs"),
    (0x9123_683e, "btrfs"),
    (0x2fc1_2fc1, "zfs"),
    (0xf2f5_2010, "f2fs"),
    (0x6969, "nfs"),
    (0x6573_5546, "fuse"),
    (0x794c_7630, "overlay"),
    (0x0102_1994, "tmpfs"),
    (0x8584_58f6, "ramfs"),
];

/// The first release in which `syncfs` reports writes that have failed (syncfs(2)).
const SYNCFS_RELEASE_MIN: (u32, u32) = (5, 8);

/// The buffer size for reading a directory, which holds some hundreds of entries.
const READ_DIR_BUFFER_BYTES: usize = 16 << 10;

impl FileCalls for Linux {
    fn file_system(&self, file: BorrowedFd<'_>) -> Result<&'static str> {
        let magic = u64::try_from(fstatfs(file)?.f_type).unwrap_or(0);
        Ok(FILE_SYSTEMS.iter().find(|(known, _)| *known == magic).map_or("other", |(_, name)| name))
    }

    fn sync_dir(&self, dir: BorrowedFd<'_>) -> Result<()> {
        fsync(dir)
    }

    fn sync_file_system(&self, file: BorrowedFd<'_>) -> Result<()> {
        let release = uname().release().to_str().ok().and_then(version);
        if release >= Some(SYNCFS_RELEASE_MIN) { syncfs(file) } else { Err(Errno::NOSYS) }
    }

    fn begin_sync(&self, file: BorrowedFd<'_>) -> Result<()> {
        // SAFETY: the call takes no memory of ours, and the descriptor outlives it.
        #[expect(unsafe_code, reason = "no crate that is used here offers the call")]
        let result = unsafe { libc::sync_file_range(file.as_raw_fd(), 0, 0, libc::SYNC_FILE_RANGE_WRITE) };
        if result == 0 {
            return Ok(());
        }
        Err(Errno::from_io_error(&io::Error::last_os_error()).unwrap_or(Errno::IO))
    }

    fn open_beneath(&self, root: BorrowedFd<'_>, path: &Path, flags: OFlags, mode: Mode) -> Result<OwnedFd> {
        let beneath = ResolveFlags::BENEATH | ResolveFlags::NO_SYMLINKS | ResolveFlags::NO_MAGICLINKS;
        openat2(root, path, flags, mode, beneath)
    }

    fn read_dir(
        &self,
        dir: BorrowedFd<'_>,
        visit: &mut dyn FnMut(&CStr, FileType) -> Result<()>,
    ) -> Result<()> {
        let mut buffer = Vec::with_capacity(READ_DIR_BUFFER_BYTES);
        let mut entries = RawDir::new(dir, buffer.spare_capacity_mut());
        while let Some(entry) = entries.next() {
            let entry = entry?;
            visit(entry.file_name(), entry.file_type())?;
        }
        Ok(())
    }

    fn create_unnamed(&self, dir: &Path, flags: OFlags, mode: Mode) -> Result<OwnedFd> {
        open(dir, flags | OFlags::TMPFILE, mode)
    }

    fn lookup_only_flag(&self) -> OFlags {
        OFlags::PATH
    }

    fn no_access_time_flag(&self) -> OFlags {
        OFlags::NOATIME
    }

    fn direct_flag(&self) -> Option<OFlags> {
        Some(OFlags::DIRECT)
    }

    /// Avoids `fstat`, which also reads the file's timestamps. After that, Linux records a fine-grained timestamp for
    /// the next write, and the next sync must persist it, which takes 50% longer.
    fn attributes(&self, at: BorrowedFd<'_>, path: &Path) -> Result<FileAttributes> {
        let wanted = StatxFlags::TYPE | StatxFlags::INO | StatxFlags::SIZE | StatxFlags::NLINK;
        let how = AtFlags::EMPTY_PATH | AtFlags::SYMLINK_NOFOLLOW;
        let Some(stat) = if_supported(statx(at, path, how, wanted))? else {
            return Portable.attributes(at, path);
        };
        Ok(FileAttributes {
            kind: FileType::from_raw_mode(stat.stx_mode.into()),
            inode: (makedev(stat.stx_dev_major, stat.stx_dev_minor), stat.stx_ino),
            len: stat.stx_size,
            links: stat.stx_nlink.into(),
        })
    }

    fn version(&self, dir: BorrowedFd<'_>, name: &Path, is_remote: bool) -> Result<FileVersion> {
        let freshness = if is_remote { AtFlags::STATX_FORCE_SYNC } else { AtFlags::empty() };
        let stat =
            statx(dir, name, AtFlags::SYMLINK_NOFOLLOW | freshness, StatxFlags::INO | StatxFlags::CTIME)?;
        Ok((stat.stx_ino, stat.stx_ctime.tv_sec, stat.stx_ctime.tv_nsec))
    }

    fn read_cached(&self, file: BorrowedFd<'_>, buffer: &mut [u8], offset: u64) -> Result<usize> {
        preadv2(file, &mut [IoSliceMut::new(buffer)], offset, ReadWriteFlags::NOWAIT)
    }

    fn evict(&self, file: BorrowedFd<'_>) -> Result<()> {
        fadvise(file, 0, None, Advice::DontNeed)
    }

    fn allocate(&self, file: BorrowedFd<'_>, len: u64) -> Result<()> {
        fallocate(file, FallocateFlags::empty(), 0, len)
    }

    fn disable_copy_on_write(&self, file: BorrowedFd<'_>) -> Result<()> {
        ioctl_setflags(file, ioctl_getflags(file)? | IFlags::NOCOW)
    }

    fn send_file(
        &self,
        socket: BorrowedFd<'_>,
        file: BorrowedFd<'_>,
        mut offset: u64,
        len: usize,
    ) -> Result<usize> {
        sendfile(socket, file, Some(&mut offset), len)
    }

    fn watch_queue(&self) -> Result<OwnedFd> {
        inotify::init(CreateFlags::CLOEXEC | CreateFlags::NONBLOCK)
    }

    fn add_watch(&self, queue: &OwnedFd, path: &Path, events: WatchEvents) -> Result<i32> {
        let name = WatchFlags::MOVE_SELF | WatchFlags::DELETE_SELF;
        let flags = match events {
            WatchEvents::Writes => WatchFlags::MODIFY | WatchFlags::DONT_FOLLOW,
            WatchEvents::FileName => name | WatchFlags::ATTRIB | WatchFlags::DONT_FOLLOW,
            WatchEvents::DirName => name,
            WatchEvents::DirEntries => name | WatchFlags::CLOSE_WRITE | WatchFlags::DELETE | WatchFlags::MOVE,
        };
        inotify::add_watch(queue, path, flags)
    }

    fn remove_watch(&self, queue: &OwnedFd, id: i32) {
        // If the directory was removed, its watch is already gone.
        inotify::remove_watch(queue, id).unwrap_or_default();
    }
}

/// Returns the first two numbers of a release such as `5.4.0-150-generic`.
fn version(release: &str) -> Option<(u32, u32)> {
    let mut numbers = release.split(|c: char| !c.is_ascii_digit()).map(str::parse);
    Some((numbers.next()?.ok()?, numbers.next()?.ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn releases_are_compared_as_numbers() {
        for (release, is_reporting) in [
            ("5.10.0-28-amd64", true),
            ("5.8.0", true),
            ("6.1", true),
            ("5.4.0-150-generic", false),
            ("4.19", false),
        ] {
            assert_eq!(
                version(release).is_some_and(|found| found >= SYNCFS_RELEASE_MIN),
                is_reporting,
                "{release}"
            );
        }
        assert_eq!(version("unknown"), None);
    }
}
