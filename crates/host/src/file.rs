//! `File`: the handle to one open file. Each read and write names its offset, so that two users of one handle
//! cannot disturb each other.

use std::path::Path;
use std::sync::Arc;
use std::{fmt, io};

use crate::blocks::Blocks;
use crate::errors::failed;
use crate::mapped::Mapped;
use crate::media::Content;

/// How many bytes of a file are copied at a time. Larger writes are slower on some machines.
const COPIED_BYTES: usize = 64 << 10;

/// An open file. Cloning is cheap, and all clones are the same open file. It is closed when the last one is
/// dropped.
///
/// Renaming or removing the path does not affect it.
#[derive(Clone)]
pub struct File {
    /// The path when the file was opened, for messages only.
    pub(crate) path: Arc<Path>,
    pub(crate) content: Arc<dyn Content>,
}

/// Which file something is, and how long it is. The log's writer notices by it that another program has replaced
/// or cut a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The numbers of its file system and of the file. No other file has them while this one is open.
    pub inode: (u64, u64),
    /// Its length in bytes.
    pub len: u64,
}

impl File {
    /// The size of a block that [`File::rewrite_at`] and [`File::write_blocks`] write past the page cache.
    /// This is the largest block of the usual file systems.
    pub const BLOCK_BYTES: usize = 4096;

    /// Reads bytes at `offset`, perhaps fewer than the buffer has room for. Returns 0 at the end of the file
    /// or after it.
    pub fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        retry_on_signal(|| self.content.read_at(buffer, offset)).map_err(|cause| self.failed("read", cause))
    }

    /// Fills the buffer from `offset` without waiting for a device. The error is `WouldBlock` if memory does
    /// not have all of the bytes, or if this is not known.
    ///
    /// This is for tasks that must not block. After `WouldBlock` they read in another thread.
    pub fn read_cached_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        match self.content.read_cached(buffer, offset) {
            Ok(read) if read == buffer.len() => Ok(()),
            Ok(_) => Err(io::ErrorKind::WouldBlock.into()),
            Err(error) if error.kind() == io::ErrorKind::Interrupted => Err(io::ErrorKind::WouldBlock.into()),
            Err(error) => Err(error),
        }
    }

    /// Fills `blocks` with the bytes that the device has at its offset, past the page cache if the file
    /// system can do that. The file may end before `blocks` is full.
    ///
    /// This is for checking whether the device still has what was written, and for reading large amounts
    /// without displacing other data from memory.
    pub fn read_blocks(&self, blocks: &mut Blocks) -> io::Result<()> {
        let read = |room: &mut [u8], offset| retry_on_signal(|| self.content.read_past_cache(room, offset));
        blocks.fill(read).map_err(|cause| self.failed("read", cause))
    }

    /// Fills the buffer from `offset` as far as the file has bytes. Returns how many these are.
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

    /// Copies the first bytes, at most `len_max`, into an empty file, and syncs that. Returns how many they were.
    pub fn copy_to(&self, to: &File, len_max: u64) -> io::Result<u64> {
        let len = self.len()?.min(len_max);
        let mut piece = vec![0; COPIED_BYTES];
        let mut offset = 0;
        while offset < len {
            let count = usize::try_from(len - offset).unwrap_or(usize::MAX).min(COPIED_BYTES);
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
        self.content.write_all_at(bytes, offset).map_err(|cause| self.failed("write", cause))
    }

    /// Writes the gathered bytes to their place. Whole blocks are written past the page cache, if the file
    /// system can do that. The bytes are durable after [`File::sync`].
    ///
    /// This is for large amounts that will not be read soon. The bytes are copied once less and displace
    /// nothing else from memory, and an error of the device is returned here.
    /// [Preallocate](File::preallocate) the space first, because a file that grows by such writes is slow. A
    /// program that reads the same bytes at the same time sees the old or the new ones.
    ///
    /// After an error, any part of the bytes may have been written.
    pub fn write_blocks(&self, blocks: &Blocks) -> io::Result<()> {
        self.content.write_blocks(blocks).map_err(|cause| self.failed("write", cause))
    }

    /// Writes existing bytes again, past the page cache if the file system can do that. This needs whole
    /// blocks of [`File::BLOCK_BYTES`]; a rest at the end is written through the page cache. The bytes are
    /// durable after [`File::sync`].
    ///
    /// This is for bytes that a failed sync may have left in memory only. ext4 treats their blocks as written
    /// from then on. After a usual write to them and a successful sync, they still read as zeros after a
    /// power cut. No other thread may use the handle during this call.
    pub fn rewrite_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.content.rewrite_at(bytes, offset).map_err(|cause| self.failed("rewrite", cause))
    }

    /// Returns the length of the file in bytes.
    #[expect(clippy::len_without_is_empty, reason = "asking costs a system call; callers compare the length")]
    pub fn len(&self) -> io::Result<u64> {
        self.content.len().map_err(|cause| self.failed("measure", cause))
    }

    /// Returns when the file or its attributes were last changed, in nanoseconds since 1970, if that is known.
    pub fn changed_ns(&self) -> Option<i128> {
        let stat = rustix::fs::fstat(self.content.fd()?).ok()?;
        Some(i128::from(stat.st_ctime) * 1_000_000_000 + i128::from(stat.st_ctime_nsec))
    }

    /// Returns the length of the file and when its bytes were last written, if that is known. Unlike
    /// [`File::changed_ns`], this stays the same when the file is renamed or removed.
    pub fn written(&self) -> Option<(u64, std::time::SystemTime)> {
        let stat = rustix::fs::fstat(self.content.fd()?).ok()?;
        let seconds = std::time::Duration::from_secs(stat.st_mtime.unsigned_abs());
        let epoch = std::time::UNIX_EPOCH;
        let time = if stat.st_mtime < 0 { epoch.checked_sub(seconds) } else { epoch.checked_add(seconds) };
        Some((
            u64::try_from(stat.st_size).ok()?,
            time? + std::time::Duration::new(0, stat.st_mtime_nsec.try_into().ok()?),
        ))
    }

    /// Cuts the file, or extends it with zeros that take no disk space.
    pub fn set_len(&self, len: u64) -> io::Result<()> {
        self.content.set_len(len).map_err(|cause| self.failed("set the length of", cause))
    }

    /// Reserves the space for `len` bytes, so that `StorageFull` is returned now and not by a later write. A
    /// shorter file is extended with zeros.
    ///
    /// If the file system cannot reserve space, only the length changes.
    pub fn preallocate(&self, len: u64) -> io::Result<()> {
        self.content.preallocate(len).map_err(|cause| self.failed("preallocate", cause))
    }

    /// Asks the file system to overwrite bytes in place instead of copying them, so that this is also
    /// possible on a full disk.
    ///
    /// The file must be empty. On btrfs it has one block of zeros afterwards. Other file systems ignore this.
    pub fn overwrite_in_place(&self) {
        self.content.overwrite_in_place();
    }

    /// Makes the bytes and the length durable, but not the name: see
    /// [`Disk::sync_dir`](crate::Disk::sync_dir).
    ///
    /// After an error it is not known what is durable, and trying again proves nothing, because the system
    /// marks what it failed to write as written. Treat the file as failed until it was read again from the
    /// device ([`File::evict`]).
    pub fn sync(&self) -> io::Result<()> {
        self.content.sync().map_err(|cause| self.failed("sync", cause))
    }

    /// Makes the device begin to write what is not durable yet, without waiting for it. A sync is still
    /// necessary, but takes less time.
    ///
    /// This is for many files that are synced one after the other. An error means the same as one of
    /// [`File::sync`].
    pub fn begin_sync(&self) -> io::Result<()> {
        self.content.begin_sync().map_err(|cause| self.failed("start syncing", cause))
    }

    /// Drops the file from the page cache, so that the next read comes from the device. Unsynced bytes stay.
    ///
    /// Nothing happens in the simulation, which has no cache, or where the system lacks the call.
    pub fn evict(&self) -> io::Result<()> {
        self.try_evict().map(drop)
    }

    /// Like [`File::evict`], but returns false if the kernel or a sandbox rejects the call.
    pub fn try_evict(&self) -> io::Result<bool> {
        self.content.evict().map_err(|cause| self.failed("evict", cause))
    }

    /// Makes the bytes durable like [`File::sync`]. If the file has no name any more, the error is
    /// `NotFound`: it was removed, perhaps with its directory, and disappears with its last handle.
    pub fn sync_named(&self) -> io::Result<()> {
        // This check takes no extra time, because the device is writing the bytes meanwhile.
        self.begin_sync()?;
        let names = self.names()?;
        self.sync()?;
        if names > 0 {
            return Ok(());
        }
        let what = "the file was removed, perhaps with its directory: data written to it will be lost when this \
            process exits";
        Err(self.failed("sync", io::Error::new(io::ErrorKind::NotFound, what)))
    }

    /// Returns true if the file has another name too, like copies by hard links. Writing to it changes them.
    pub fn has_other_names(&self) -> io::Result<bool> {
        Ok(self.names()? > 1)
    }

    /// Returns which file this is, to be compared with [`Disk::identify`](crate::Disk::identify).
    pub fn identify(&self) -> io::Result<Identity> {
        self.content.identify().map_err(|cause| self.failed("identify", cause))
    }

    /// Shows to all processes that this one keeps the file up to date. That ends with [`File::leave`], with the
    /// handle, or with the process. The file must be open for writing.
    ///
    /// This is a lock that others can ask for without taking it, so that asking keeps no owner out.
    pub fn attend(&self) -> io::Result<()> {
        self.content.attend().map_err(|cause| self.failed("attend", cause))
    }

    /// Ends [`File::attend`].
    pub fn leave(&self) {
        self.content.leave();
    }

    /// Returns true if another handle attends the file, in any process. Returns false if the system cannot tell.
    pub fn is_attended(&self) -> bool {
        self.content.is_attended()
    }

    fn names(&self) -> io::Result<u64> {
        self.content.names().map_err(|cause| self.failed("read the link count of", cause))
    }

    /// Maps the first `len` bytes, so that they can be read without system calls. See [`Map`] for what must
    /// hold meanwhile.
    ///
    /// If the file is shorter, the error is `UnexpectedEof`. In the simulation the map reads the file
    /// instead. It also does so on a mount that may go away, because the system would end a process that
    /// reads mapped bytes then. If too many files are open, it maps the file even there. It never does on
    /// overlayfs or an unknown file system, where a map may miss later writes.
    pub fn map(&self, len: u64) -> io::Result<Map> {
        if self.len()? < len {
            let message = format!("the file is shorter than the {len} bytes to map");
            return Err(self.failed("map", io::Error::new(io::ErrorKind::UnexpectedEof, message)));
        }
        let mapped = self.content.map(len).map_err(|cause| self.failed("map", cause))?;
        let bytes = mapped.map_or_else(|| Bytes::Read(self.clone()), Bytes::Mapped);
        Ok(Map { path: Arc::clone(&self.path), len, bytes })
    }

    fn failed(&self, what: &'static str, cause: io::Error) -> io::Error {
        failed(what, &self.path, cause)
    }
}

/// Repeats a read that a signal has interrupted.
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
/// The file must not be cut below the mapped length while the map exists, because the system ends a process
/// that reads bytes which are no longer there. So a map suits files of fixed length only.
#[derive(Debug)]
pub struct Map {
    path: Arc<Path>,
    len: u64,
    bytes: Bytes,
}

#[derive(Debug)]
enum Bytes {
    Mapped(Mapped),
    /// Reads the file instead. The simulation does so, because its faults must reach every read.
    Read(File),
}

impl Map {
    /// Returns whether it reads the file instead of memory, and so keeps it open.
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

    /// Fills the buffer with the bytes that are at `offset` now. After the mapped length, the error is
    /// `UnexpectedEof`.
    #[inline]
    pub fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        match &self.bytes {
            Bytes::Mapped(mapped) => {
                mapped.copy_at(buffer, offset).ok_or_else(|| self.beyond(buffer.len(), offset))
            }
            Bytes::Read(file) => file.read_exact_at(buffer, offset),
        }
    }

    /// Stops counting the pages that were read as memory of this process, until they are read again.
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
