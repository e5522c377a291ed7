//! `Entry`: the cache file of one version of an object. `docs/formats/objects.md` describes its format.
//!
//! It is a sparse file with a header, a checksum table, and the object's bytes. These are cached in *blocks* of 32
//! KiB. Each block has a slot in the table, which says whether the block is present, and holds its checksum.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock, Weak};

use bytes::Bytes;
use host::{Disk, File, locked};
use serde::{Deserialize, Serialize};

use crate::buffers::BufferPool;
use crate::fetches::Fetches;
use crate::sizes::{BLOCK_BYTES, PIECE_BYTES};
use crate::verified::VerifiedBlocks;

/// The length of an entry's file name.
pub(crate) const NAME_LEN: usize = 32;

const MAGIC: &[u8; 8] = b"LHOBJ\0\0\x01";
pub(crate) const HEADER_BYTES: u64 = 4096;
/// The offset of the header field with the time of the last read and the number of uses.
const USAGE_OFFSET: u64 = HEADER_BYTES - 16;
/// The space for the header's JSON. It follows 16 bytes of magic number, length and checksum, and precedes 16 bytes
/// of usage.
const JSON_BYTES_MAX: usize = 4096 - 16 - 16;

/// Requests that are fewer seconds apart than this are taken for one query, and count as one use.
pub(crate) const QUERY_GAP_S: u64 = 10;

/// The bit of a checksum table slot that marks its block as present. The lower 32 bits are the block's CRC-32.
const PRESENT_BIT: u64 = 1 << 32;
const CHECKSUM_SLOT_BYTES: u64 = 8;

/// Identifies the content of an entry. Equal identities mean equal bytes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Identity {
    pub(crate) store: String,
    pub(crate) key: String,
    pub(crate) etag: String,
    pub(crate) size: u64,
}

impl Identity {
    /// Returns a hash of the store and the key, which all versions of an object share.
    pub(crate) fn object(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        (&self.store, &self.key).hash(&mut hasher);
        hasher.finish()
    }

    /// Returns the name of the file.
    pub(crate) fn name(&self) -> String {
        let mut hasher = blake3::Hasher::new();
        for part in [&self.store, &self.key, &self.etag] {
            hasher.update(&(part.len() as u64).to_le_bytes()).update(part.as_bytes());
        }
        hasher.update(&self.size.to_le_bytes());
        let name = hasher.finalize().to_hex();
        name.as_str().chars().take(NAME_LEN).collect()
    }
}

/// How recently and how often something was read. This decides the order of eviction.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Usage {
    /// The Unix time of the last use, in seconds.
    pub(crate) last_s: u64,
    /// The number of uses. Reads within [`QUERY_GAP_S`] of the start of a use belong to that use.
    pub(crate) times: u64,
}

/// Returns the usage after another read, or `None` if the read belongs to the previous use.
pub(crate) fn usage_after_read(previous_usage: Usage, now_s: u64) -> Option<Usage> {
    let is_new_query = previous_usage.times == 0 || now_s.abs_diff(previous_usage.last_s) >= QUERY_GAP_S;
    is_new_query.then(|| Usage { last_s: now_s, times: previous_usage.times.saturating_add(1) })
}

/// A positioned read: [`File::read_exact_at`], or [`File::read_cached_at`] where blocking is not allowed.
pub(crate) type ReadAt = fn(&File, &mut [u8], u64) -> io::Result<()>;

/// An open cache file.
#[derive(Debug)]
pub(crate) struct Entry {
    pub(crate) identity: Identity,
    /// The name of the file.
    pub(crate) name: String,
    file: File,
    /// Whether the entry was evicted, or its file has failed. Current readers continue, but no more blocks are written.
    is_retired: AtomicBool,
    /// How many bytes are present. It is 0 until [`Entry::count_cached_bytes`] has run.
    cached_bytes: AtomicU64,
    /// The running downloads of this version.
    pub(crate) fetches: Arc<Fetches>,
    /// The owners that keep the entry open between requests.
    holders: Mutex<Vec<Weak<dyn Holder>>>,
    /// Serializes writes. Without it, concurrent writers spin in the kernel on the file's lock.
    write_lock: Mutex<()>,
    /// The blocks that have passed their checksum, and can be sent from `map` without another check.
    pub(crate) verified: VerifiedBlocks,
    map: FileMap,
}

/// Keeps an entry open between requests.
pub(crate) trait Holder: Send + Sync {
    /// Drops the reference to the entry, so that its disk space can be freed.
    fn close(&self);
}

/// A lazily created memory map of a file, for zero-copy sends.
#[derive(Debug, Default)]
pub(crate) struct FileMap(OnceLock<Option<Bytes>>);

impl FileMap {
    /// Returns a non-empty range of a file of length `len`, or `None` if the file cannot be mapped. Fails with
    /// `WouldBlock` if the range's first or last byte is not in the page cache, because the send would then block on
    /// the disk.
    pub(crate) fn part(&self, file: &File, len: u64, range: Range<u64>) -> io::Result<Option<Bytes>> {
        let Some(map) = self.0.get_or_init(|| file.sendable(len).map(Bytes::from_owner)) else {
            return Ok(None);
        };
        [range.start, range.end - 1]
            .into_iter()
            .try_for_each(|offset| file.read_cached_at(&mut [0], offset))?;
        Ok(Some(map.slice(to_usize(range.start)..to_usize(range.end))))
    }
}

impl Entry {
    fn new(file: File, identity: Identity) -> Entry {
        Entry {
            name: identity.name(),
            identity,
            file,
            is_retired: AtomicBool::new(false),
            cached_bytes: AtomicU64::new(0),
            fetches: Arc::default(),
            holders: Mutex::default(),
            write_lock: Mutex::default(),
            verified: VerifiedBlocks::default(),
            map: FileMap::default(),
        }
    }

    /// Creates the file. Returns `InvalidInput` if the identity is too long for the header.
    pub(crate) fn create(disk: &Disk, identity: &Identity) -> io::Result<Entry> {
        let json = serde_json::to_vec(identity)?;
        if json.len() > JSON_BYTES_MAX {
            return Err(io::Error::new(io::ErrorKind::InvalidInput, "the object's key is too long"));
        }

        let file = disk.create_file(Path::new(&identity.name()))?;
        let entry = Entry::new(file, identity.clone());
        entry.file.set_len(entry.data_offset() + identity.size)?;

        let mut header = MAGIC.to_vec();
        header.extend(u32::try_from(json.len()).unwrap_or(u32::MAX).to_le_bytes());
        header.extend(crc32fast::hash(&json).to_le_bytes());
        header.extend(json);
        entry.file.write_all_at(&header, 0)?;
        Ok(entry)
    }

    /// Opens a file, and reads its header. Returns `InvalidData` if it is not an entry, or is incomplete.
    pub(crate) fn open(disk: &Disk, name: &str) -> io::Result<Entry> {
        let not_an_entry = || io::Error::new(io::ErrorKind::InvalidData, "not a cache entry");
        let file = disk.edit_file(Path::new(name))?;
        let mut header = vec![0; to_usize(HEADER_BYTES)];
        file.read_exact_at(&mut header, 0)?;
        let entry = Entry::new(file, serde_json::from_slice(header_json(&header).ok_or_else(not_an_entry)?)?);
        let len = entry.data_offset().saturating_add(entry.identity.size);
        if entry.name == name && entry.file.len()? == len { Ok(entry) } else { Err(not_an_entry()) }
    }

    /// Reads and verifies the contiguous cached bytes from `start` on, up to `end` and at most [`PIECE_BYTES`]. Returns
    /// `None` if the first block is missing or corrupt. A corrupt block is marked as missing.
    pub(crate) fn read(
        &self,
        read: ReadAt,
        buffers: &BufferPool,
        start: u64,
        end: u64,
    ) -> io::Result<Option<Bytes>> {
        let first_block = start / BLOCK_BYTES;
        let read_start = first_block * BLOCK_BYTES;
        let end = end.min(read_start + PIECE_BYTES);
        let checksums = self.checksums(read, first_block..end.div_ceil(BLOCK_BYTES))?;
        let present_blocks =
            checksums.iter().take_while(|checksum| **checksum & PRESENT_BIT != 0).count() as u64;
        let read_end = (read_start + present_blocks * BLOCK_BYTES).min(self.identity.size);
        if read_end <= start {
            return Ok(None);
        }

        let bytes = buffers.fill(to_usize(read_end - read_start), |buffer| {
            read(&self.file, buffer, self.data_offset() + read_start)
        })?;
        let mut valid_bytes = 0;
        for (index, (block, checksum)) in bytes.chunks(to_usize(BLOCK_BYTES)).zip(&checksums).enumerate() {
            if u64::from(crc32fast::hash(block)) | PRESENT_BIT != *checksum {
                self.verified.clear();
                self.write_checksums(first_block + index as u64, &[0])?;
                break;
            }
            valid_bytes += block.len();
        }
        self.verified
            .add(to_usize(first_block)..to_usize(first_block) + valid_bytes.div_ceil(to_usize(BLOCK_BYTES)));

        let slice_start = to_usize(start - read_start);
        let slice_end = valid_bytes.min(to_usize(end - read_start));
        Ok((slice_start < slice_end).then(|| bytes.slice(slice_start..slice_end)))
    }

    /// Returns the already verified prefix of a range, memory-mapped for a zero-copy send. Returns `None` if the caller
    /// has to read the bytes instead.
    pub(crate) fn mapped_bytes(&self, range: Range<u64>) -> Option<Bytes> {
        let blocks = to_usize(range.start / BLOCK_BYTES)..to_usize(range.end.div_ceil(BLOCK_BYTES));
        let end = range.end.min(self.verified.prefix_end(&self.file, blocks) as u64 * BLOCK_BYTES);
        let data_offset = self.data_offset();
        if end <= range.start {
            return None;
        }
        let file_range = data_offset + range.start..data_offset + end;
        let part = self.map.part(&self.file, data_offset + self.identity.size, file_range);
        // Bytes that come from the disk again may differ from those that were verified. Because of read-ahead, that
        // also applies to other blocks.
        part.inspect_err(|_| self.verified.clear()).ok()?
    }

    /// Returns the offset at which the missing blocks from `start` on end: at the next present block, or else at
    /// `end` rounded up to a block boundary. The block at `start` always counts as missing.
    pub(crate) fn gap_end(&self, start: u64, end: u64) -> io::Result<u64> {
        let first_block = start / BLOCK_BYTES;
        let checksums = self.checksums(File::read_exact_at, first_block..end.div_ceil(BLOCK_BYTES))?;
        let missing_blocks =
            checksums.iter().skip(1).take_while(|checksum| **checksum & PRESENT_BIT == 0).count() as u64 + 1;
        Ok(((first_block + missing_blocks) * BLOCK_BYTES).min(self.identity.size))
    }

    /// Writes whole blocks at the block boundary `start`. Returns how many of the bytes were not cached before.
    pub(crate) fn write(&self, start: u64, bytes: &[u8]) -> io::Result<u64> {
        debug_assert!(start.is_multiple_of(BLOCK_BYTES), "a block starts at {start}");
        let first_block = start / BLOCK_BYTES;
        let blocks: Vec<&[u8]> = bytes.chunks(to_usize(BLOCK_BYTES)).collect();
        let checksums: Vec<u64> =
            blocks.iter().map(|block| u64::from(crc32fast::hash(block)) | PRESENT_BIT).collect();

        let _write_guard = locked(&self.write_lock);
        let stored_checksums =
            self.checksums(File::read_exact_at, first_block..first_block + blocks.len() as u64)?;
        let new_blocks =
            blocks.iter().zip(&stored_checksums).filter(|(_, checksum)| **checksum & PRESENT_BIT == 0);
        let new_bytes = new_blocks.map(|(block, _)| block.len() as u64).sum();
        self.file.write_all_at(bytes, self.data_offset() + start)?;
        self.write_checksums(first_block, &checksums)?;
        self.cached_bytes.fetch_add(new_bytes, Ordering::Relaxed);
        Ok(new_bytes)
    }

    /// Counts the bytes that are present, and stores the count for [`Entry::is_complete`]. A short last block may
    /// count as a full one.
    pub(crate) fn count_cached_bytes(&self) -> io::Result<u64> {
        let blocks = self.identity.size.div_ceil(BLOCK_BYTES);
        let mut present_blocks = 0;
        for first_block in (0..blocks).step_by(8192) {
            let checksums =
                self.checksums(File::read_exact_at, first_block..blocks.min(first_block + 8192))?;
            present_blocks +=
                checksums.iter().filter(|checksum| **checksum & PRESENT_BIT != 0).count() as u64;
        }
        let cached_bytes = (present_blocks * BLOCK_BYTES).min(self.identity.size);
        self.cached_bytes.store(cached_bytes, Ordering::Relaxed);
        Ok(cached_bytes)
    }

    pub(crate) fn is_complete(&self) -> bool {
        !self.is_retired() && self.cached_bytes.load(Ordering::Relaxed) >= self.identity.size
    }

    pub(crate) fn add_holder(&self, holder: &Arc<impl Holder + 'static>) {
        let mut holders = locked(&self.holders);
        holders.retain(|holder| holder.strong_count() > 0);
        holders.push(Arc::downgrade(holder) as Weak<dyn Holder>);
    }

    /// Reads the usage that is stored in the header.
    pub(crate) fn last_use(&self) -> io::Result<Usage> {
        let mut bytes = [0; 16];
        self.file.read_exact_at(&mut bytes, USAGE_OFFSET)?;
        let [last_s, times] = [0, 8].map(|offset| u64_at(&bytes, offset));
        Ok(Usage { last_s, times })
    }

    /// Stores the usage in the header, so that the order of eviction survives a restart.
    pub(crate) fn record_use(&self, usage: Usage) -> io::Result<()> {
        let bytes = [usage.last_s.to_le_bytes(), usage.times.to_le_bytes()].concat();
        self.verified.write_header(&self.file, &bytes, USAGE_OFFSET)
    }

    pub(crate) fn is_retired(&self) -> bool {
        self.is_retired.load(Ordering::Relaxed)
    }

    /// Stops all further writes, and makes the holders close the entry.
    pub(crate) fn retire(&self) {
        self.is_retired.store(true, Ordering::Relaxed);
        let holders = std::mem::take(&mut *locked(&self.holders));
        holders.iter().filter_map(Weak::upgrade).for_each(|holder| holder.close());
    }

    /// Returns the file offset of the object's bytes, which follow the header and the checksum table.
    fn data_offset(&self) -> u64 {
        HEADER_BYTES + table_bytes(self.identity.size)
    }

    /// Reads the checksum table's slots for these blocks.
    fn checksums(&self, read: ReadAt, blocks: Range<u64>) -> io::Result<Vec<u64>> {
        let mut bytes = vec![0; to_usize((blocks.end - blocks.start) * CHECKSUM_SLOT_BYTES)];
        read(&self.file, &mut bytes, HEADER_BYTES + blocks.start * CHECKSUM_SLOT_BYTES)?;
        Ok((0..bytes.len()).step_by(8).map(|offset| u64_at(&bytes, offset)).collect())
    }

    fn write_checksums(&self, first_block: u64, checksums: &[u64]) -> io::Result<()> {
        let bytes: Vec<u8> = checksums.iter().flat_map(|checksum| checksum.to_le_bytes()).collect();
        self.file.write_all_at(&bytes, HEADER_BYTES + first_block * CHECKSUM_SLOT_BYTES)
    }
}

/// Returns the length of the checksum table for an object of this size.
pub(crate) fn table_bytes(size: u64) -> u64 {
    (size.div_ceil(BLOCK_BYTES) * CHECKSUM_SLOT_BYTES).next_multiple_of(HEADER_BYTES)
}

fn u64_at(bytes: &[u8], offset: usize) -> u64 {
    let bytes = bytes.get(offset..offset + 8).and_then(|bytes| bytes.try_into().ok());
    u64::from_le_bytes(bytes.unwrap_or_default())
}

/// Converts a length that is known to fit into memory.
fn to_usize(bytes: u64) -> usize {
    usize::try_from(bytes).unwrap_or(usize::MAX)
}

/// Returns the JSON in a header, if the magic number and the checksum match.
fn header_json(header: &[u8]) -> Option<&[u8]> {
    let (len, rest) = header.strip_prefix(MAGIC)?.split_first_chunk()?;
    let (checksum, rest) = rest.split_first_chunk()?;
    let json = rest.get(..u32::from_le_bytes(*len) as usize)?;
    (crc32fast::hash(json) == u32::from_le_bytes(*checksum)).then_some(json)
}

#[cfg(test)]
mod tests {
    use host::sim::SimDisk;

    use super::*;

    fn identity(size: u64) -> Identity {
        Identity { store: "s3://b".into(), key: "a/b.parquet".into(), etag: "\"1\"".into(), size }
    }

    fn content(size: u64) -> Vec<u8> {
        (0..size).map(|at| (at / 251 + at).to_le_bytes()[0]).collect()
    }

    #[test]
    fn what_was_written_is_read_and_the_rest_is_a_gap() {
        let disk = SimDisk::new(1).disk();
        let size = 5 * BLOCK_BYTES + 77;
        let bytes = content(size);
        let entry = Entry::create(&disk, &identity(size)).unwrap();
        let part = |range: Range<u64>| &bytes[to_usize(range.start)..to_usize(range.end)];
        assert_eq!(entry.write(BLOCK_BYTES, part(BLOCK_BYTES..3 * BLOCK_BYTES)).unwrap(), 2 * BLOCK_BYTES);
        assert_eq!(entry.write(5 * BLOCK_BYTES, part(5 * BLOCK_BYTES..size)).unwrap(), 77);
        assert_eq!(entry.write(5 * BLOCK_BYTES, part(5 * BLOCK_BYTES..size)).unwrap(), 0);

        let entry = Entry::open(&disk, &identity(size).name()).unwrap();
        assert_eq!(entry.identity, identity(size));
        assert_eq!(entry.read(File::read_exact_at, &BufferPool::default(), 0, size).unwrap(), None);
        assert_eq!(entry.gap_end(5, size).unwrap(), BLOCK_BYTES);
        let read =
            entry.read(File::read_exact_at, &BufferPool::default(), BLOCK_BYTES + 9, size).unwrap().unwrap();
        assert_eq!(read, part(BLOCK_BYTES + 9..3 * BLOCK_BYTES));
        assert_eq!(entry.gap_end(3 * BLOCK_BYTES, size).unwrap(), 5 * BLOCK_BYTES);
        assert_eq!(entry.gap_end(3 * BLOCK_BYTES, 3 * BLOCK_BYTES + 1).unwrap(), 4 * BLOCK_BYTES);
        assert_eq!(
            entry.read(File::read_exact_at, &BufferPool::default(), size - 3, size).unwrap().unwrap(),
            part(size - 3..size)
        );
    }

    #[test]
    fn a_block_that_is_not_what_was_written_is_not_here() {
        let disk = SimDisk::new(1).disk();
        let size = 2 * BLOCK_BYTES;
        let entry = Entry::create(&disk, &identity(size)).unwrap();
        entry.write(0, &content(size)).unwrap();
        entry.file.write_all_at(&[1], entry.data_offset() + BLOCK_BYTES + 5).unwrap();
        assert_eq!(
            entry.read(File::read_exact_at, &BufferPool::default(), 0, size).unwrap().unwrap().len() as u64,
            BLOCK_BYTES
        );
        assert_eq!(entry.read(File::read_exact_at, &BufferPool::default(), BLOCK_BYTES, size).unwrap(), None);
        assert_eq!(entry.count_cached_bytes().unwrap(), BLOCK_BYTES);
    }

    #[test]
    fn after_a_power_cut_each_block_is_right_or_not_here() {
        for seed in 0..200 {
            let sim = SimDisk::new(seed);
            let disk = sim.disk();
            let size = 6 * BLOCK_BYTES + 5;
            let bytes = content(size);
            let entry = Entry::create(&disk, &identity(size)).unwrap();
            disk.sync_dir(Path::new("")).unwrap();
            if seed % 2 == 0 {
                entry.file.sync().unwrap();
            }
            entry.write(0, &bytes).unwrap();
            sim.crash();
            let Ok(entry) = Entry::open(&sim.disk(), &identity(size).name()) else { continue };
            for at in (0..size).step_by(to_usize(BLOCK_BYTES)) {
                if let Some(read) = entry.read(File::read_exact_at, &BufferPool::default(), at, size).unwrap()
                {
                    assert_eq!(read, &bytes[to_usize(at)..][..read.len()], "seed {seed}, at {at}");
                }
            }
        }
    }
}
