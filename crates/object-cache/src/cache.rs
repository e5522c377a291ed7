//! `Cache`: the directory in which [`CachedStore`](crate::CachedStore)s keep downloaded bytes, and the accounting
//! that keeps it within its disk space limits.
//!
//! The directory has one *entry* (a sparse file) for each cached version of an object. An entry is filled in *blocks*
//! of 32 KiB, and a block is *hot* if several queries have read it recently. An evicted entry is *retired*: its
//! current readers continue, but nothing more is written to it. The *journal* is the cache's own file of object
//! metadata, and is unrelated to the replication journal.

use std::collections::HashMap;
use std::io;
use std::io::ErrorKind::{InvalidData, InvalidInput, NotFound, UnexpectedEof};
use std::ops::Range;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::thread::JoinHandle;

use host::{Clock, DirLock, Disk, File, LockError, locked};

use crate::buffers::BufferPool;
use crate::entry::{Entry, Identity, NAME_LEN, Usage, usage_after_read};
use crate::eviction::{EntryInfo, Eviction, PAGE_BYTES, disk_usage_of, victims};
use crate::hot_blocks::HotBlocks;
use crate::journal::{Journal, JournalLine};
use crate::sizes::BLOCK_BYTES;

/// The default of `free_bytes_min`. On a small disk, a tenth of the disk applies instead. The extra byte distinguishes
/// the default from an explicit 1 GiB, which applies on every disk.
const FREE_BYTES_MIN: u64 = (1 << 30) + 1;
const SMALL_DISK_DIVISOR: u64 = 10;

/// The journal gets 1/32 of the cache, but no more than it needs for a full object table.
const JOURNAL_DIVISOR: u64 = 32;
const JOURNAL_BYTES_MAX: u64 = 64 << 20;

/// Entries leave this much additional disk space free, or 1/64 of a small disk, so that the journal can still grow when
/// they have filled the disk.
const MARGIN_BYTES: u64 = 1 << 20;
const MARGIN_DIVISOR: u64 = 64;

/// How many existing entries are scanned before `open` returns. A background thread scans the rest.
const SCANNED_AT_OPEN: usize = 1_000;

/// The disk space limits of a cache.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct CacheOptions {
    /// The maximum disk space of the cache's files. Even a tiny object takes 12 KiB. At the limit, new data evicts the
    /// least recently used.
    pub bytes_max: u64,
    /// How many bytes must stay free on the disk. Data that would need them is not cached.
    pub free_bytes_min: u64,
}

impl Default for CacheOptions {
    /// 10 GiB for objects. 1 GiB stays free on the disk, or a tenth of a smaller disk.
    fn default() -> CacheOptions {
        CacheOptions { bytes_max: 10 << 30, free_bytes_min: FREE_BYTES_MIN }
    }
}

/// The metrics of a cache. Transfers are counted since it was opened.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Counters {
    /// Bytes downloaded from stores.
    pub source_bytes: u64,
    /// Bytes read from local disks.
    pub local_bytes: u64,
    /// Bytes of objects that are in the cache now.
    pub held_bytes: u64,
    /// The disk space that the files of these objects use.
    pub disk_bytes: u64,
}

/// A directory of cached objects. Cloning is cheap.
#[derive(Clone, Debug)]
pub struct Cache {
    /// Declared first, so that the thread has ended before the directory lock is released.
    _scan: Arc<ScanThread>,
    pub(crate) shared: Arc<Shared>,
}

/// The thread that scans the entries left by earlier processes. Dropping it stops the scan.
#[derive(Debug)]
struct ScanThread {
    should_stop: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl Drop for ScanThread {
    fn drop(&mut self) {
        self.should_stop.store(true, Ordering::Relaxed);
        if let Some(thread) = self.thread.take() {
            // A thread that panicked has ended too.
            let _ended = thread.join();
        }
    }
}

/// The state that the clones of a `Cache` share with the scan thread.
#[derive(Debug)]
pub(crate) struct Shared {
    disk: Disk,
    pub(crate) clock: Clock,
    options: CacheOptions,
    entries: Mutex<Entries>,
    pub(crate) buffers: BufferPool,
    source_bytes: AtomicU64,
    /// The current limit. It starts as `options.bytes_max`.
    bytes_max: AtomicU64,
    local_bytes: AtomicU64,
    journal: Journal,
    /// Whether a failure to create an entry was logged. Only the first one is.
    has_warned: AtomicBool,
    _lock: DirLock,
}

/// The in-memory index of all entries.
#[derive(Debug, Default)]
struct Entries {
    by_name: HashMap<String, EntryInfo>,
    /// The total of the cached bytes.
    bytes: u64,
    /// The disk space that the entries use.
    disk_bytes: u64,
    /// The disk space that is reserved for running writes.
    reserved_bytes: u64,
    /// Entries that were removed while being read. Their files use disk space until they are closed.
    removed_but_open: Vec<RemovedEntry>,
    /// Whether the startup scan has finished. Until then the free space is unknown, so nothing new is cached.
    is_scanned: bool,
}

#[derive(Debug)]
struct RemovedEntry {
    entry: Weak<Entry>,
    disk_bytes: u64,
}

/// Builds the index record of an entry from its file.
fn read_entry_info(entry: &Entry) -> io::Result<EntryInfo> {
    let object = entry.identity.object();
    let size = entry.identity.size;
    let bytes = entry.count_cached_bytes()?;
    let usage = entry.last_use()?;
    let verified = entry.verified.clone();
    Ok(EntryInfo { object, size, bytes, usage, entry: Weak::new(), verified, blocks: HotBlocks::default() })
}

impl Cache {
    /// Opens or creates a cache. Only one process at a time can have it open. If there are many existing entries, a
    /// background thread scans them.
    ///
    /// # Errors
    /// `WouldBlock` when another process has it open; errors of the disk.
    pub fn open(dir: &Path, options: CacheOptions) -> io::Result<Cache> {
        Cache::open_on(Disk::open(dir)?, Clock::system(), options)
    }

    pub(crate) fn open_on(disk: Disk, clock: Clock, options: CacheOptions) -> io::Result<Cache> {
        let lock = disk.lock_tree(Path::new("LOCK")).map_err(|error| match error {
            LockError::Io(error) => error,
            locked_by_other @ LockError::Held { .. } => io::Error::new(
                io::ErrorKind::WouldBlock,
                format!("{}: {locked_by_other}", disk.root().display()),
            ),
        })?;

        let journal = Journal::open(&disk, journal_bytes_max(options.bytes_max), unix_s(&clock))?;
        let mut names = entry_names(&disk)?;
        let shared = Shared {
            journal,
            has_warned: AtomicBool::new(false),
            disk,
            clock,
            bytes_max: AtomicU64::new(options.bytes_max),
            options,
            entries: Mutex::default(),
            buffers: BufferPool::default(),
            source_bytes: AtomicU64::new(0),
            local_bytes: AtomicU64::new(0),
            _lock: lock,
        };
        let shared = Arc::new(shared);

        let should_stop = Arc::new(AtomicBool::new(false));
        let remaining_names = names.split_off(names.len().min(SCANNED_AT_OPEN));
        shared.scan(names, &should_stop, remaining_names.is_empty());

        let thread = if remaining_names.is_empty() {
            None
        } else {
            let shared = Arc::clone(&shared);
            let should_stop = Arc::clone(&should_stop);
            let builder = std::thread::Builder::new().name("object-cache".to_owned());
            Some(builder.spawn(move || shared.scan(remaining_names, &should_stop, true))?)
        };
        Ok(Cache { _scan: Arc::new(ScanThread { should_stop, thread }), shared })
    }

    /// Changes the size limit. Any excess is evicted at once, which blocks the thread.
    pub fn set_bytes_max(&self, bytes_max: u64) {
        self.shared.bytes_max.store(bytes_max, Ordering::Relaxed);
        // No entry has the empty name, so none is exempt from eviction.
        self.shared.make_space(&mut self.shared.entries(), "", 0);
    }

    /// Returns true if this many bytes can be written to the cache's disk without going below `free_bytes_min`.
    pub fn has_free(&self, bytes: u64) -> bool {
        self.shared.disk_shortfall(bytes, 0) == 0
    }

    /// Removes all versions of the objects whose keys match `is_unwanted`. `store` is the name of a
    /// [`CachedStore`](crate::CachedStore). Current readers of an object can finish.
    ///
    /// This opens each file of the cache, and blocks the thread.
    ///
    /// # Errors
    /// Those of the disk.
    pub fn remove_where(&self, store: &str, mut is_unwanted: impl FnMut(&str) -> bool) -> io::Result<()> {
        let Shared { disk, .. } = &*self.shared;
        for name in entry_names(disk)? {
            let identity = match Entry::open(disk, &name) {
                Ok(entry) => entry.identity,
                // The file is being created or removed, and has no object data.
                Err(error) if matches!(error.kind(), NotFound | InvalidData | UnexpectedEof) => continue,
                Err(error) => return Err(error),
            };
            if identity.store == store && is_unwanted(&identity.key) {
                host::if_exists(self.shared.remove(&mut self.shared.entries(), &name))?;
            }
        }
        Ok(())
    }

    /// Returns the cache's metrics.
    pub fn counters(&self) -> Counters {
        let entries = self.shared.entries();
        Counters {
            source_bytes: self.shared.source_bytes.load(Ordering::Relaxed),
            local_bytes: self.shared.local_bytes.load(Ordering::Relaxed),
            held_bytes: entries.bytes,
            disk_bytes: entries.disk_bytes,
        }
    }

    pub(crate) fn unix_s(&self) -> u64 {
        unix_s(&self.shared.clock)
    }

    /// Returns the journal's lines about a store, oldest first.
    pub(crate) fn journal_lines(&self, store: &str) -> Vec<JournalLine> {
        self.shared.journal.read(store)
    }

    /// Appends a line to the journal, and compacts a full journal in the background.
    pub(crate) fn append_to_journal(&self, line: &JournalLine) {
        let bytes_max = journal_bytes_max(self.shared.bytes_max.load(Ordering::Relaxed));
        if self.shared.journal.append(line, bytes_max, || self.has_free(PAGE_BYTES)) {
            let cache = self.clone();
            tokio::task::spawn_blocking(move || cache.shared.journal.compact(bytes_max, cache.unix_s()));
        }
    }

    pub(crate) fn count_source_bytes(&self, bytes: usize) {
        self.shared.source_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    pub(crate) fn count_local_bytes(&self, bytes: usize) {
        self.shared.local_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    /// Opens or creates the entry of a version. Returns `None` on failure, and the version is then read without
    /// caching.
    pub(crate) fn entry(&self, identity: &Identity) -> Option<Arc<Entry>> {
        let name = identity.name();
        let mut entries = self.shared.entries();
        let open_entry = entries.by_name.get(&name).and_then(|info| info.entry.upgrade());
        if let Some(entry) = open_entry.filter(|entry| !entry.is_retired()) {
            return Some(entry);
        }

        let mut opened_entry = self.shared.open_or_create(&mut entries, identity, &name)?;
        opened_entry.verified = entries.by_name.get(&name).map_or_default(|info| info.verified.clone());
        let info = read_entry_info(&opened_entry).ok()?;
        let entry = Arc::new(opened_entry);
        let blocks = entries.remove(&name).map_or_default(|old_info| old_info.blocks);
        entries.insert(name, EntryInfo { entry: Arc::downgrade(&entry), blocks, ..info });
        Some(entry)
    }

    /// Records a read of a range, for the order of eviction. Merely opening an entry does not count as a use.
    pub(crate) fn record_use(&self, entry: &Entry, range: &Range<u64>) {
        let now_s = self.unix_s();
        let mut entries = self.shared.entries();
        let Some(info) = entries.by_name.get_mut(&entry.name) else { return };
        info.blocks.record_read(range, now_s);
        if let Some(usage) = usage_after_read(info.usage, now_s) {
            info.usage = usage;
            // A failure only affects the order of eviction.
            let _harmless = entry.record_use(usage);
        }
    }

    /// Records that an entry's object was just written. The entry becomes recent, but its number of uses stays.
    pub(crate) fn record_written(&self, entry: &Entry) {
        if let Some(info) = self.shared.entries().by_name.get_mut(&entry.name) {
            info.usage = Usage { last_s: self.unix_s(), ..info.usage };
            let _harmless = entry.record_use(info.usage);
        }
    }

    /// Writes whole blocks to an entry, and evicts others to make space. Returns true if the blocks were cached. One
    /// object can take at most half of the cache.
    pub(crate) fn write_blocks(&self, entry: &Entry, offset: u64, bytes: &[u8]) -> bool {
        let disk_bytes =
            disk_usage_of(entry.identity.size, bytes.len() as u64) - disk_usage_of(entry.identity.size, 0);
        let mut entries = self.shared.entries();
        let object_bytes_max = self.shared.bytes_max.load(Ordering::Relaxed) / 2;
        let is_too_large = entries
            .by_name
            .get(&entry.name)
            .is_none_or(|info| info.bytes + bytes.len() as u64 > object_bytes_max);
        if entry.is_retired()
            || is_too_large
            || !self.shared.make_space(&mut entries, &entry.name, disk_bytes)
        {
            return false;
        }
        entries.reserved_bytes += disk_bytes;
        drop(entries);

        let written = entry.write(offset, bytes);
        let mut entries = self.shared.entries();
        entries.reserved_bytes -= disk_bytes;
        let Ok(added_bytes) = written else {
            // The disk is full or failing. This reader continues without the entry, and the next reader retries.
            entry.retire();
            return false;
        };
        if let Some(info) = entries.remove(&entry.name) {
            entries.insert(entry.name.clone(), EntryInfo { bytes: info.bytes + added_bytes, ..info });
        }
        true
    }
}

impl Shared {
    fn entries(&self) -> MutexGuard<'_, Entries> {
        locked(&self.entries)
    }

    fn open_or_create(&self, entries: &mut Entries, identity: &Identity, name: &str) -> Option<Entry> {
        match Entry::open(&self.disk, name) {
            Ok(entry) if entry.identity == *identity => return Some(entry),
            Err(error) if error.kind() == NotFound => drop(entries.remove(name)),
            // The entry is corrupt, or a crash left it incomplete.
            _ => self.remove(entries, name).ok()?,
        }

        if !self.make_space(entries, name, disk_usage_of(identity.size, 0)) {
            return None;
        }
        let clean_up_and_warn = |error: &io::Error| {
            let _may_not_exist = self.disk.remove_file(Path::new(name));
            if error.kind() != InvalidInput && !self.has_warned.swap(true, Ordering::Relaxed) {
                tracing::warn!(%error, "the bucket cache cannot store objects, so every read goes to the bucket");
            }
        };
        Entry::create(&self.disk, identity).inspect_err(clean_up_and_warn).ok()
    }

    /// Evicts other entries until `bytes` more fit for the entry `name`. Returns true if they fit.
    fn make_space(&self, entries: &mut Entries, name: &str, bytes: u64) -> bool {
        if !entries.is_scanned {
            return false;
        }

        let bytes_max = self.bytes_max.load(Ordering::Relaxed);
        let shortfall = |entries: &mut Entries| {
            let used_bytes = entries.disk_bytes + entries.removed_but_open_bytes();
            let incoming_bytes = entries.reserved_bytes + bytes;
            let bytes_over_limit =
                (used_bytes + incoming_bytes + journal_bytes_max(bytes_max)).saturating_sub(bytes_max);
            bytes_over_limit.max(self.disk_shortfall(incoming_bytes, MARGIN_BYTES))
        };
        let missing_bytes = shortfall(entries);
        if missing_bytes == 0 {
            return true;
        }

        // Free an extra 5%, because selecting the victims has to examine all entries.
        let other_entries = entries.by_name.iter().filter(|(other_name, _)| *other_name != name);
        for (name, eviction) in victims(
            other_entries,
            missing_bytes + entries.disk_bytes / 20,
            entries.disk_bytes,
            unix_s(&self.clock),
        ) {
            if eviction == Eviction::Whole || self.evict_cold_blocks(entries, &name).is_err() {
                // If the file cannot be removed, the next start finds it again.
                let _stays = self.remove(entries, &name);
            }
        }
        shortfall(entries) == 0
    }

    /// Replaces an entry's file with one that has only its hot blocks. Punching holes instead could change bytes that
    /// a socket is still sending from the memory-mapped file.
    fn evict_cold_blocks(&self, entries: &mut Entries, name: &str) -> io::Result<()> {
        let old_entry = Entry::open(&self.disk, name)?;
        let old_info = entries.by_name.get_mut(name).ok_or(NotFound)?;
        let usage = old_info.usage;
        let blocks = std::mem::take(&mut old_info.blocks);
        self.remove(entries, name)?;

        let new_entry = Entry::create(&self.disk, &old_entry.identity)?;
        let mut hot_blocks: Vec<u64> = blocks.hot(unix_s(&self.clock)).collect();
        hot_blocks.sort_unstable();
        for start in hot_blocks.into_iter().map(|block| block * BLOCK_BYTES) {
            let end = old_entry.identity.size.min(start + BLOCK_BYTES);
            if let Some(bytes) = old_entry.read(File::read_exact_at, &self.buffers, start, end)? {
                new_entry.write(start, &bytes)?;
            }
        }

        new_entry.record_use(usage)?;
        entries.insert(name.to_owned(), EntryInfo { blocks, ..read_entry_info(&new_entry)? });
        Ok(())
    }

    /// Adds existing files to the index, and deletes invalid ones. After the last batch, evicts down to the limit.
    fn scan(&self, names: Vec<String>, should_stop: &AtomicBool, is_last_batch: bool) {
        for name in names {
            if should_stop.load(Ordering::Relaxed) {
                return;
            }
            // The lock keeps others from creating or removing the entry meanwhile.
            let mut entries = self.entries();
            if entries.by_name.contains_key(&name) {
                continue;
            }
            match Entry::open(&self.disk, &name).and_then(|entry| read_entry_info(&entry)) {
                Ok(info) => entries.insert(name, info),
                Err(error) if matches!(error.kind(), InvalidData | UnexpectedEof) => {
                    let _stays = self.disk.remove_file(Path::new(&name));
                }
                Err(_) => {}
            }
        }

        let mut entries = self.entries();
        entries.is_scanned = is_last_batch;
        self.make_space(&mut entries, "", 0);
    }

    /// Deletes an entry's file and its index record. If it is open, its disk space stays accounted for until it closes.
    fn remove(&self, entries: &mut Entries, name: &str) -> io::Result<()> {
        if let Some(info) = entries.remove(name)
            && let Some(entry) = info.entry.upgrade()
        {
            entry.retire();
            let removed = RemovedEntry { entry: Arc::downgrade(&entry), disk_bytes: info.disk_usage() };
            entries.removed_but_open.push(removed);
        }
        self.disk.remove_file(Path::new(name))
    }

    /// Returns how many bytes must be freed on the disk so that `bytes` and `margin` fit without going below
    /// `free_bytes_min`. Returns 0 if the free space cannot be determined.
    fn disk_shortfall(&self, bytes: u64, margin: u64) -> u64 {
        let Ok(space) = self.disk.space() else { return 0 };
        let free_bytes_min = self.options.free_bytes_min;
        // The default is too large for a small disk, where nothing would ever be cached.
        let free_bytes_min = if free_bytes_min == FREE_BYTES_MIN {
            free_bytes_min.min(space.total / SMALL_DISK_DIVISOR)
        } else {
            free_bytes_min
        };
        free_bytes_min
            .saturating_add(bytes + margin.min(space.total / MARGIN_DIVISOR))
            .saturating_sub(space.free)
    }
}

impl Entries {
    /// Returns the disk space of the files that were removed, but are still open.
    fn removed_but_open_bytes(&mut self) -> u64 {
        self.removed_but_open.retain(|removed| removed.entry.strong_count() > 0);
        self.removed_but_open.iter().map(|removed| removed.disk_bytes).sum()
    }

    fn insert(&mut self, name: String, info: EntryInfo) {
        self.remove(&name);
        self.bytes += info.bytes;
        self.disk_bytes += info.disk_usage();
        self.by_name.insert(name, info);
    }

    fn remove(&mut self, name: &str) -> Option<EntryInfo> {
        let info = self.by_name.remove(name)?;
        self.bytes -= info.bytes;
        self.disk_bytes -= info.disk_usage();
        Some(info)
    }
}

fn unix_s(clock: &Clock) -> u64 {
    host::unix_time(clock.wall()).as_secs()
}

fn journal_bytes_max(bytes_max: u64) -> u64 {
    (bytes_max / JOURNAL_DIVISOR).min(JOURNAL_BYTES_MAX)
}

/// Returns the names of all entries. The lock, the journal and foreign files have other names.
fn entry_names(disk: &Disk) -> io::Result<Vec<String>> {
    let names = disk.list(Path::new(""))?.into_iter().filter_map(|file| file.name.into_string().ok());
    Ok(names
        .filter(|name| name.len() == NAME_LEN && name.bytes().all(|byte| byte.is_ascii_hexdigit()))
        .collect())
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, SystemTime};

    use host::sim::{ManualClock, SimDisk};

    use super::*;

    fn identity(key: &str, blocks: u64) -> Identity {
        Identity { store: "s".into(), key: key.into(), etag: "1".into(), size: blocks * BLOCK_BYTES }
    }

    /// Reads three blocks of an object that has no others. Then a minute passes.
    fn read(cache: &Cache, clock: &ManualClock, key: &str) -> Arc<Entry> {
        let identity = identity(key, 3);
        let entry = cache.entry(&identity).unwrap();
        cache.record_use(&entry, &(0..identity.size));
        cache.write_blocks(&entry, 0, &vec![7; usize::try_from(3 * BLOCK_BYTES).unwrap()]);
        clock.advance(Duration::from_mins(1));
        entry
    }

    #[test]
    fn what_is_read_all_the_time_stays_though_it_was_opened_once() {
        let clock = ManualClock::new(SystemTime::UNIX_EPOCH + Duration::from_secs(1_000));
        let options = CacheOptions { bytes_max: 12 * BLOCK_BYTES, free_bytes_min: 0 };
        let cache = Cache::open_on(SimDisk::new(3).disk(), clock.clock(), options).unwrap();
        let read = |key: &str| read(&cache, &clock, key);
        let open = read("open");
        for number in 0..9 {
            cache.record_use(&open, &(0..1));
            read(&format!("scan {number}"));
        }
        assert!(!open.is_retired());
    }

    #[test]
    fn what_was_read_once_makes_room_and_who_reads_it_reads_on() {
        let clock = ManualClock::new(SystemTime::UNIX_EPOCH + Duration::from_secs(1_000));
        let options = CacheOptions { bytes_max: 8 * BLOCK_BYTES + 1000, free_bytes_min: 0 };
        let sim = SimDisk::new(3);
        let cache = Cache::open_on(sim.disk(), clock.clock(), options.clone()).unwrap();
        let read = |key: &str| read(&cache, &clock, key);
        read("dear");
        read("dear");
        let old = read("scan 1");
        assert_eq!(cache.counters().held_bytes, 6 * BLOCK_BYTES);
        read("scan 2");
        assert!(
            old.is_retired()
                && old.read(File::read_exact_at, &BufferPool::default(), 0, 9).unwrap().unwrap()
                    == vec![7; 9]
        );
        assert_eq!(cache.counters().held_bytes, 3 * BLOCK_BYTES, "the first scan still takes its room");
        drop(old);
        read("scan 2");
        assert_eq!(cache.counters().held_bytes, 6 * BLOCK_BYTES);
        assert_eq!(read("dear").count_cached_bytes().unwrap(), 3 * BLOCK_BYTES);

        let huge = identity("huge", 50);
        let entry = cache.entry(&huge).unwrap();
        let block = vec![7; usize::try_from(BLOCK_BYTES).unwrap()];
        let kept = (0..50).filter(|at| cache.write_blocks(&entry, at * BLOCK_BYTES, &block)).count();
        assert_eq!(kept, 4, "half of the room is for others");
        drop(entry);

        drop(cache);
        let again = Cache::open_on(sim.disk(), clock.clock(), options).unwrap();
        assert_eq!(again.entry(&identity("dear", 3)).unwrap().count_cached_bytes().unwrap(), 3 * BLOCK_BYTES);
    }

    #[test]
    fn a_scan_evicts_its_own_blocks_of_an_object_and_not_those_that_were_read_again() {
        let clock = ManualClock::new(SystemTime::UNIX_EPOCH + Duration::from_secs(1_000));
        let options = CacheOptions { bytes_max: 40 * BLOCK_BYTES, free_bytes_min: 0 };
        let cache = Cache::open_on(SimDisk::new(3).disk(), clock.clock(), options).unwrap();
        let content = |block: u64| vec![block.to_le_bytes()[0]; usize::try_from(BLOCK_BYTES).unwrap()];
        let entries = || (0..8).map(|number| cache.entry(&identity(&format!("file {number}"), 10)).unwrap());
        let read_blocks = |blocks: Range<u64>| {
            for entry in entries() {
                cache.record_use(&entry, &(blocks.start * BLOCK_BYTES..blocks.end * BLOCK_BYTES));
                for block in blocks.clone() {
                    assert!(cache.write_blocks(&entry, block * BLOCK_BYTES, &content(block)));
                }
            }
            clock.advance(Duration::from_mins(1));
        };
        read_blocks(3..4);
        read_blocks(3..4);
        read_blocks(4..10);
        assert!(cache.counters().disk_bytes <= 40 * BLOCK_BYTES);
        for entry in entries() {
            let hot =
                entry.read(File::read_exact_at, &BufferPool::default(), 3 * BLOCK_BYTES, 4 * BLOCK_BYTES);
            assert_eq!(hot.unwrap().unwrap(), content(3));
        }
    }

    #[test]
    fn tiny_and_empty_entries_count_as_the_disk_counts_them_also_after_a_start() {
        let sim = SimDisk::new(3);
        let clock = Clock::system();
        let open = |bytes_max| {
            Cache::open_on(sim.disk(), clock.clone(), CacheOptions { bytes_max, free_bytes_min: 0 }).unwrap()
        };
        let files = || entry_names(&sim.disk()).unwrap().len();
        let cache = open(1 << 20);
        for number in 0..500 {
            let entry =
                cache.entry(&Identity { size: 200, ..identity(&format!("tiny {number}"), 0) }).unwrap();
            assert!(cache.write_blocks(&entry, 0, &[7; 200]) && files() <= 1024 / 12);
        }
        assert!(files() > 60 && cache.counters().held_bytes == files() as u64 * 200);
        for number in 0..500 {
            assert!(cache.entry(&identity(&format!("empty {number}"), 9)).is_some() && files() <= 1024 / 4);
        }
        drop(cache);
        assert!(open(64 << 10).counters().disk_bytes <= 64 << 10 && files() <= 64 / 4);
    }
}
