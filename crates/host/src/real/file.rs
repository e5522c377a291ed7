//! `RealFile`: an open file on a real disk. Only regular files are accepted, because a pipe or a device could block
//! or do harm.

use std::fs;
use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::OnceLock;

use rustix::fs::{
    AtFlags, CWD, FileType, Mode, OFlags, SeekFrom, fcntl_getfl, fcntl_setfl, fstat, fstatvfs, open, seek,
    statat,
};
use rustix::io::{Errno, retry_on_intr};

use crate::backend::FileBackend;
use crate::blocks::{Blocks, offset_in_block};
use crate::errors::not_regular;
use crate::file::{File, Identity};
use crate::limits::spare_handles;
use crate::mapped::Mapped;
use crate::platform::{FileAttributes, file_calls, if_supported, process_calls};
use crate::real::file_system::{Capability, supports};
use crate::real::{attendance, identity};

/// How many zeros are written at once where `fallocate` is missing.
const ZEROS_BYTES: usize = 64 << 10;

#[derive(Debug)]
pub(super) struct RealFile {
    file: fs::File,
    /// A second descriptor of the file for direct I/O, or `None` if that is unavailable. `O_DIRECT` applies to the
    /// whole open file, so setting it on `file` would affect other threads.
    direct: OnceLock<Option<fs::File>>,
}

impl FileBackend for RealFile {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.file.read_at(buffer, offset)
    }

    fn read_cached(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        let read = if_supported(file_calls().read_cached(self.file.as_fd(), buffer, offset))?;
        Ok(read.ok_or(io::ErrorKind::WouldBlock)?)
    }

    fn read_direct(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        let Some(direct) = self.direct() else { return self.read_at(buffer, offset) };
        match direct.read_at(buffer, offset) {
            // The file system does not support this after all, or not from the middle of a block.
            Err(error) if error.kind() == io::ErrorKind::InvalidInput => self.read_at(buffer, offset),
            read => read,
        }
    }

    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.file.write_all_at(bytes, offset)
    }

    fn write_blocks(&self, blocks: &Blocks) -> io::Result<()> {
        let begin = offset_in_block(blocks.offset().wrapping_neg());
        let (head, rest) = blocks.bytes().split_at_checked(begin).unwrap_or((blocks.bytes(), &[]));
        let (whole, tail) = rest.split_at(rest.len() / File::BLOCK_BYTES * File::BLOCK_BYTES);
        let whole_at = blocks.offset().saturating_add(head.len() as u64);
        self.write_all_at(head, blocks.offset())?;
        self.write_whole(whole, whole_at)?;
        self.write_all_at(tail, whole_at.saturating_add(whole.len() as u64))
    }

    fn rewrite_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        // A partial last block goes through the page cache, which evicts no other pages.
        let whole = bytes.len() / File::BLOCK_BYTES * File::BLOCK_BYTES;
        let (blocks, rest) = bytes.split_at_checked(whole).unwrap_or((bytes, &[]));
        match self.write_direct(blocks, offset) {
            // The file system does not support this, or not in blocks of this size.
            Err(error) if error.kind() == io::ErrorKind::InvalidInput => self.write_all_at(blocks, offset)?,
            written => written?,
        }
        self.write_all_at(rest, offset.saturating_add(blocks.len() as u64))
    }

    fn len(&self) -> io::Result<u64> {
        // The log calls this for every commit, and `lseek` is the cheapest way. Nothing uses the cursor that it moves.
        seek(&self.file, SeekFrom::End(0)).or_else(|_| Ok(self.identify()?.len))
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.file.set_len(len)
    }

    fn preallocate(&self, len: u64) -> io::Result<()> {
        if len == 0 {
            return Ok(());
        }
        let allocated = if_supported(retry_on_intr(|| file_calls().allocate(self.file.as_fd(), len)))?;
        if allocated.is_none() { self.extend_with_zeros(len) } else { Ok(()) }
    }

    fn overwrite_in_place(&self) {
        if supports(&self.file, Capability::OptionalCopyOnWrite) {
            // If this fails, the only effect is that overwrites may fail on a full disk.
            file_calls().disable_copy_on_write(self.file.as_fd()).unwrap_or_default();
            // btrfs stores a shorter file inline in its metadata, where each write needs a free block.
            self.preallocate(File::BLOCK_BYTES as u64).unwrap_or_default();
        }
    }

    fn sync(&self) -> io::Result<()> {
        // This is `fdatasync` on Linux, and `F_FULLFSYNC` on macOS.
        self.file.sync_data()
    }

    fn begin_sync(&self) -> io::Result<()> {
        match if_supported(file_calls().begin_sync(self.file.as_fd())) {
            // The sync that follows writes whatever has not been started.
            Ok(_) | Err(Errno::INTR) => Ok(()),
            Err(errno) => Err(errno.into()),
        }
    }

    fn evict(&self) -> io::Result<bool> {
        Ok(if_supported(file_calls().evict(self.file.as_fd()))?.is_some())
    }

    fn link_count(&self) -> io::Result<u64> {
        Ok(file_calls().attributes(self.file.as_fd(), Path::new(""))?.links)
    }

    fn identify(&self) -> io::Result<Identity> {
        identity::of_file(self.file.as_fd())
    }

    fn attend(&self) -> io::Result<()> {
        attendance::attend(self.file.as_fd())
    }

    fn leave(&self) {
        attendance::leave(self.file.as_fd());
    }

    fn is_attended(&self) -> bool {
        attendance::is_attended(self.file.as_fd())
    }

    fn fd(&self) -> Option<BorrowedFd<'_>> {
        Some(self.file.as_fd())
    }

    fn map(&self, len: u64) -> io::Result<Option<Mapped>> {
        // The kernel assigns the lowest free descriptor, so a high number means that many files are open.
        let is_spare = || usize::try_from(self.file.as_raw_fd()).is_ok_and(|number| number < spare_handles());
        let is_mapped = supports(&self.file, Capability::CoherentMap)
            && (supports(&self.file, Capability::Local) || !is_spare());
        is_mapped.then(|| Mapped::new(&self.file, len)).transpose()
    }
}

impl RealFile {
    pub(super) fn new(file: fs::File) -> RealFile {
        RealFile { file, direct: OnceLock::new() }
    }

    /// Reserves space without `fallocate`. Zeros are written only after the end of the file, so that they never replace
    /// data. After an error the file has its old length, and takes no more space than before.
    fn extend_with_zeros(&self, len: u64) -> io::Result<()> {
        let old_len = self.len()?;
        if len <= old_len {
            return Ok(());
        }

        // An attempt that cannot succeed would fill the disk for all other writers. Some file systems report no size.
        if let Ok(space) = retry_on_intr(|| fstatvfs(&self.file))
            && space.f_blocks > 0
            && space.f_bfree.saturating_mul(space.f_frsize) < len - old_len
        {
            return Err(Errno::NOSPC.into());
        }

        let zeros = vec![0; ZEROS_BYTES];
        for offset in (old_len..len).step_by(ZEROS_BYTES) {
            let left = usize::try_from(len - offset).unwrap_or(usize::MAX);
            if let Err(error) = self.write_all_at(zeros.get(..left).unwrap_or(&zeros), offset) {
                // If this fails too, the zeros stay, as they do after a failed `fallocate`.
                drop(self.set_len(old_len));
                return Err(error);
            }
        }
        Ok(())
    }

    /// Writes whole blocks, with direct I/O if the file system supports that.
    fn write_whole(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        let Some(direct) = self.direct().filter(|_| !bytes.is_empty()) else {
            return self.write_all_at(bytes, offset);
        };
        match direct.write_all_at(bytes, offset) {
            // The file system does not support this after all, or not in blocks of this size.
            Err(error) if error.kind() == io::ErrorKind::InvalidInput => self.write_all_at(bytes, offset),
            written => written,
        }
    }

    fn direct(&self) -> Option<&fs::File> {
        self.direct.get_or_init(|| self.open_direct()).as_ref()
    }

    /// Reopens the file through `/proc/self/fd`, because its path may name another file by now. If this fails for any
    /// reason, such as the limit on open files, the caller falls back to the page cache.
    fn open_direct(&self) -> Option<fs::File> {
        if !supports(&self.file, Capability::DirectIo) {
            return None;
        }
        let own = process_calls().proc_path(&format!("self/fd/{}", self.file.as_raw_fd()))?;
        // The new descriptor must not have more rights than the original one.
        let access = fcntl_getfl(&self.file).ok()?.intersection(OFlags::RWMODE);
        let flags = access | file_calls().direct_flag()? | OFlags::CLOEXEC;
        retry_on_intr(|| open(&own, flags, Mode::empty())).ok().map(fs::File::from)
    }

    fn write_direct(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        let Some(direct) = file_calls().direct_flag() else { return self.write_all_at(bytes, offset) };
        // The system needs the blocks to be aligned in memory too.
        let mut aligned = Blocks::new(bytes.len(), 0);
        aligned.take(bytes);
        let flags = fcntl_getfl(&self.file)?;
        fcntl_setfl(&self.file, flags | direct)?;
        let written = self.file.write_all_at(aligned.bytes(), offset);
        fcntl_setfl(&self.file, flags)?;
        written
    }
}

pub(super) fn regular(fd: OwnedFd) -> io::Result<fs::File> {
    match FileType::from_raw_mode(fstat(&fd)?.st_mode) {
        FileType::RegularFile => Ok(fs::File::from(fd)),
        FileType::Directory => Err(Errno::ISDIR.into()),
        _ => Err(not_regular()),
    }
}

/// Returns the device number and the inode number.
pub(crate) fn inode_of(open: impl AsFd) -> io::Result<(u64, u64)> {
    Ok(FileAttributes::of(&fstat(open)?).inode)
}

/// Returns true if a path leads to this open directory.
pub(crate) fn leads_to(path: &Path, dir: impl AsFd) -> io::Result<bool> {
    let own = fstat(dir)?;
    match retry_on_intr(|| statat(CWD, path, AtFlags::empty())) {
        Ok(there) => Ok((there.st_dev, there.st_ino) == (own.st_dev, own.st_ino)),
        Err(Errno::NOENT | Errno::NOTDIR) => Ok(false),
        Err(errno) => Err(errno.into()),
    }
}
