//! `File`: the handle to one open file. All reads and writes are positional (`pread`, `pwrite`), so users of one
//! handle share no cursor.

use std::path::Path;
use std::sync::Arc;
use std::{fmt, io};

use crate::backend::FileBackend;
use crate::blocks::Blocks;
use crate::errors::failed;
use crate::mapped::Mapped;

/// How many bytes of a file are copied at a time. Larger writes are slower on some machines.
const COPY_BUFFER_BYTES: usize = 64 << 10;

/// An open file. Cloning is cheap, and all clones are the same open file. It is closed when the last one is
/// dropped.
///
/// Renaming or removing the path does not affect it.
#[derive(Clone)]
pub struct File {
    /// The path when the file was opened, for messages only.
    pub(crate) path: Arc<Path>,
    pub(crate) backend: Arc<dyn FileBackend>,
}

/// A file's inode and length. The log's writer compares them to detect that another program has replaced or truncated
/// a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The device number and the inode number. No other file has both while this file is open.
    pub inode: (u64, u64),
    /// Its length in bytes.
    pub len: u64,
}

impl File {
    /// The block size for the direct I/O of [`File::rewrite_at`] and [`File::write_blocks`]. It is the largest block
    /// size of the common file systems.
    pub const BLOCK_BYTES: usize = 4096;

    /// Reads bytes at `offset`, possibly fewer than the buffer holds. Returns 0 at or beyond the end of the file.
    pub fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        retry_on_signal(|| self.backend.read_at(buffer, offset)).map_err(|cause| self.failed("read", cause))
    }

    /// Fills the buffer from `offset` without blocking on the device. The error is `WouldBlock` unless all bytes are
    /// known to be in the page cache.
    ///
    /// This is for tasks that must not block. After `WouldBlock` they read in another thread.
    pub fn read_cached_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        match self.backend.read_cached(buffer, offset) {
            Ok(read) if read == buffer.len() => Ok(()),
            Ok(_) => Err(io::ErrorKind::WouldBlock.into()),
            Err(error) if error.kind() == io::ErrorKind::Interrupted => Err(io::ErrorKind::WouldBlock.into()),
            Err(error) => Err(error),
        }
    }

    /// Fills `blocks` from its file offset, with direct I/O (bypassing the page cache) if the file system supports
    /// that. The file may end before `blocks` is full.
    ///
    /// This is for checking whether the device still has what was written, and for reading large amounts
    /// without displacing other data from memory.
    pub fn read_blocks(&self, blocks: &mut Blocks) -> io::Result<()> {
        let read = |buffer: &mut [u8], offset| retry_on_signal(|| self.backend.read_direct(buffer, offset));
        blocks.fill(read).map_err(|cause| self.failed("read", cause))
    }

    /// Reads from `offset` until the buffer is full or the file ends. Returns the number of bytes read.
    pub fn read_up_to_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        let mut filled = 0;
        while let Some(rest) = buffer.get_mut(filled..).filter(|rest| !rest.is_empty()) {
            match self.read_at(rest, offset + filled as u64)? {
                0 => break,
                read => filled += read,
            }
        }
        Ok(filled)
    }

    /// Fills the buffer from `offset`. If the file ends earlier, the error is `UnexpectedEof`.
    pub fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        let wanted = buffer.len();
        if self.read_up_to_at(buffer, offset)? == wanted {
            return Ok(());
        }
        let message = format!("the file ends before {wanted} bytes from {offset}");
        Err(self.failed("read", io::Error::new(io::ErrorKind::UnexpectedEof, message)))
    }

    /// Returns the whole file, or its first `bytes_max` bytes if it is longer.
    pub fn read_all(&self, bytes_max: u64) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; usize::try_from(self.len()?.min(bytes_max)).unwrap_or(usize::MAX)];
        self.read_exact_at(&mut bytes, 0)?;
        Ok(bytes)
    }

    /// Copies up to `len_max` bytes from the start of this file into the empty file `to`, and syncs `to`. Returns the
    /// number of bytes copied.
    pub fn copy_to(&self, to: &File, len_max: u64) -> io::Result<u64> {
        let len = self.len()?.min(len_max);
        let mut piece = vec![0; COPY_BUFFER_BYTES];
        let mut offset = 0;
        while offset < len {
            let count = usize::try_from(len - offset).unwrap_or(usize::MAX).min(COPY_BUFFER_BYTES);
            let piece = piece.get_mut(..count).unwrap_or_default();
            self.read_exact_at(piece, offset)?;
            to.write_all_at(piece, offset)?;
            offset += count as u64;
        }
        to.sync()?;
        Ok(len)
    }

    /// Writes all bytes at `offset`. A gap before them reads as zeros. The bytes are durable after
    /// [`File::sync`].
    ///
    /// After an error, any part of the bytes may have been written.
    pub fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.backend.write_all_at(bytes, offset).map_err(|cause| self.failed("write", cause))
    }

    /// Writes `blocks` at its file offset. Whole blocks use direct I/O (bypassing the page cache) if the file system
    /// supports that. The bytes are durable after [`File::sync`].
    ///
    /// This is for large writes that will not be read soon. It saves one copy, evicts nothing from the page cache,
    /// and returns a device error immediately. [Preallocate](File::preallocate) the space first, because extending a
    /// file by direct I/O is slow. A concurrent reader sees the old or the new bytes.
    ///
    /// After an error, any part of the bytes may have been written.
    pub fn write_blocks(&self, blocks: &Blocks) -> io::Result<()> {
        self.backend.write_blocks(blocks).map_err(|cause| self.failed("write", cause))
    }

    /// Writes existing bytes again, with direct I/O if the file system supports that. Direct I/O needs whole blocks
    /// of [`File::BLOCK_BYTES`], so a partial last block goes through the page cache. The bytes are durable after
    /// [`File::sync`].
    ///
    /// This repairs bytes that a failed sync may have left only in the page cache. ext4 treats their blocks as
    /// written from then on: even after a buffered write and a successful sync, they read as zeros after a power cut.
    /// No other thread may use the handle during this call.
    pub fn rewrite_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.backend.rewrite_at(bytes, offset).map_err(|cause| self.failed("rewrite", cause))
    }

    /// Returns the length of the file in bytes.
    #[expect(clippy::len_without_is_empty, reason = "asking costs a system call; callers compare the length")]
    pub fn len(&self) -> io::Result<u64> {
        self.backend.len().map_err(|cause| self.failed("measure", cause))
    }

    /// Returns the time of the last change to the file or its attributes (`ctime`) in Unix nanoseconds, if it is known.
    pub fn changed_ns(&self) -> Option<i128> {
        let stat = rustix::fs::fstat(self.backend.fd()?).ok()?;
        Some(i128::from(stat.st_ctime) * 1_000_000_000 + i128::from(stat.st_ctime_nsec))
    }

    /// Returns the file's length and modification time (`mtime`), if they are known. Unlike [`File::changed_ns`],
    /// they stay the same when the file is renamed or removed.
    pub fn written(&self) -> Option<(u64, std::time::SystemTime)> {
        let stat = rustix::fs::fstat(self.backend.fd()?).ok()?;
        let seconds = std::time::Duration::from_secs(stat.st_mtime.unsigned_abs());
        let epoch = std::time::UNIX_EPOCH;
        let time = if stat.st_mtime < 0 { epoch.checked_sub(seconds) } else { epoch.checked_add(seconds) };
        Some((
            u64::try_from(stat.st_size).ok()?,
            time? + std::time::Duration::new(0, stat.st_mtime_nsec.try_into().ok()?),
        ))
    }

    /// Truncates the file, or extends it with a sparse range of zeros.
    pub fn set_len(&self, len: u64) -> io::Result<()> {
        self.backend.set_len(len).map_err(|cause| self.failed("set the length of", cause))
    }

    /// Reserves the space for `len` bytes, so that `StorageFull` is returned now and not by a later write. A
    /// shorter file is extended with zeros.
    ///
    /// Without `fallocate`, as on macOS, ext3 and NFS 3, the zeros are written, and holes before the end of the file
    /// stay unreserved. Nobody else may extend the file meanwhile. A caller that will write the whole file anyway
    /// avoids that cost by calling [`File::set_len`] first.
    pub fn preallocate(&self, len: u64) -> io::Result<()> {
        self.backend.preallocate(len).map_err(|cause| self.failed("preallocate", cause))
    }

    /// Disables copy-on-write for this file, so that it can be overwritten on a full disk.
    ///
    /// The file must be empty. On btrfs it has one block of zeros afterwards. Other file systems ignore this.
    pub fn overwrite_in_place(&self) {
        self.backend.overwrite_in_place();
    }

    /// Fsyncs the file, which makes its bytes and length durable, but not its directory entry: see
    /// [`Disk::sync_dir`](crate::Disk::sync_dir).
    ///
    /// After an error it is unknown what is durable, and a retry proves nothing, because the kernel marks the pages
    /// that it failed to write as clean. Treat the file as failed until it has been read again from the device
    /// ([`File::evict`]).
    pub fn sync(&self) -> io::Result<()> {
        self.backend.sync().map_err(|cause| self.failed("sync", cause))
    }

    /// Starts the writeback of the file's dirty pages, without waiting for it. A sync is still necessary, but takes
    /// less time.
    ///
    /// This speeds up syncing many files in a row. Treat an error like one from [`File::sync`].
    pub fn begin_sync(&self) -> io::Result<()> {
        self.backend.begin_sync().map_err(|cause| self.failed("start syncing", cause))
    }

    /// Drops the file from the page cache, so that the next read comes from the device. Unsynced bytes stay.
    ///
    /// Nothing happens in the simulation, which has no cache, or where the system lacks the call.
    pub fn evict(&self) -> io::Result<()> {
        self.try_evict().map(drop)
    }

    /// Like [`File::evict`], but returns false if the kernel or a sandbox rejects the call.
    pub fn try_evict(&self) -> io::Result<bool> {
        self.backend.evict().map_err(|cause| self.failed("evict", cause))
    }

    /// Like [`File::sync`], but fails with `NotFound` if the file has been unlinked, perhaps with its directory. Such
    /// a file disappears with its last handle.
    pub fn sync_named(&self) -> io::Result<()> {
        // This check takes no extra time, because the device is writing the bytes meanwhile.
        self.begin_sync()?;
        let link_count = self.link_count()?;
        self.sync()?;
        if link_count > 0 {
            return Ok(());
        }
        let what = "the file was removed, perhaps with its directory: data written to it will be lost when this \
            process exits";
        Err(self.failed("sync", io::Error::new(io::ErrorKind::NotFound, what)))
    }

    /// Returns true if the file has other hard links, as after `cp -l`. A write changes those copies too.
    pub fn has_other_names(&self) -> io::Result<bool> {
        Ok(self.link_count()? > 1)
    }

    /// Returns the file's inode and length, to be compared with [`Disk::identify`](crate::Disk::identify).
    pub fn identify(&self) -> io::Result<Identity> {
        self.backend.identify().map_err(|cause| self.failed("identify", cause))
    }

    /// Takes a liveness lock, which shows all processes that this one keeps the file up to date. It is released by
    /// [`File::leave`], by closing the file, or when the process dies. The file must be open for writing.
    ///
    /// It is an open file description (OFD) lock. Others can test it without taking it, so a test never blocks an
    /// owner.
    pub fn attend(&self) -> io::Result<()> {
        self.backend.attend().map_err(|cause| self.failed("attend", cause))
    }

    /// Releases the lock of [`File::attend`].
    pub fn leave(&self) {
        self.backend.leave();
    }

    /// Returns true if another handle, in any process, holds the lock of [`File::attend`]. Returns false if that
    /// cannot be determined.
    pub fn is_attended(&self) -> bool {
        self.backend.is_attended()
    }

    fn link_count(&self) -> io::Result<u64> {
        self.backend.link_count().map_err(|cause| self.failed("read the link count of", cause))
    }

    /// Memory-maps the first `len` bytes, so that they can be read without system calls. The file must not be
    /// truncated meanwhile: see [`Map`].
    ///
    /// If the file is shorter, the error is `UnexpectedEof`. The map falls back to ordinary reads:
    ///
    /// - in the simulation;
    /// - on overlayfs or an unknown file system, where a memory map may miss later writes;
    /// - on a mount that may disappear, where a mapped read would kill the process with SIGBUS, unless file
    ///   descriptors are scarce.
    pub fn map(&self, len: u64) -> io::Result<Map> {
        if self.len()? < len {
            let message = format!("the file is shorter than the {len} bytes to map");
            return Err(self.failed("map", io::Error::new(io::ErrorKind::UnexpectedEof, message)));
        }
        let mapped = self.backend.map(len).map_err(|cause| self.failed("map", cause))?;
        let bytes = mapped.map_or_else(|| Bytes::Read(self.clone()), Bytes::Mapped);
        Ok(Map { path: Arc::clone(&self.path), len, bytes })
    }

    fn failed(&self, what: &'static str, cause: io::Error) -> io::Error {
        failed(what, &self.path, cause)
    }
}

/// Retries a read after `EINTR`.
fn retry_on_signal(mut read: impl FnMut() -> io::Result<usize>) -> io::Result<usize> {
    loop {
        match read() {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            done => return done,
        }
    }
}

impl fmt::Debug for File {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "File({})", self.path.display())
    }
}

/// The first bytes of a file, mapped into memory by [`File::map`]. The map stays valid if the file is renamed
/// or removed, and keeps no file handle open.
///
/// The file must not be truncated below the mapped length while the map exists, because reading the missing bytes
/// kills the process with SIGBUS. So a map suits only files of fixed length.
#[derive(Debug)]
pub struct Map {
    path: Arc<Path>,
    len: u64,
    bytes: Bytes,
}

#[derive(Debug)]
enum Bytes {
    Mapped(Mapped),
    /// The fallback to ordinary reads. The simulation always uses it, so that injected faults reach every read.
    Read(File),
}

impl Map {
    /// Returns whether the map falls back to ordinary reads, and so keeps a file descriptor open.
    pub fn keeps_handle(&self) -> bool {
        matches!(self.bytes, Bytes::Read(_))
    }

    /// Returns how many bytes are mapped.
    #[expect(
        clippy::len_without_is_empty,
        reason = "an empty map is as good as any other; callers compare the length"
    )]
    pub fn len(&self) -> u64 {
        self.len
    }

    /// Fills the buffer with the current bytes at `offset`. Beyond the mapped length, the error is `UnexpectedEof`.
    #[inline]
    pub fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        match &self.bytes {
            Bytes::Mapped(mapped) => {
                mapped.copy_at(buffer, offset).ok_or_else(|| self.beyond(buffer.len(), offset))
            }
            Bytes::Read(file) => file.read_exact_at(buffer, offset),
        }
    }

    /// Removes the mapped pages from the process's resident set, until they are read again.
    pub fn release(&self) {
        if let Bytes::Mapped(mapped) = &self.bytes {
            mapped.release();
        }
    }

    #[cold]
    fn beyond(&self, wanted: usize, offset: u64) -> io::Error {
        let message =
            format!("{wanted} bytes from {offset} reach beyond the {} bytes that are mapped", self.len);
        failed("read", &self.path, io::Error::new(io::ErrorKind::UnexpectedEof, message))
    }
}
