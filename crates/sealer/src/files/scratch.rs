//! `Scratch`: temporary storage for files that only this process uses, such as the Parquet parts of unsealed records.
//! Files are kept in memory up to a limit, and spill to disk beyond it.
//!
//! A `Scratch` also carries the memory pool and the guard of the *jobs* that write Parquet files: see `work`.

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use budget::Budget;
use bytes::Bytes;
use host::Disk;

use crate::files::work::WorkGuard;

/// Temporary storage for the files of unsealed records, for table metadata, and for compacted files until they are
/// finished. Nothing in it outlives the process. Cloning is cheap, and all clones share one memory limit.
#[derive(Clone, Debug)]
pub struct Scratch {
    storage: Arc<Storage>,
    /// The memory pool of the jobs that write Parquet files.
    memory: budget::MemoryPool,
    /// Observes those jobs, and can reject them.
    guard: Option<Arc<dyn WorkGuard>>,
}

/// The state that all clones of a [`Scratch`] share.
#[derive(Debug)]
struct Storage {
    memory_bytes_max: u64,
    /// Without a disk, all files are in memory.
    disk: Option<Disk>,
    memory_bytes: AtomicU64,
    disk_bytes: AtomicU64,
    /// How many files were written to the disk. Each is named by its number.
    files_written: AtomicU64,
}

/// The content of one temporary file. Its memory or disk space is freed when the last clone is dropped.
#[derive(Clone, Debug)]
pub(crate) struct Blob(Arc<StoredFile>);

#[derive(Debug)]
struct StoredFile {
    storage: Arc<Storage>,
    len: u64,
    content: Content,
}

#[derive(Debug)]
enum Content {
    InMemory(Bytes),
    OnDisk(PathBuf),
}

impl Scratch {
    /// Returns storage without a disk. It accepts files beyond `bytes_max`, but tables then drop the files of their
    /// earlier snapshots early.
    pub fn in_memory(bytes_max: u64) -> Scratch {
        Scratch::new(bytes_max, None)
    }

    /// Returns storage that keeps up to `memory_bytes_max` in memory, and the rest in a directory. Removes the
    /// numbered files that an earlier process has left there, so the directory must serve no other purpose.
    ///
    /// # Errors
    /// Those of the disk.
    pub fn on_disk(disk: Disk, memory_bytes_max: u64) -> io::Result<Scratch> {
        // The pattern `#` matches a number.
        disk.remove_own(Path::new(""), host::OwnNames(&["#"]))?;
        Ok(Scratch::new(memory_bytes_max, Some(disk)))
    }

    fn new(memory_bytes_max: u64, disk: Option<Disk>) -> Scratch {
        let storage = Arc::new(Storage {
            memory_bytes_max,
            disk,
            memory_bytes: AtomicU64::new(0),
            disk_bytes: AtomicU64::new(0),
            files_written: AtomicU64::new(0),
        });
        Scratch { storage, memory: Budget::default().tables, guard: None }
    }

    /// Makes the jobs that write Parquet files reserve their memory in this pool, and wait for it if necessary.
    #[must_use]
    pub fn within(self, memory: &budget::MemoryPool) -> Scratch {
        Scratch { memory: memory.clone(), ..self }
    }

    /// Returns a handle to the same storage, whose jobs report to one table's `guard`.
    #[must_use]
    pub fn guarded_by(&self, guard: Arc<dyn WorkGuard>) -> Scratch {
        Scratch { guard: Some(guard), ..self.clone() }
    }

    /// Returns the memory pool that was given to [`Scratch::within`].
    pub fn memory(&self) -> &budget::MemoryPool {
        &self.memory
    }

    pub(crate) fn guard(&self) -> Option<&dyn WorkGuard> {
        self.guard.as_deref()
    }

    /// Returns how many bytes are in memory.
    pub fn memory_bytes(&self) -> u64 {
        self.storage.memory_bytes.load(Ordering::Relaxed)
    }

    /// Returns how many bytes are on the disk.
    pub fn disk_bytes(&self) -> u64 {
        self.storage.disk_bytes.load(Ordering::Relaxed)
    }

    /// Returns the free space on the disk, or 0 if it is unknown or there is no disk.
    pub(crate) fn free_bytes(&self) -> u64 {
        self.storage.disk.as_ref().and_then(|disk| disk.space().ok()).map_or(0, |space| space.free)
    }

    /// Returns whether the files exceed the memory limit, which only happens without a disk.
    pub(crate) fn is_overfull(&self) -> bool {
        self.storage.disk.is_none() && self.memory_bytes() > self.storage.memory_bytes_max
    }

    /// Stores a file in memory if the limit allows it or there is no disk, and otherwise on disk.
    pub(crate) fn keep(&self, bytes: &[u8]) -> io::Result<Blob> {
        let storage = Arc::clone(&self.storage);
        let len = bytes.len() as u64;
        let fits = storage.memory_bytes.fetch_add(len, Ordering::Relaxed) + len <= storage.memory_bytes_max;
        if fits || storage.disk.is_none() {
            // Copy, because the caller's buffer may be much larger than its content, which the limit would not count.
            let content = Content::InMemory(Bytes::copy_from_slice(bytes));
            return Ok(Blob(Arc::new(StoredFile { storage, len, content })));
        }
        storage.memory_bytes.fetch_sub(len, Ordering::Relaxed);
        self.keep_on_disk(bytes)
    }

    /// Stores a file on disk. Fails if there is no disk.
    pub(crate) fn keep_on_disk(&self, bytes: &[u8]) -> io::Result<Blob> {
        let storage = Arc::clone(&self.storage);
        let len = bytes.len() as u64;
        let disk = self.storage.disk.as_ref().ok_or(io::ErrorKind::Unsupported)?;
        storage.disk_bytes.fetch_add(len, Ordering::Relaxed);
        let name = PathBuf::from(storage.files_written.fetch_add(1, Ordering::Relaxed).to_string());
        // `StoredFile` is created before the write, so that its `Drop` removes a partly written file.
        let file = StoredFile { storage, len, content: Content::OnDisk(name.clone()) };
        disk.create_file(&name)?.write_all_at(bytes, 0)?;
        Ok(Blob(Arc::new(file)))
    }
}

/// Unlimited storage in memory.
impl Default for Scratch {
    fn default() -> Scratch {
        Scratch::in_memory(u64::MAX)
    }
}

impl Blob {
    pub(crate) fn len(&self) -> u64 {
        self.0.len
    }

    /// Returns whether a read waits for a disk.
    pub(crate) fn is_on_disk(&self) -> bool {
        matches!(self.0.content, Content::OnDisk(_))
    }

    /// Reads a range, which must lie within the file.
    pub(crate) fn read(&self, range: Range<u64>) -> io::Result<Bytes> {
        let index = |offset| usize::try_from(offset).map_err(io::Error::other);
        let start = index(range.start)?;
        let end = index(range.end)?;
        match (&self.0.content, &self.0.storage.disk) {
            (Content::InMemory(bytes), _) => Ok(bytes.slice(start..end)),
            (Content::OnDisk(name), Some(disk)) => {
                let mut bytes = vec![0; end - start];
                disk.open_file(name)?.read_exact_at(&mut bytes, range.start)?;
                Ok(bytes.into())
            }
            (Content::OnDisk(_), None) => Err(io::ErrorKind::NotFound.into()),
        }
    }
}

impl Drop for StoredFile {
    fn drop(&mut self) {
        if let (Content::OnDisk(name), Some(disk)) = (&self.content, &self.storage.disk) {
            // If this fails, the next start removes the file.
            let _may_stay = disk.remove_file(name);
            self.storage.disk_bytes.fetch_sub(self.len, Ordering::Relaxed);
        } else {
            self.storage.memory_bytes.fetch_sub(self.len, Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use host::sim::SimDisk;

    use super::*;

    #[test]
    fn files_beyond_the_budget_are_on_the_disk_until_they_are_dropped() {
        let disk = SimDisk::new(1).disk();
        let scratch = Scratch::on_disk(disk.clone(), 10).unwrap();
        let blobs = [&b"12345678"[..], b"abcdef", b"xy"].map(|bytes| scratch.keep(bytes).unwrap());
        assert_eq!((scratch.memory_bytes(), scratch.disk_bytes()), (10, 6));
        assert_eq!(blobs[1].read(2..5).unwrap(), "cde");
        drop(blobs);
        assert_eq!((scratch.memory_bytes(), scratch.disk_bytes()), (0, 0));
        assert!(disk.list(Path::new("")).unwrap().is_empty());
    }
}
