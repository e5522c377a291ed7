//! Where the bytes of a version are kept: in an entry of the cache, or in a file that somebody else manages.

use std::any::Any;
use std::ops::Range;
use std::sync::Arc;
use std::time::SystemTime;
use std::{fmt, io};

use bytes::Bytes;
use host::File;
use object_store::ObjectMeta;
use object_store::path::Path;

use crate::buffers::Buffers;
use crate::entry::{Entry, Map, ReadAt};
use crate::sizes::PIECE_BYTES;

/// Finds files that contain objects.
pub trait Copies: fmt::Debug + Send + Sync + 'static {
    /// Returns a file with exactly the bytes of this version. It may wait for a disk.
    fn find(&self, meta: &ObjectMeta) -> Option<LocalCopy>;

    /// Returns the metadata of an object that never changes, so that its store need not be asked. It may wait
    /// for a disk.
    fn meta(&self, _location: &Path) -> Option<ObjectMeta> {
        None
    }
}

/// A file, and a pin that keeps it unchanged while it is read.
#[derive(Debug)]
pub struct LocalCopy {
    file: File,
    map: Map,
    /// The length and the time of a file that may be overwritten in place.
    stamp: Option<(u64, SystemTime)>,
    _pin: Box<dyn Any + Send + Sync>,
}

impl LocalCopy {
    /// Creates a copy. The pin is dropped when nobody reads the file any more. An open file needs no pin
    /// against its removal.
    pub fn new(file: File, pin: impl Any + Send + Sync) -> LocalCopy {
        LocalCopy { file, map: Map::default(), stamp: None, _pin: Box::new(pin) }
    }

    /// Creates a copy from a file that may be overwritten in place. It has the right bytes while it has the
    /// length and the time of this version. Both are compared after each read, so it is never sent unread.
    pub fn changeable(file: File, meta: &ObjectMeta) -> LocalCopy {
        LocalCopy { stamp: Some((meta.size, meta.last_modified.into())), ..LocalCopy::new(file, ()) }
    }

    pub(crate) fn is_changed(&self) -> bool {
        self.stamp.is_some_and(|stamp| self.file.written() != Some(stamp))
    }
}

/// Where the bytes of a version are kept.
#[derive(Clone, Debug)]
pub(crate) enum VersionCopy {
    Entry(Arc<Entry>),
    File(Arc<LocalCopy>),
    /// Nowhere: there is no room, or the store does not distinguish versions.
    Nowhere,
}

impl VersionCopy {
    pub(crate) fn is_whole(&self) -> bool {
        match self {
            VersionCopy::Entry(entry) => entry.is_whole(),
            VersionCopy::File(_) => true,
            VersionCopy::Nowhere => false,
        }
    }

    pub(crate) fn is_gone(&self) -> bool {
        matches!(self, VersionCopy::Entry(entry) if entry.is_gone())
    }

    /// Returns the entry in which more bytes can be kept.
    pub(crate) fn entry(&self) -> Option<&Arc<Entry>> {
        match self {
            VersionCopy::Entry(entry) if !entry.is_gone() => Some(entry),
            _ => None,
        }
    }

    /// Returns the bytes from `at` on that are here, up to `end` and [`PIECE_BYTES`].
    pub(crate) fn read(
        &self,
        read: ReadAt,
        buffers: &Buffers,
        at: u64,
        end: u64,
    ) -> io::Result<Option<Bytes>> {
        match self {
            VersionCopy::Entry(entry) => entry.read(read, buffers, at, end),
            VersionCopy::File(copy) => {
                let len = usize::try_from((end - at).min(PIECE_BYTES)).unwrap_or_default();
                let piece = buffers.filled(len, |room| read(&copy.file, room, at));
                if copy.is_changed() { Ok(None) } else { piece.map(Some) }
            }
            VersionCopy::Nowhere => Ok(None),
        }
    }

    /// Returns the bytes with which a range begins without reading them, if a socket can take them from their
    /// file. `size` is that of the object.
    pub(crate) fn sendable(&self, size: u64, range: Range<u64>) -> Option<Bytes> {
        match self {
            VersionCopy::Entry(entry) => {
                Some(Bytes::from_owner(Sent(entry.sendable(range)?, Arc::clone(entry))))
            }
            VersionCopy::File(copy) if copy.stamp.is_none() => copy.map.part(&copy.file, size, range).ok()?,
            _ => None,
        }
    }
}

/// Bytes of an entry on their way to a socket. The entry counts as being read until they are sent, because its
/// file takes room until then.
struct Sent(Bytes, #[expect(dead_code, reason = "it is only held")] Arc<Entry>);

impl AsRef<[u8]> for Sent {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}
