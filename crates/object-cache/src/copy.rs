//! The local sources of a version's bytes: a cache entry, or a copy in a file that the cache does not manage.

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
    stamp: Option<(u64, SystemTime)>,
    _pin: Box<dyn Any + Send + Sync>,
}

impl LocalCopy {
    /// Creates a copy. The pin is dropped after the last reader. An open file needs no pin against its deletion.
    pub fn new(file: File, pin: impl Any + Send + Sync) -> LocalCopy {
        LocalCopy { file, map: FileMap::default(), stamp: None, _pin: Box::new(pin) }
    }

    /// Creates a copy from a file that may be overwritten in place. The file is trusted while it has the size and
    /// modification
    /// time of `meta`. Both are checked after each read, so it is never sent zero-copy.
    pub fn changeable(file: File, meta: &ObjectMeta) -> LocalCopy {
        LocalCopy { stamp: Some((meta.size, meta.last_modified.into())), ..LocalCopy::new(file, ()) }
    }

    pub(crate) fn is_changed(&self) -> bool {
        self.stamp.is_some_and(|stamp| self.file.written() != Some(stamp))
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
    pub(crate) fn is_complete(&self) -> bool {
        match self {
            VersionCopy::Entry(entry) => entry.is_complete(),
            VersionCopy::File(_) => true,
            VersionCopy::Uncached => false,
        }
    }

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

    /// Reads the local bytes from `at` on, up to `end` and at most [`PIECE_BYTES`]. Returns `None` on a miss.
    pub(crate) fn read(
        &self,
        read: ReadAt,
        buffers: &BufferPool,
        at: u64,
        end: u64,
    ) -> io::Result<Option<Bytes>> {
        match self {
            VersionCopy::Entry(entry) => entry.read(read, buffers, at, end),
            VersionCopy::File(copy) => {
                let len = usize::try_from((end - at).min(PIECE_BYTES)).unwrap_or_default();
                let piece = buffers.fill(len, |buffer| read(&copy.file, buffer, at));
                if copy.is_changed() { Ok(None) } else { piece.map(Some) }
            }
            VersionCopy::Uncached => Ok(None),
        }
    }

    /// Returns a prefix of the range memory-mapped, if a zero-copy send is possible. `size` is the size of the object.
    pub(crate) fn mapped_bytes(&self, size: u64, range: Range<u64>) -> Option<Bytes> {
        match self {
            VersionCopy::Entry(entry) => {
                Some(Bytes::from_owner(PinnedBytes(entry.mapped_bytes(range)?, Arc::clone(entry))))
            }
            VersionCopy::File(copy) if copy.stamp.is_none() => copy.map.part(&copy.file, size, range).ok()?,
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
