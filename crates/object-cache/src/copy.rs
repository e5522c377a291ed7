//! `VersionCopy`: where the bytes of one version of an object are on the local disk. That is either an *entry*, the
//! cache's own file, or a [`LocalCopy`], a file that the application already has (such as a data manager's chunk) and
//! offers through [`Copies`].

use std::any::Any;
use std::ops::Range;
use std::sync::Arc;
use std::time::SystemTime;
use std::{fmt, io};

use bytes::Bytes;
use host::File;
use object_store::ObjectMeta;
use object_store::path::Path;

use crate::buffers::BufferPool;
use crate::entry::{Entry, FileMap, ReadAt};
use crate::sizes::PIECE_BYTES;

/// Finds existing local files that contain objects, so that they need not be downloaded.
pub trait Copies: fmt::Debug + Send + Sync + 'static {
    /// Returns a file with exactly the bytes of this version. It may block on disk I/O.
    fn find(&self, meta: &ObjectMeta) -> Option<LocalCopy>;

    /// Returns the metadata of an immutable object, which saves a request to its store. It may block on disk I/O.
    fn meta(&self, _location: &Path) -> Option<ObjectMeta> {
        None
    }
}

/// A local file with the bytes of an object, and a pin (a guard) that keeps it unchanged while it is read.
#[derive(Debug)]
pub struct LocalCopy {
    file: File,
    map: FileMap,
    /// The expected length and modification time, if the file may be overwritten in place.
    expected_len_and_time: Option<(u64, SystemTime)>,
    _pin: Box<dyn Any + Send + Sync>,
}

impl LocalCopy {
    /// Creates a copy. The pin is dropped after the last reader. An open file needs no pin against its deletion.
    pub fn new(file: File, pin: impl Any + Send + Sync) -> LocalCopy {
        LocalCopy { file, map: FileMap::default(), expected_len_and_time: None, _pin: Box::new(pin) }
    }

    /// Creates a copy from a file that may be overwritten in place. The file is trusted while it has the size and
    /// modification time of `meta`. Both are checked after each read, so it is never sent zero-copy.
    pub fn changeable(file: File, meta: &ObjectMeta) -> LocalCopy {
        LocalCopy {
            expected_len_and_time: Some((meta.size, meta.last_modified.into())),
            ..LocalCopy::new(file, ())
        }
    }

    /// Returns true if a [`changeable`](LocalCopy::changeable) file no longer has the expected length and time.
    pub(crate) fn is_changed(&self) -> bool {
        self.expected_len_and_time.is_some_and(|expected| self.file.written() != Some(expected))
    }
}

/// The local source of a version's bytes.
#[derive(Clone, Debug)]
pub(crate) enum VersionCopy {
    Entry(Arc<Entry>),
    File(Arc<LocalCopy>),
    /// There is none: the cache has no space, or the version has no `ETag`.
    Uncached,
}

impl VersionCopy {
    /// Returns true if all bytes of the version are on the local disk.
    pub(crate) fn is_complete(&self) -> bool {
        match self {
            VersionCopy::Entry(entry) => entry.is_complete(),
            VersionCopy::File(_) => true,
            VersionCopy::Uncached => false,
        }
    }

    /// Returns true if this is an entry that was evicted, or whose file has failed.
    pub(crate) fn is_retired(&self) -> bool {
        matches!(self, VersionCopy::Entry(entry) if entry.is_retired())
    }

    /// Returns the cache entry, if it still accepts writes.
    pub(crate) fn entry(&self) -> Option<&Arc<Entry>> {
        match self {
            VersionCopy::Entry(entry) if !entry.is_retired() => Some(entry),
            _ => None,
        }
    }

    /// Reads the local bytes from `start` on, up to `end` and at most [`PIECE_BYTES`]. Returns `None` on a miss.
    pub(crate) fn read(
        &self,
        read: ReadAt,
        buffers: &BufferPool,
        start: u64,
        end: u64,
    ) -> io::Result<Option<Bytes>> {
        match self {
            VersionCopy::Entry(entry) => entry.read(read, buffers, start, end),
            VersionCopy::File(copy) => {
                let len = usize::try_from((end - start).min(PIECE_BYTES)).unwrap_or_default();
                let piece = buffers.fill(len, |buffer| read(&copy.file, buffer, start));
                // Checked after the read, so that bytes from a concurrent overwrite are never returned.
                if copy.is_changed() { Ok(None) } else { piece.map(Some) }
            }
            VersionCopy::Uncached => Ok(None),
        }
    }

    /// Returns a prefix of the range as memory-mapped bytes, if they can be sent to a socket without copying. `size`
    /// is the size of the object.
    pub(crate) fn mapped_bytes(&self, size: u64, range: Range<u64>) -> Option<Bytes> {
        match self {
            VersionCopy::Entry(entry) => {
                Some(Bytes::from_owner(PinnedBytes(entry.mapped_bytes(range)?, Arc::clone(entry))))
            }
            VersionCopy::File(copy) if copy.expected_len_and_time.is_none() => {
                copy.map.part(&copy.file, size, range).ok()?
            }
            _ => None,
        }
    }
}

/// Mapped bytes that keep their entry open until they are sent, because the file uses disk space until then.
struct PinnedBytes(Bytes, #[expect(dead_code, reason = "it is only held")] Arc<Entry>);

impl AsRef<[u8]> for PinnedBytes {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}
