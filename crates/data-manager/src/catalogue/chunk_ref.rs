//! `ReadyChunk` is a published chunk in the catalogue's memory. `ChunkRef` is a reader's pin on it: a clone of its
//! `Arc`, which keeps the files on disk.
//!
//! There may be a million chunks, so they share the common parts of their paths in a `Location`. Most chunks are in
//! the *native* directory layout. A *foreign* chunk was written by another program, such as SQD, in that program's
//! layout.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock, Weak};

use arrayvec::ArrayString;
use hashbrown::HashMap;
use host::Clock;

use crate::catalogue::wakeup::Wakeup;
use crate::data_chunk::{BlockRange, ChunkId, DataChunkRef, DatasetId, hex_id};
use crate::on_disk::layout;
use crate::on_disk::record::Record;
use crate::sync::atomic::{AtomicU32, Ordering};

/// The number of references to a visible chunk that are not pins: one in the map by id, and one in the block index.
const OWNERS: usize = 2;

/// A pinned chunk: its files stay available and unchanged until the last clone is dropped.
///
/// A pin is cheap to create, to clone and to drop, and never blocks. The path is built when it is first
/// needed.
pub struct ChunkRef {
    ready_chunk: Arc<ReadyChunk>,
    path: OnceLock<Box<Path>>,
}

impl ChunkRef {
    /// Pins a chunk. The caller has an `Arc` of it, so it cannot be removed in the meantime.
    pub(crate) fn pin(ready_chunk: &Arc<ReadyChunk>, clock: &Clock) -> ChunkRef {
        // A copy of an index node also holds a reference, so this check may miss the first pin for microseconds. The
        // timestamp of an earlier pin then stays, and the new pin only appears older than it is.
        if Arc::strong_count(ready_chunk) <= OWNERS {
            ready_chunk.pinned_at_s.store(now_s(clock), Ordering::Relaxed);
        }
        ChunkRef { ready_chunk: Arc::clone(ready_chunk), path: OnceLock::new() }
    }

    /// Returns the directory with the chunk's files.
    pub fn path(&self) -> &Path {
        self.path.get_or_init(|| self.ready_chunk.path().into_boxed_path())
    }

    /// Returns the chunk's id.
    pub fn id(&self) -> ChunkId {
        self.ready_chunk.id
    }

    /// Returns the dataset that the chunk belongs to.
    pub fn dataset_id(&self) -> DatasetId {
        *self.ready_chunk.dataset_id()
    }

    /// Returns the blocks in the chunk, half-open.
    pub fn block_range(&self) -> BlockRange {
        self.ready_chunk.block_range()
    }

    /// Returns the total size of the chunk's files, in bytes.
    pub fn bytes(&self) -> u64 {
        self.ready_chunk.bytes()
    }

    /// Returns the names of the chunk's files, sorted.
    pub fn file_names(&self) -> impl Iterator<Item = &str> {
        self.ready_chunk.location.shared.names.split('/')
    }

    pub(crate) fn ready_chunk(&self) -> &Arc<ReadyChunk> {
        &self.ready_chunk
    }
}

impl DataChunkRef for ChunkRef {
    fn path(&self) -> &Path {
        ChunkRef::path(self)
    }
}

impl Clone for ChunkRef {
    fn clone(&self) -> ChunkRef {
        ChunkRef { ready_chunk: Arc::clone(&self.ready_chunk), path: OnceLock::new() }
    }
}

impl fmt::Debug for ChunkRef {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ChunkRef")
            .field("id", &hex_id(&self.ready_chunk.id))
            .field("dataset_id", &hex_id(self.ready_chunk.dataset_id()))
            .field("block_range", &self.ready_chunk.block_range())
            .finish_non_exhaustive()
    }
}

/// A published chunk in memory. It takes 72 bytes, and 88 with the counters of its `Arc`.
///
/// Dropping the last reference wakes the task loop, which can then remove the chunk's files.
//
// Fields are stored in this order, so that the data that `find` reads is next to the counters of the `Arc`.
#[repr(C)]
#[derive(Debug)]
pub(crate) struct ReadyChunk {
    /// When the chunk was last pinned after having no pins, in seconds of the monotonic clock.
    pinned_at_s: AtomicU32,
    bytes: U48,
    /// The chunk's number in the order of publication.
    sequence: U48,
    /// The block after the chunk's last one.
    pub(crate) end: u64,
    /// The chunk's first block.
    pub(crate) first: u64,
    location: Arc<Location>,
    pub(crate) id: ChunkId,
}

impl ReadyChunk {
    /// Returns a chunk that was just published, or was found at startup.
    ///
    /// `location` comes from [`Locations::of`] for the same record. Bytes and sequence are stored in 48 bits each, and
    /// larger values are capped. That is enough for 256 TiB, and for 8,900 years with a thousand publications per
    /// second.
    pub(crate) fn new(record: &Record, location: Arc<Location>) -> Arc<ReadyChunk> {
        Arc::new(ReadyChunk {
            pinned_at_s: AtomicU32::new(0),
            bytes: U48::saturating(record.bytes),
            sequence: U48::saturating(record.sequence),
            end: record.block_range.end,
            first: record.block_range.start,
            location,
            id: record.id,
        })
    }

    pub(crate) fn dataset_id(&self) -> &DatasetId {
        &self.location.shared.dataset_id
    }

    pub(crate) fn block_range(&self) -> BlockRange {
        self.first..self.end
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.bytes.get()
    }

    pub(crate) fn sequence(&self) -> u64 {
        self.sequence.get()
    }

    /// Returns the position of the chunk's data directory.
    pub(crate) fn dir(&self) -> u16 {
        self.location.shared.dir
    }

    /// Returns the sort key for a list of all chunks: dataset, first block and sequence.
    pub(crate) fn order(&self) -> (DatasetId, u64, u64) {
        (*self.dataset_id(), self.first, self.sequence())
    }

    /// Returns the directory with the chunk's files.
    pub(crate) fn path(&self) -> PathBuf {
        self.location.shared.root.join(self.record().path())
    }

    /// Returns the chunk's record for the catalogue's files.
    pub(crate) fn record(&self) -> Record {
        let foreign_path = |foreign: &ForeignPath| match foreign {
            ForeignPath::Parent(folder) => {
                layout::foreign_path(folder, &self.block_range(), &self.location.hash).into()
            }
            ForeignPath::Full(path) => Arc::clone(path),
        };
        Record {
            id: self.id,
            dataset_id: *self.dataset_id(),
            block_range: self.block_range(),
            bytes: self.bytes(),
            names: Arc::clone(&self.location.shared.names),
            dir: self.dir(),
            sequence: self.sequence(),
            foreign_path: self.location.shared.foreign.as_ref().map(foreign_path),
        }
    }

    /// Returns the number of pins on a visible chunk. An index that is being copied counts as a pin too.
    pub(crate) fn pins_visible(ready_chunk: &Arc<ReadyChunk>) -> usize {
        Arc::strong_count(ready_chunk).saturating_sub(OWNERS)
    }

    /// Returns for how many seconds the chunk has been continuously pinned. The value is meaningless if there is no
    /// pin.
    pub(crate) fn pinned_for_s(&self, clock: &Clock) -> u32 {
        now_s(clock).saturating_sub(self.pinned_at_s.load(Ordering::Relaxed))
    }
}

impl Drop for ReadyChunk {
    fn drop(&mut self) {
        self.location.shared.wakeup.unpinned();
    }
}

/// In SQD's layout, a chunk's directory name ends in a hash, usually of 8 bytes. With a longer hash than this, the
/// chunk's full path is stored.
const HASH_BYTES_MAX: usize = 12;

/// The parts of a chunk's path that cannot be derived from its block range and id. Most chunks share one value.
#[derive(Debug)]
pub(crate) struct Location {
    shared: Arc<SharedLocation>,
    /// The suffix of the chunk's path in SQD's layout, which differs for each chunk. Empty in other layouts.
    hash: ArrayString<HASH_BYTES_MAX>,
}

/// Data that is shared by all chunks with the same dataset, data directory and file names.
#[derive(Debug)]
struct SharedLocation {
    dataset_id: DatasetId,
    dir: u16,
    root: Arc<Path>,
    /// File names, sorted and joined by `/`.
    names: Arc<str>,
    foreign: Option<ForeignPath>,
    wakeup: Arc<Wakeup>,
}

/// The path of a chunk in another program's layout, relative to the data directory.
#[derive(Debug)]
enum ForeignPath {
    /// The parent directory. The chunk's own name is derived from its block range and its hash.
    Parent(Box<str>),
    /// The full path of the chunk's directory.
    Full(Arc<str>),
}

/// Interns the locations of chunks, so that each is stored once. Protected by the catalogue's lock.
#[derive(Debug, Default)]
pub(crate) struct Locations {
    roots: Vec<Arc<Path>>,
    wakeup: Arc<Wakeup>,
    /// The locations of chunks in the native layout.
    interned: HashMap<(DatasetId, u16, Arc<str>), Weak<Location>>,
    /// The location of the last chunk, as a cache. The next chunk usually has the same one, or differs only in its
    /// hash.
    last: Option<Arc<Location>>,
    /// Unused locations are swept when `interned` has this many entries, but at least [`SWEEP_MIN`].
    sweep_at: usize,
}

/// No sweep runs while fewer locations than this are interned.
const SWEEP_MIN: usize = 1_024;

impl Locations {
    /// `roots` are the data directories. A record's `dir` is a position in this list.
    pub(crate) fn new(roots: Vec<Arc<Path>>, wakeup: Arc<Wakeup>) -> Locations {
        Locations { roots, wakeup, ..Locations::default() }
    }

    /// Creates the `ReadyChunk` for a record, without making it visible. Returns `None` if the record's data
    /// directory does not exist.
    pub(crate) fn ready_chunk(&mut self, record: &Record) -> Option<Arc<ReadyChunk>> {
        self.of(record).map(|location| ReadyChunk::new(record, location))
    }

    /// Returns the location of a chunk. Returns `None` if the record's data directory does not exist.
    pub(crate) fn of(&mut self, record: &Record) -> Option<Arc<Location>> {
        let folder_and_hash = record.foreign_path.as_deref().and_then(|path| {
            let (folder, hash) = layout::split_foreign_path(path, &record.block_range)?;
            Some((folder, ArrayString::from(hash).ok()?))
        });
        let hash = folder_and_hash.map_or_default(|(_, hash)| hash);

        let can_share_location = |last: &&Arc<Location>| {
            let SharedLocation { dataset_id, dir, names, foreign, .. } = &*last.shared;
            let has_same_parent = match foreign {
                None => record.foreign_path.is_none(),
                Some(ForeignPath::Parent(folder)) => {
                    folder_and_hash.is_some_and(|(record_folder, _)| *record_folder == **folder)
                }
                Some(ForeignPath::Full(path)) => record.foreign_path.as_ref() == Some(path),
            };
            has_same_parent && (dataset_id, *dir, names) == (&record.dataset_id, record.dir, &record.names)
        };

        let location = match self.last.as_ref().filter(can_share_location) {
            Some(last) if last.hash == hash => return Some(Arc::clone(last)),
            Some(last) => Arc::new(Location { shared: Arc::clone(&last.shared), hash }),
            None => {
                let foreign = record.foreign_path.as_ref().map(|path| match folder_and_hash {
                    Some((folder, _)) => ForeignPath::Parent(folder.into()),
                    None => ForeignPath::Full(Arc::clone(path)),
                });
                self.intern(record, foreign, hash)?
            }
        };
        self.last = Some(Arc::clone(&location));
        Some(location)
    }

    fn intern(
        &mut self,
        record: &Record,
        foreign: Option<ForeignPath>,
        hash: ArrayString<HASH_BYTES_MAX>,
    ) -> Option<Arc<Location>> {
        let key = (record.dataset_id, record.dir, Arc::clone(&record.names));
        let is_native = foreign.is_none();
        if let Some(location) = self.interned.get(&key).filter(|_| is_native).and_then(Weak::upgrade) {
            return Some(location);
        }

        let shared = SharedLocation {
            dataset_id: record.dataset_id,
            dir: record.dir,
            root: Arc::clone(self.roots.get(usize::from(record.dir))?),
            names: Arc::clone(&record.names),
            foreign,
            wakeup: Arc::clone(&self.wakeup),
        };
        let location = Arc::new(Location { shared: Arc::new(shared), hash });

        if is_native {
            if self.interned.len() >= self.sweep_at.max(SWEEP_MIN) {
                self.interned.retain(|_, location| location.strong_count() > 0);
                self.sweep_at = self.interned.len().saturating_mul(2);
            }
            self.interned.insert(key, Arc::downgrade(&location));
        }
        Some(location)
    }
}

/// Returns the time in seconds. It comes from the system's cheapest clock, because every first pin on a chunk
/// reads it.
fn now_s(clock: &Clock) -> u32 {
    u32::try_from(clock.monotonic_coarse_ms() / 1_000).unwrap_or(u32::MAX)
}

/// A 48-bit number that takes 6 bytes and needs no alignment.
#[derive(Debug, Clone, Copy)]
struct U48([u8; 6]);

impl U48 {
    fn saturating(value: u64) -> U48 {
        let bytes = value.min((1 << 48) - 1).to_le_bytes();
        U48(bytes.first_chunk().copied().unwrap_or_default())
    }

    fn get(self) -> u64 {
        let mut bytes = [0; 8];
        for (byte, stored_byte) in bytes.iter_mut().zip(self.0) {
            *byte = stored_byte;
        }
        u64::from_le_bytes(bytes)
    }
}

#[cfg(test)]
#[path = "../../tests/unit/chunk_ref.rs"]
pub(crate) mod tests;
