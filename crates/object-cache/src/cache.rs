//! `Cache`: a directory of cached objects, and the room that they may take.

use std::collections::HashMap;
use std::io;
use std::io::ErrorKind::{InvalidData, NotFound, UnexpectedEof};
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::thread::JoinHandle;
use std::time::{Duration, UNIX_EPOCH};

use bytes::Bytes;
use host::{Clock, DirLock, Disk, LockError, locked};
use object_store::ObjectMeta;
use object_store::path::Path as ObjectPath;

use crate::entry::{Entry, Held, Identity, NAME_LEN, used, victims};
use crate::journal::{Journal, Noted};

/// The default for `free_bytes_min`. On a small disk it is a tenth of the disk instead. The byte above 1 GiB
/// distinguishes the default from 1 GiB as a caller's choice, which counts on every disk.
const FREE_BYTES_MIN: u64 = (1 << 30) + 1;
const SMALL_DISK_SHARE: u64 = 10;

/// How much room a cache may take.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct CacheOptions {
    /// The highest number of bytes of objects. What is read beyond that replaces what was read long ago.
    pub bytes_max: u64,
    /// How many bytes stay free on the disk. What would need them is not kept.
    pub free_bytes_min: u64,
}

impl Default for CacheOptions {
    /// 10 GiB for objects. 1 GiB stays free on the disk, or a tenth of a smaller disk.
    fn default() -> CacheOptions {
        CacheOptions { bytes_max: 10 << 30, free_bytes_min: FREE_BYTES_MIN }
    }
}

/// What a cache has done since it was opened.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Counters {
    /// Bytes that came from stores.
    pub source_bytes: u64,
    /// Bytes that came from this machine's disks.
    pub local_bytes: u64,
    /// Bytes of objects that are in the cache now.
    pub held_bytes: u64,
}

/// Keeps the objects that are read in a directory of its own. Cloning is cheap.
#[derive(Clone, Debug)]
pub struct Cache {
    /// The first field, so that its thread has ended when the lock is released.
    _scan: Arc<ScanThread>,
    pub(crate) shared: Arc<Shared>,
}

/// The thread that examines the entries of earlier processes.
#[derive(Debug)]
struct ScanThread {
    is_over: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl Drop for ScanThread {
    fn drop(&mut self) {
        self.is_over.store(true, Ordering::Relaxed);
        if let Some(thread) = self.thread.take() {
            // A thread that panicked has ended too.
            let _ended = thread.join();
        }
    }
}

#[derive(Debug)]
pub(crate) struct Shared {
    disk: Disk,
    pub(crate) clock: Clock,
    options: CacheOptions,
    entries: Mutex<Entries>,
    pub(crate) buffers: Buffers,
    source_bytes: AtomicU64,
    /// It begins as that of the options.
    bytes_max: AtomicU64,
    local_bytes: AtomicU64,
    journal: Journal,
    /// What the previous process noted in the journal.
    recent_reads: Vec<Noted>,
    _lock: DirLock,
}

#[derive(Debug, Default)]
struct Entries {
    by_name: HashMap<String, Held>,
    bytes: u64,
    /// Entries that were removed while somebody reads them. Their files take room until they are closed.
    leaving: Vec<(Weak<Entry>, u64)>,
}

impl Held {
    fn new(entry: &Entry) -> io::Result<Held> {
        let (object, bytes, usage) = (entry.identity.object(), entry.held_bytes()?, entry.last_use()?);
        Ok(Held { object, bytes, usage, entry: Weak::new(), verified: entry.verified.clone() })
    }
}

impl Cache {
    /// Opens a cache, or creates it. One process at a time can have it open. A separate thread examines the
    /// existing entries.
    ///
    /// # Errors
    /// `WouldBlock` when another process has it open; errors of the disk.
    pub fn open(dir: &Path, options: CacheOptions) -> io::Result<Cache> {
        Cache::open_on(Disk::open(dir)?, Clock::system(), options)
    }

    pub(crate) fn open_on(disk: Disk, clock: Clock, options: CacheOptions) -> io::Result<Cache> {
        let lock = disk.lock_tree(Path::new("LOCK")).map_err(|error| match error {
            LockError::Io(error) => error,
            held @ LockError::Held { .. } => {
                io::Error::new(io::ErrorKind::WouldBlock, format!("{}: {held}", disk.root().display()))
            }
        })?;
        let (journal, recent_reads) = Journal::open(&disk, unix_s(&clock))?;
        let shared = Shared {
            journal,
            recent_reads,
            disk,
            clock,
            bytes_max: AtomicU64::new(options.bytes_max),
            options,
            entries: Mutex::default(),
            buffers: Buffers::default(),
            source_bytes: AtomicU64::new(0),
            local_bytes: AtomicU64::new(0),
            _lock: lock,
        };
        let (shared, is_over) = (Arc::new(shared), Arc::new(AtomicBool::new(false)));
        let (looked, is_ended) = (Arc::clone(&shared), Arc::clone(&is_over));
        let thread = std::thread::Builder::new().name("object-cache".to_owned());
        let thread = thread.spawn(move || scan_entries(&looked, &is_ended))?;
        Ok(Cache { _scan: Arc::new(ScanThread { is_over, thread: Some(thread) }), shared })
    }

    /// Changes the most bytes that it keeps. If it has more, they go when the next object needs room.
    pub fn set_bytes_max(&self, bytes_max: u64) {
        self.shared.bytes_max.store(bytes_max, Ordering::Relaxed);
    }

    /// Removes all versions of the objects whose keys `is_unwanted` chooses. `store` is the name of a
    /// [`CachedStore`](crate::CachedStore). Those who are reading an object can finish.
    ///
    /// This opens each file of the cache, and blocks the thread.
    ///
    /// # Errors
    /// Those of the disk.
    pub fn remove_where(&self, store: &str, mut is_unwanted: impl FnMut(&str) -> bool) -> io::Result<()> {
        let Shared { disk, .. } = &*self.shared;
        let names = disk.list(Path::new(""))?.into_iter().filter_map(|found| found.name.into_string().ok());
        for name in names.filter(|name| name.len() == NAME_LEN) {
            let identity = match Entry::open(disk, &name) {
                Ok(entry) => entry.identity,
                // It is being made or removed, and has no bytes of an object.
                Err(error) if matches!(error.kind(), NotFound | InvalidData | UnexpectedEof) => continue,
                Err(error) => return Err(error),
            };
            if identity.store == store && is_unwanted(&identity.key) {
                host::if_there(self.shared.remove(&mut self.shared.entries(), &name))?;
            }
        }
        Ok(())
    }

    /// Returns what the cache has done, and how much it holds.
    pub fn counters(&self) -> Counters {
        Counters {
            source_bytes: self.shared.source_bytes.load(Ordering::Relaxed),
            local_bytes: self.shared.local_bytes.load(Ordering::Relaxed),
            held_bytes: self.shared.entries().bytes,
        }
    }

    /// Returns the objects of a store that were read before the cache was opened, in this order, and how long
    /// ago that was. Objects that did not exist have no metadata.
    pub(crate) fn recent_reads(
        &self,
        store: &str,
    ) -> impl Iterator<Item = (ObjectPath, Option<ObjectMeta>, Duration)> {
        let now_s = unix_s(&self.shared.clock);
        self.shared.recent_reads.iter().filter_map(move |noted| {
            let (location, meta) = noted.of(store)?;
            Some((location, meta, Duration::from_secs(now_s.abs_diff(noted.read_unix))))
        })
    }

    /// Notes that a reader has begun with this version.
    pub(crate) fn note_read(&self, store: &str, meta: &ObjectMeta) {
        if let Some(noted) = Noted::new(store, meta, unix_s(&self.shared.clock)) {
            self.shared.journal.note(&noted);
        }
    }

    pub(crate) fn count_source(&self, bytes: usize) {
        self.shared.source_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    pub(crate) fn count_local(&self, bytes: usize) {
        self.shared.local_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    /// Notes that a reader has asked for an object that does not exist.
    pub(crate) fn note_absence(&self, store: &str, location: &ObjectPath) {
        self.shared.journal.note(&Noted::absence(store, location, unix_s(&self.shared.clock)));
    }

    /// Returns the entry of a version, which is created if needed. `None` if that fails: then the version is
    /// read without one.
    pub(crate) fn entry(&self, identity: &Identity) -> Option<Arc<Entry>> {
        let name = identity.name();
        let mut entries = self.shared.entries();
        let open = entries.by_name.get(&name).and_then(|held| held.entry.upgrade());
        if let Some(entry) = open.filter(|entry| !entry.is_gone()) {
            return Some(entry);
        }
        let mut found = self.shared.find_or_make(identity, &name).ok()?;
        found.verified = entries.by_name.get(&name).map(|held| held.verified.clone()).unwrap_or_default();
        let held = Held::new(&found).ok()?;
        let entry = Arc::new(found);
        entries.put(name, Held { entry: Arc::downgrade(&entry), ..held });
        Some(entry)
    }

    /// Notes that an entry is read. Opening it does not count as a use.
    pub(crate) fn note_use(&self, entry: &Entry) {
        let now_s = unix_s(&self.shared.clock);
        if !entry.is_to_note(now_s) {
            return;
        }
        if let Some(held) = self.shared.entries().by_name.get_mut(&entry.name)
            && let Some(usage) = used(held.usage, now_s)
        {
            held.usage = usage;
            // A failure only affects the order in which entries are removed.
            let _unnoted = entry.note_use(usage);
        }
    }

    /// Keeps whole blocks of an entry, and makes room for them. Returns true if they were kept. One object
    /// can take half of the room at most.
    pub(crate) fn keep(&self, entry: &Entry, at: u64, bytes: &[u8]) -> bool {
        if entry.is_gone() || !self.shared.make_room(&entry.name, bytes.len() as u64) {
            return false;
        }
        let Ok(new) = entry.write(at, bytes) else {
            // The disk is full or fails. This reader continues without the entry, and the next one tries
            // again.
            entry.give_up();
            return false;
        };
        let mut entries = self.shared.entries();
        if let Some(held) = entries.by_name.get_mut(&entry.name) {
            held.bytes += new;
            entries.bytes += new;
        }
        true
    }
}

impl Shared {
    fn entries(&self) -> MutexGuard<'_, Entries> {
        locked(&self.entries)
    }

    fn find_or_make(&self, identity: &Identity, name: &str) -> io::Result<Entry> {
        match Entry::open(&self.disk, name) {
            Ok(entry) if entry.identity == *identity => return Ok(entry),
            Err(error) if error.kind() == NotFound => {}
            // The entry is damaged, or a crash left it unfinished.
            _ => self.disk.remove_file(Path::new(name))?,
        }
        Entry::create(&self.disk, identity)
    }

    /// Makes room for more bytes of an entry. Returns true if there is enough. An entry that is being read
    /// only frees its room when its readers are done.
    fn make_room(&self, name: &str, bytes: u64) -> bool {
        let mut entries = self.entries();
        let most = self.bytes_max.load(Ordering::Relaxed);
        if entries.by_name.get(name).is_some_and(|held| held.bytes + bytes > most / 2) {
            return false;
        }
        let lacking = |entries: &mut Entries| {
            let over = (entries.bytes + entries.leaving_bytes() + bytes).saturating_sub(most);
            over.max(self.lacking_on_disk(bytes))
        };
        let missing = lacking(&mut entries);
        if missing == 0 {
            return true;
        }
        // Room that is about to be freed counts. Some more is freed at once, because it takes a look at all
        // entries to find out which ones to remove.
        let missing = (missing + most / 20).saturating_sub(entries.leaving_bytes());
        let others = entries.by_name.iter().filter(|(other, _)| *other != name);
        for name in victims(others, missing) {
            // If the file cannot be removed, the next start finds it again.
            let _stays = self.remove(&mut entries, &name);
        }
        lacking(&mut entries) == 0
    }

    fn remove(&self, entries: &mut Entries, name: &str) -> io::Result<()> {
        if let Some(held) = entries.take(name)
            && let Some(entry) = held.entry.upgrade()
        {
            entry.give_up();
            entries.leaving.push((held.entry, held.bytes));
        }
        self.disk.remove_file(Path::new(name))
    }

    /// Returns how many bytes are missing on the disk for this many more.
    fn lacking_on_disk(&self, bytes: u64) -> u64 {
        let Ok(space) = self.disk.space() else { return 0 };
        let floor = self.options.free_bytes_min;
        // The default is too large for a small disk, where nothing would ever be kept.
        let floor = if floor == FREE_BYTES_MIN { floor.min(space.total / SMALL_DISK_SHARE) } else { floor };
        floor.saturating_add(bytes).saturating_sub(space.free)
    }
}

impl Entries {
    /// Returns the size of the files that were removed, but are still open.
    fn leaving_bytes(&mut self) -> u64 {
        self.leaving.retain(|(entry, _)| entry.strong_count() > 0);
        self.leaving.iter().map(|(_, bytes)| bytes).sum()
    }

    fn put(&mut self, name: String, held: Held) {
        self.take(&name);
        self.bytes += held.bytes;
        self.by_name.insert(name, held);
    }

    fn take(&mut self, name: &str) -> Option<Held> {
        let held = self.by_name.remove(name)?;
        self.bytes -= held.bytes;
        Some(held)
    }
}

fn unix_s(clock: &Clock) -> u64 {
    clock.wall().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs())
}

/// Counts the entries of earlier processes. Until that is done, only entries that were used since the start
/// are known, and they are removed first.
fn scan_entries(shared: &Shared, is_over: &AtomicBool) {
    let Ok(names) = shared.disk.list(Path::new("")) else { return };
    for name in names.into_iter().filter_map(|found| found.name.into_string().ok()) {
        if is_over.load(Ordering::Relaxed) {
            return;
        }
        // The lock and the journal are not entries.
        if name.len() != NAME_LEN {
            continue;
        }
        // While this is locked, nobody creates or removes the entry.
        let mut entries = shared.entries();
        if entries.by_name.contains_key(&name) {
            continue;
        }
        match Entry::open(&shared.disk, &name).and_then(|entry| Held::new(&entry)) {
            Ok(held) => entries.put(name, held),
            Err(error) if error.kind() == InvalidData => {
                let _stays = shared.disk.remove_file(Path::new(&name));
            }
            Err(_) => {}
        }
    }
}

/// How many free buffers are kept.
const FREE_MAX: usize = 64;

/// The pool. Cloning is cheap.
#[derive(Clone, Debug, Default)]
pub(crate) struct Buffers {
    free: Arc<Mutex<Vec<Vec<u8>>>>,
}

/// A buffer that returns to the pool when its last part was sent.
struct Lent {
    buffer: Vec<u8>,
    len: usize,
    home: Buffers,
}

impl Buffers {
    /// Returns the bytes that `fill` writes into a buffer of this length. The buffer contains old data, so
    /// `fill` must write all of it, or fail.
    pub(crate) fn filled<E>(
        &self,
        len: usize,
        fill: impl FnOnce(&mut [u8]) -> Result<(), E>,
    ) -> Result<Bytes, E> {
        let mut buffer = locked(&self.free).pop().unwrap_or_default();
        if buffer.len() < len {
            buffer.resize(len, 0);
        }
        fill(buffer.get_mut(..len).unwrap_or_default())?;
        Ok(Bytes::from_owner(Lent { buffer, len, home: self.clone() }))
    }
}

impl AsRef<[u8]> for Lent {
    fn as_ref(&self) -> &[u8] {
        self.buffer.get(..self.len).unwrap_or_default()
    }
}

impl Drop for Lent {
    fn drop(&mut self) {
        let mut free = locked(&self.home.free);
        if free.len() < FREE_MAX {
            free.push(std::mem::take(&mut self.buffer));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use host::sim::{ManualClock, SimDisk};

    use super::*;
    use crate::entry::BLOCK_BYTES;

    fn identity(key: &str, blocks: u64) -> Identity {
        Identity { store: "s".into(), key: key.into(), etag: "1".into(), size: blocks * BLOCK_BYTES }
    }

    /// Reads three blocks of an object that has no others. Then a minute passes.
    fn read(cache: &Cache, clock: &ManualClock, key: &str) -> Arc<Entry> {
        let identity = identity(key, 3);
        let entry = cache.entry(&identity).unwrap();
        cache.note_use(&entry);
        cache.keep(&entry, 0, &vec![7; usize::try_from(3 * BLOCK_BYTES).unwrap()]);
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
            cache.note_use(&open);
            read(&format!("scan {number}"));
        }
        assert!(!open.is_gone());
    }

    #[test]
    fn what_was_read_once_makes_room_and_who_reads_it_reads_on() {
        let clock = ManualClock::new(SystemTime::UNIX_EPOCH + Duration::from_secs(1_000));
        let options = CacheOptions { bytes_max: 8 * BLOCK_BYTES, free_bytes_min: 0 };
        let sim = SimDisk::new(3);
        let cache = Cache::open_on(sim.disk(), clock.clock(), options.clone()).unwrap();
        let read = |key: &str| read(&cache, &clock, key);
        read("dear");
        read("dear");
        let old = read("scan 1");
        assert_eq!(cache.counters().held_bytes, 6 * BLOCK_BYTES);
        read("scan 2");
        assert!(
            old.is_gone()
                && old.read(host::File::read_exact_at, &Buffers::default(), 0, 9).unwrap().unwrap()
                    == vec![7; 9]
        );
        assert_eq!(cache.counters().held_bytes, 3 * BLOCK_BYTES, "the first scan still takes its room");
        drop(old);
        read("scan 2");
        assert_eq!(cache.counters().held_bytes, 6 * BLOCK_BYTES);
        assert_eq!(read("dear").held_bytes().unwrap(), 3 * BLOCK_BYTES);

        let huge = identity("huge", 50);
        let entry = cache.entry(&huge).unwrap();
        let block = vec![7; usize::try_from(BLOCK_BYTES).unwrap()];
        let kept = (0..50).filter(|at| cache.keep(&entry, at * BLOCK_BYTES, &block)).count();
        assert_eq!(kept, 4, "half of the room is for others");
        drop(entry);

        drop(cache);
        let again = Cache::open_on(sim.disk(), clock.clock(), options).unwrap();
        assert_eq!(again.entry(&identity("dear", 3)).unwrap().held_bytes().unwrap(), 3 * BLOCK_BYTES);
    }
}

#[cfg(test)]
mod buffers_tests {
    use super::*;

    #[test]
    fn a_buffer_comes_back_when_its_last_part_is_gone() {
        let buffers = Buffers::default();
        let fill = |byte: u8| {
            let filled = buffers.filled(4, |room| {
                room.fill(byte);
                Ok::<(), ()>(())
            });
            filled.unwrap()
        };
        let part = fill(7).slice(1..3);
        assert_eq!(fill(8), vec![8; 4]);
        assert_eq!((part.as_ref(), locked(&buffers.free).len()), ([7, 7].as_slice(), 1));
        drop(part);
        assert_eq!(locked(&buffers.free).len(), 2);
    }
}
