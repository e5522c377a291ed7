//! The `DataManager` trait, and its implementation `DataManagerImpl`.
//!
//! Most calls only access in-memory state. Slow work runs in the background, in `TasksManager`.

mod closing;
mod leasing;
mod waiting;

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use host::{Clock, Disk};
use tokio::runtime::Handle;
use tokio::sync::Semaphore;

use crate::assignment::{Assignment, Priority};
use crate::catalogue::chunk_ref::ChunkRef;
use crate::catalogue::snapshot::RangeView;
use crate::catalogue::{DataCatalogue, StagedParts, State, Wakeup, WantedChunk};
use crate::data_chunk::{BlockRange, ChunkId, DataChunk, DataChunkRef, DatasetId, hex_id};
use crate::data_dir::dataset_names::DatasetNames;
use crate::data_dir::publisher::Publisher;
use crate::data_dir::{Access, OpenDir, recheck, verification};
use crate::data_dirs::DataDirs;
use crate::data_source::DataSource;
use crate::download::bandwidth::Bandwidth;
use crate::download::scheduler::RequestScheduler;
use crate::download::shared::SharedContext;
use crate::error::{Error, ErrorKind, Result};
use crate::event::Watch;
use crate::file_spec::{CheckedChunk, checked_chunk};
use crate::headers::RequestHeaders;
use crate::options::{Limits, Network, Options};
use crate::sorted::sorted;
use crate::sources::Sources;
use crate::status::{ChunkProgress, ChunkState, ChunkStatus, DataDirStatus, PinStatus, SourceStatus, Totals};
use crate::tasks::{LoopWork, TasksManager};
use crate::verify::{Verification, Verifications, Verify};

/// How many removals may move or delete files concurrently. This is enough to keep a disk busy.
const REMOVALS_ON_DISK_MAX: usize = 4;

/// The maximum number of chunks in one assignment. A larger one is rejected before anything changes.
const ASSIGNMENT_CHUNKS_MAX: usize = 4 << 20;

/// The maximum number of files in one assignment, across all its chunks. A file takes several hundred bytes of memory.
const ASSIGNMENT_FILES_MAX: usize = 4 * ASSIGNMENT_CHUNKS_MAX;

/// Keeps chunks on local disks.
pub trait DataManager: Send + Sync {
    /// A pinned chunk of this manager.
    type ChunkRef: DataChunkRef + 'static;

    /// Opens the chunks in `data_dir`, and resumes the unfinished work of an earlier run.
    ///
    /// # Panics
    /// Panics if the directory cannot be used. [`DataManagerImpl::open`] returns the reason instead.
    fn new(data_dir: PathBuf) -> Self
    where
        Self: Sized;

    /// Requests a chunk, which is then downloaded in the background.
    ///
    /// # Errors
    /// Returns `Invalid` for a bad descriptor or a URL that no source serves, `Conflict` if the id is known with
    /// different content, and `Closed` after the data manager was closed. Returns `Io` if the chunk cannot be stored,
    /// because an fsync has failed in every data directory.
    fn download_chunk(&self, chunk: DataChunk) -> Result<()>;

    /// Returns the ids of all chunks that are available.
    fn list_chunks(&self) -> Vec<ChunkId>;

    /// Returns the chunk that contains the block, and pins it.
    fn find_chunk(&self, dataset_id: DatasetId, block_number: u64) -> Option<Self::ChunkRef>;

    /// Hides a chunk immediately. Its files are removed in the background after the last pin is dropped.
    fn delete_chunk(&self, chunk_id: ChunkId);
}

/// The data manager, also exported as [`Hold`](crate::Hold). It is cheap to clone.
///
/// Dropping the last clone is like [`DataManagerImpl::close`], and waits as long.
#[derive(Clone)]
#[doc(alias("cache", "chunk cache", "chunk store", "data manager"))]
pub struct DataManagerImpl {
    inner: Arc<Inner>,
}

struct Inner {
    catalogue: Arc<DataCatalogue>,
    shared: Arc<SharedContext>,
    data_dirs: Vec<Arc<OpenDir>>,
    tasks: TasksManager,
    names: DatasetNames,
    verifications: Verifications,
    access: Access,
}

/// Overrides for the data manager's clock, disks, sources and runtime.
#[derive(Debug, Default)]
pub struct Parts {
    /// The clock. Default: the system's.
    pub clock: Option<Clock>,
    /// Disks to use instead of those at [`Options::data_dirs`], one for each directory and in the same order.
    pub disks: Vec<Disk>,
    /// Sources by URL scheme, in addition to those of this crate. A source with the same scheme replaces the built-in
    /// one.
    pub sources: Vec<(String, Arc<dyn DataSource>)>,
    /// The Tokio runtime to run on, which should outlive the data manager. If the runtime shuts down first, the data
    /// manager is closed, but keeps its directories locked until it is dropped. Default: the data manager's own
    /// threads.
    ///
    /// On a single-threaded runtime all work happens on that thread, as simulations require. Every fsync then stalls
    /// the runtime's other tasks, and only [`DataManagerImpl::close_in_task`] waits for the work to end. Other programs
    /// with such a runtime leave this `None`.
    pub runtime: Option<Handle>,
}

impl DataManagerImpl {
    /// Opens the chunks in the given directories, and resumes the unfinished work of an earlier run.
    ///
    /// This call reads and fsyncs files, so it blocks the thread. Async code calls it in `spawn_blocking`.
    ///
    /// If the allocator is glibc's, the process keeps up to 32 MiB of freed memory for the bodies of later
    /// downloads.
    ///
    /// # Errors
    /// Returns `Invalid` for options out of range, `Locked` if another data manager has a directory open (the message
    /// names its process), and `Io` if a directory cannot be used.
    pub fn open(options: Options) -> Result<DataManagerImpl> {
        DataManagerImpl::open_with(options, Parts::default())
    }

    /// Opens a data manager in `data_dir` that also downloads from local sources: paths, `file://` URLs, and
    /// servers on loopback or private addresses. Use it only with descriptors that you trust, because they can
    /// name any file that the process can read.
    ///
    /// - A location that starts with `SCHEME://` is a URL, and is percent-decoded. Any other location is a path,
    ///   in which every character is literal. To give a size or a digest after `#`, use a `file://` URL.
    /// - A relative path is resolved against the working directory when the chunk is requested.
    /// - The source must be a regular file, or a symbolic link to one. It is copied in the background, so keep it
    ///   unchanged until the chunk is ready. It is never modified.
    /// - If a chunk has only local files and one of them is missing or not readable, the download fails without a
    ///   retry, and [`DataManagerImpl::wait_chunk`] returns the reason at once. Request the chunk again to retry.
    ///
    /// This is [`DataManagerImpl::open`] with [`Options::local_files`] and [`Network::Private`].
    ///
    /// # Errors
    /// Same as [`DataManagerImpl::open`].
    #[doc(alias("file", "path", "file system"))]
    pub fn local(data_dir: impl Into<PathBuf>) -> Result<DataManagerImpl> {
        let options = Options { local_files: true, network: Network::Private, ..Options::new(data_dir) };
        DataManagerImpl::open(options)
    }

    /// Like [`DataManagerImpl::open`], with the overrides in `parts`.
    ///
    /// # Errors
    /// Same as [`DataManagerImpl::open`].
    pub fn open_with(options: Options, parts: Parts) -> Result<DataManagerImpl> {
        DataManagerImpl::open_as(options, parts, Access::ReadWrite)
    }

    /// Opens a read-only snapshot of the given directories. Takes no lock and writes nothing, so it works while another
    /// process owns the directories, on a read-only disk, and on chunks written by another program.
    ///
    /// Later changes are not visible. The owner does not know about pins taken here, so they do not protect files from
    /// removal: take a lease from the owner for that. Mutating calls return `Closed`, and
    /// [`DataManagerImpl::delete_chunk`] does nothing.
    ///
    /// ```
    /// # let home = tempfile::tempdir().unwrap();
    /// # let options = data_manager::Options::new(home.path());
    /// let owner = data_manager::Hold::open(options.clone())?;
    /// let beside = data_manager::Hold::look(options)?;
    /// assert_eq!(beside.list_chunks(), owner.list_chunks());
    /// # Ok::<(), data_manager::Error>(())
    /// ```
    ///
    /// # Errors
    /// Returns `Io` if a directory does not exist or cannot be read.
    #[doc(alias("open_read_only", "read-only"))]
    pub fn look(options: Options) -> Result<DataManagerImpl> {
        DataManagerImpl::open_as(options, Parts::default(), Access::ReadOnly)
    }

    fn open_as(options: Options, parts: Parts, access: Access) -> Result<DataManagerImpl> {
        check_limits(&options.limits)?;
        let clock = parts.clock.unwrap_or_else(Clock::system);
        let mut sources = Sources::new(&options)?;
        for (scheme, source) in parts.sources {
            sources.register(&scheme, source);
        }

        let wakeup = Arc::new(Wakeup::default());
        let opened = DataDirs::open(&options, parts.disks, Arc::clone(&wakeup), access)?;
        let first_disk = opened.dirs.first().map(|(data_dir, _)| &data_dir.disk);
        let names = DatasetNames::read(first_disk, access == Access::ReadWrite);
        let limits = options.limits;
        let catalogue = Arc::new(DataCatalogue::new(
            Arc::clone(&wakeup),
            opened.locations,
            opened.spaces,
            opened.found,
            limits.free_bytes_min,
            limits.chunks_in_flight_max as usize,
            clock.clone(),
        ));

        let mut tasks = match parts.runtime {
            Some(runtime) => TasksManager::on(runtime),
            None => TasksManager::new()?,
        };
        // Timers belong to the runtime that creates them.
        let runtime = tasks.handle.clone();
        let _inside = runtime.enter();
        let shared = Arc::new(SharedContext {
            scheduler: RequestScheduler::new(limits, clock.clone()),
            bandwidth: Bandwidth::new(limits.bytes_per_second_max),
            sources,
            mirrors: options.mirrors,
            clock,
            catalogue: Arc::clone(&catalogue),
            removals: Semaphore::new(REMOVALS_ON_DISK_MAX),
        });

        let mut publishers = Vec::new();
        let mut data_dirs = Vec::new();
        for (data_dir, file) in opened.dirs {
            let data_dir = Arc::new(data_dir);
            if let Some(file) = file {
                publishers.push(Publisher::new(Arc::clone(&data_dir), file, Arc::clone(&catalogue)));
            }
            data_dirs.push(data_dir);
        }

        if access == Access::ReadWrite {
            let (publishers, targets) = publishers.into_iter().unzip();
            tasks.start(LoopWork { shared: Arc::clone(&shared), targets, wakeup }, publishers);
        }
        for data_dir in &data_dirs {
            tasks.spawn(recheck::startup_scan(Arc::clone(&shared), Arc::clone(data_dir)));
        }

        let inner = Inner {
            catalogue,
            shared,
            data_dirs,
            tasks,
            names,
            verifications: Verifications::default(),
            access,
        };
        Ok(DataManagerImpl { inner: Arc::new(inner) })
    }

    /// Opens the chunks in one directory with default options.
    ///
    /// # Panics
    /// Panics if the directory cannot be used. [`DataManagerImpl::open`] returns the reason instead.
    pub fn new(data_dir: PathBuf) -> DataManagerImpl {
        match DataManagerImpl::open(Options::new(data_dir)) {
            Ok(manager) => manager,
            #[expect(clippy::panic, reason = "the signature, which users rely on, has no room for an error")]
            Err(error) => panic!("cannot open the data manager: {error}"),
        }
    }

    // ---- desired state ----

    /// Requests a chunk, which is then downloaded in the background. Requesting it again changes nothing,
    /// except that new URLs replace the old ones.
    ///
    /// # Errors
    /// Returns `Invalid` for a bad descriptor or a URL that no source serves, `Conflict` if the id is known with
    /// different content, and `Closed` after the data manager was closed. Returns `Io` if the chunk cannot be stored,
    /// because an fsync has failed in every data directory.
    pub fn download_chunk(&self, chunk: DataChunk) -> Result<()> {
        self.download_with(chunk, Priority::default())
    }

    /// Requests a chunk with a download priority. Higher priorities are downloaded first.
    ///
    /// # Errors
    /// Same as [`DataManagerImpl::download_chunk`].
    pub fn download_with(&self, chunk: DataChunk, priority: Priority) -> Result<()> {
        self.ensure_writable()?;
        let chunk = self.checked(chunk)?;
        self.inner.catalogue.want(WantedChunk { chunk, priority })
    }

    /// Validates a descriptor without requesting the chunk, so that a caller with many chunks can validate all of them
    /// first.
    ///
    /// # Errors
    /// Returns `Invalid` if [`DataManagerImpl::download_chunk`] would, and `Closed` after the data manager was closed.
    pub fn check_chunk(&self, chunk: DataChunk) -> Result<()> {
        self.ensure_open()?;
        self.checked(chunk).map(drop)
    }

    /// Validates a requested descriptor, and checks that a source serves its URLs, unless the chunk is already on disk.
    ///
    /// The repair of a corrupt chunk skips this check. If its source no longer exists, only that download fails, and
    /// the data manager still starts.
    fn checked(&self, chunk: DataChunk) -> Result<Arc<CheckedChunk>> {
        let chunk = checked_chunk(chunk, self.inner.shared.sources.paths())?;
        match self.inner.shared.ensure_served(&chunk) {
            Err(error) if self.inner.catalogue.read(|state| state.needs_source(&chunk.id)) => Err(error),
            _ => Ok(Arc::new(chunk)),
        }
    }

    /// Hides a chunk immediately, cancels its download within milliseconds, and removes its files after the last pin is
    /// dropped. [`DataManagerImpl::wait_gone`] waits for that.
    ///
    /// Returns whether the chunk was known and is being deleted. A closed data manager changes nothing and returns
    /// `false`. If an fsync of the chunk's data directory has failed, the result is `false` too: the chunk is hidden,
    /// but reappears after a restart.
    #[expect(clippy::must_use_candidate, reason = "it is called for its effect")]
    pub fn delete_chunk(&self, chunk_id: ChunkId) -> bool {
        self.inner.access == Access::ReadWrite && self.inner.catalogue.unwant(chunk_id)
    }

    /// Replaces the set of wanted chunks with the assignment. Missing chunks are downloaded, and omitted chunks are
    /// deleted according to [`Assignment::drop`]. If one chunk is rejected, nothing changes.
    ///
    /// # Errors
    /// Same as [`DataManagerImpl::download_chunk`]. An assignment is also rejected if it exceeds the size limit, and
    /// with `Conflict` if it lists one id with two descriptors. If an fsync has failed in every data directory, every
    /// assignment is rejected with `Io`.
    pub fn apply(&self, assignment: Assignment) -> Result<()> {
        self.ensure_writable()?;
        check_size(assignment.chunks.iter().map(|(chunk, _)| chunk.files.len()))?;
        let Assignment { id, chunks, drop } = assignment;
        let mut wanted: BTreeMap<ChunkId, WantedChunk> = BTreeMap::new();
        for (chunk, priority) in chunks {
            let chunk = self.checked(chunk)?;
            let chunk_id = chunk.id;
            let each = WantedChunk { chunk: Arc::clone(&chunk), priority };
            if wanted.insert(chunk_id, each).is_some_and(|other| other.chunk != chunk) {
                let message = format!(
                    "the assignment names chunk {} twice, with different descriptors",
                    hex_id(&chunk_id)
                );
                return Err(Error::new(ErrorKind::Conflict, message));
            }
        }
        self.inner.catalogue.apply(id, drop, wanted.into_values().collect())
    }

    /// Returns the id of the last assignment if all its chunks are ready.
    pub fn applied(&self) -> Option<String> {
        self.inner.catalogue.applied()
    }

    // ---- lookups: `find_*` take no lock ----

    /// Returns the ids of all chunks that are available, in no particular order.
    pub fn list_chunks(&self) -> Vec<ChunkId> {
        self.inner.catalogue.visible.load().iter().map(|ready_chunk| ready_chunk.id).collect()
    }

    /// Returns the chunk that contains the block, and pins it. If chunks overlap, the highest first block wins, and
    /// then the latest publication. A closed data manager returns `None`, because its pins would protect nothing.
    pub fn find_chunk(&self, dataset_id: DatasetId, block_number: u64) -> Option<ChunkRef> {
        self.inner.catalogue.visible.find(&dataset_id, block_number).filter(|_| !self.is_closed())
    }

    /// Returns the chunk with this id, and pins it. A closed data manager returns `None`.
    pub fn get_chunk(&self, chunk_id: ChunkId) -> Option<ChunkRef> {
        self.inner.catalogue.get(&chunk_id).filter(|_| !self.is_closed())
    }

    /// Returns a snapshot of all chunks in a range and the gaps between them. The chunks are pinned together. In a
    /// closed data manager the whole range is a gap.
    pub fn find_range(&self, dataset_id: DatasetId, range: BlockRange) -> RangeView {
        if self.is_closed() {
            let gaps = if range.is_empty() { Vec::new() } else { vec![range] };
            return RangeView { chunks: Vec::new(), gaps };
        }
        self.inner.catalogue.visible.find_range(&dataset_id, range)
    }

    /// Returns the available blocks of a dataset, as the smallest number of ranges.
    pub fn coverage(&self, dataset_id: DatasetId) -> Vec<BlockRange> {
        self.inner.catalogue.visible.load().coverage(&dataset_id)
    }

    /// Returns the datasets that have an available chunk, sorted.
    pub fn datasets(&self) -> Vec<DatasetId> {
        sorted(self.inner.catalogue.visible.load().datasets())
    }

    // ---- current state ----

    /// Returns a watcher that receives every event from now on.
    pub fn watch(&self) -> Watch {
        self.inner.catalogue.watch()
    }

    /// Returns every chunk whose range contains the block, with the reason why it is not available yet.
    pub fn why(&self, dataset_id: DatasetId, block_number: u64) -> Vec<ChunkStatus> {
        let is_asked =
            |dataset: &_, range: &BlockRange| *dataset == dataset_id && range.contains(&block_number);
        self.named(self.inner.catalogue.statuses(is_asked))
    }

    /// Returns the status of a chunk, if it is known.
    pub fn status(&self, chunk_id: ChunkId) -> Option<ChunkStatus> {
        self.named(self.inner.catalogue.status(&chunk_id).into_iter().collect()).pop()
    }

    /// Returns the status of every chunk, those in progress first.
    pub fn statuses(&self) -> Vec<ChunkStatus> {
        self.named(self.inner.catalogue.statuses(|_, _| true))
    }

    /// Returns the status of chunks that are not ready: in progress, being removed, failed, or unavailable (`Away`).
    /// The cost does not depend on the number of ready chunks.
    pub fn statuses_unready(&self) -> Vec<ChunkStatus> {
        self.named(self.inner.catalogue.statuses_unready())
    }

    /// Returns the chunks that an earlier run partially downloaded, and that have not been requested since. The other
    /// listings omit them.
    ///
    /// Requesting such a chunk resumes its download. The partial files are removed by
    /// [`DataManagerImpl::delete_chunk`], by an assignment that omits the chunk, or automatically once the data manager
    /// has been open for an hour. If the partial download has no metadata, the dataset id is all zeros and the range is
    /// empty.
    ///
    /// A read-only data manager returns no chunks, because the owner of the directory may be downloading them.
    pub fn partial_chunks(&self) -> Vec<ChunkStatus> {
        if self.inner.access != Access::ReadWrite {
            return Vec::new();
        }
        let status = |(id, staged): (ChunkId, StagedParts)| {
            let data_dir = self.inner.data_dirs.get(usize::from(staged.dir));
            let partial =
                data_dir.and_then(|data_dir| data_dir.partial.get(&id)).cloned().unwrap_or_default();
            ChunkStatus {
                id,
                dataset_id: partial.dataset_id,
                block_range: partial.block_range,
                state: ChunkState::Partial,
                // A file of unknown length is not preallocated, so its length is the number of bytes received.
                bytes_done: if partial.total_bytes.is_some() {
                    staged.done_bytes
                } else {
                    staged.taken_bytes
                },
                bytes_total: partial.total_bytes,
                ..ChunkStatus::default()
            }
        };
        self.named(self.inner.catalogue.read(State::partial).into_iter().map(status).collect())
    }

    fn named(&self, mut statuses: Vec<ChunkStatus>) -> Vec<ChunkStatus> {
        for status in &mut statuses {
            status.dataset_name = self.inner.names.of(&status.dataset_id);
        }
        statuses
    }

    /// Registers the name of a dataset, for display instead of the id. A string that is not a valid name is ignored.
    ///
    /// ```
    /// use data_manager::data_chunk::dataset_id;
    ///
    /// # let home = tempfile::tempdir().unwrap();
    /// let hold = data_manager::Hold::open(data_manager::Options::new(home.path()))?;
    /// hold.note_dataset("weather");
    /// assert_eq!(hold.dataset_name(dataset_id("weather")).as_deref(), Some("weather"));
    /// # Ok::<(), data_manager::Error>(())
    /// ```
    pub fn note_dataset(&self, name: &str) {
        // After closing, another data manager may own the data directory.
        if !self.is_closed() {
            self.inner.names.register(name);
        }
    }

    /// Returns the name of a dataset, if it is known.
    pub fn dataset_name(&self, dataset_id: DatasetId) -> Option<String> {
        self.inner.names.of(&dataset_id)
    }

    /// Returns the downloads in progress.
    pub fn progress(&self) -> Vec<ChunkProgress> {
        self.inner.catalogue.read(State::progress)
    }

    /// Returns counters and gauges of the whole data manager.
    pub fn totals(&self) -> Totals {
        Totals {
            fetched_bytes: self.inner.shared.scheduler.fetched_bytes(),
            connections: self.inner.shared.scheduler.open().into(),
            ..self.inner.catalogue.read(State::totals)
        }
    }

    /// Returns the state of each source.
    pub fn sources(&self) -> Vec<SourceStatus> {
        self.inner.shared.scheduler.sources()
    }

    /// Returns the state of each data directory: the size of its chunks, the free space, and why downloads
    /// into it are paused.
    pub fn data_dirs(&self) -> Vec<DataDirStatus> {
        self.inner.catalogue.read(|state| state.disks.statuses())
    }

    /// Returns every pinned chunk, those that block a removal first. A very old pin may be a leak.
    pub fn pins(&self) -> Vec<PinStatus> {
        let catalogue = &self.inner.catalogue;
        catalogue.read(|state| state.pins(&catalogue.visible.clock))
    }

    /// Starts a background verification, which compares the digests of chunks, or only their lengths, with those
    /// recorded at publication.
    ///
    /// Corrupt chunks are hidden and moved to quarantine. They are downloaded again if their recorded digests are
    /// readable and their source is known.
    ///
    /// # Errors
    /// Returns `Closed` after the data manager was closed.
    pub fn verify(&self, what: Verify) -> Result<Verification> {
        // With this order, a concurrent close either ends this verification or rejects it.
        let (reporter, verification) = self.inner.verifications.begin();
        self.ensure_open()?;
        let shared = Arc::clone(&self.inner.shared);
        self.inner.tasks.spawn(verification::verify(shared, self.inner.data_dirs.clone(), what, reporter));
        Ok(verification)
    }

    // ---- limits and headers ----

    /// Returns the current limits.
    pub fn limits(&self) -> Limits {
        self.inner.shared.scheduler.limits()
    }

    /// Changes the limits, including for downloads in progress.
    ///
    /// # Errors
    /// Returns `Invalid` if a limit is out of range, and `Closed` after the data manager was closed. On error, no limit
    /// changes.
    pub fn set_limits(&self, limits: Limits) -> Result<()> {
        check_limits(&limits)?;
        self.inner.catalogue.set_limits(limits.free_bytes_min, limits.chunks_in_flight_max as usize)?;
        self.inner.shared.bandwidth.set_rate(limits.bytes_per_second_max);
        self.inner.shared.scheduler.set_limits(limits);
        Ok(())
    }

    /// Returns the current request headers.
    pub fn headers(&self) -> RequestHeaders {
        self.inner.shared.sources.headers()
    }

    /// Replaces all request headers of HTTP sources, for example to renew a token. Equal headers change nothing.
    ///
    /// Open requests continue, and every later one has the new headers. Downloads that a source has rejected are
    /// retried at once, and resume where they stopped. A source in [`Parts::sources`] keeps its own headers.
    pub fn set_headers(&self, headers: RequestHeaders) {
        if headers != self.headers() {
            // In this order, every attempt either starts with the new headers or is marked for a retry.
            self.inner.shared.sources.set_headers(headers);
            self.inner.catalogue.change(State::headers_replaced);
        }
    }
}

impl Default for DataManagerImpl {
    /// Opens the chunks in the directory `data` below the current one. Downloads come only from public web
    /// servers and buckets; for local files use [`DataManagerImpl::local`].
    ///
    /// # Panics
    /// Panics if the directory cannot be used.
    fn default() -> DataManagerImpl {
        DataManagerImpl::new(PathBuf::from("data"))
    }
}

impl fmt::Debug for DataManagerImpl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let dirs: Vec<&Path> = self.inner.data_dirs.iter().map(|data_dir| data_dir.disk.root()).collect();
        f.debug_struct("DataManagerImpl").field("data_dirs", &dirs).finish_non_exhaustive()
    }
}

impl DataManager for DataManagerImpl {
    type ChunkRef = ChunkRef;

    fn new(data_dir: PathBuf) -> DataManagerImpl {
        DataManagerImpl::new(data_dir)
    }

    fn download_chunk(&self, chunk: DataChunk) -> Result<()> {
        DataManagerImpl::download_chunk(self, chunk)
    }

    fn list_chunks(&self) -> Vec<ChunkId> {
        DataManagerImpl::list_chunks(self)
    }

    fn find_chunk(&self, dataset_id: DatasetId, block_number: u64) -> Option<ChunkRef> {
        DataManagerImpl::find_chunk(self, dataset_id, block_number)
    }

    fn delete_chunk(&self, chunk_id: ChunkId) {
        DataManagerImpl::delete_chunk(self, chunk_id);
    }
}

/// Checks the size of an assignment, given the number of files of each chunk.
fn check_size(files: impl ExactSizeIterator<Item = usize>) -> Result<()> {
    let chunk_count = files.len();
    let file_count = files.fold(0usize, usize::saturating_add);
    let limits =
        [(chunk_count, "chunks", ASSIGNMENT_CHUNKS_MAX), (file_count, "files", ASSIGNMENT_FILES_MAX)];
    for (count, what, most) in limits {
        if count > most {
            let message = format!(
                "the assignment has {count} {what}, but the limit is {most}: split it over more workers"
            );
            return Err(Error::new(ErrorKind::Invalid, message));
        }
    }
    Ok(())
}

fn check_limits(limits: &Limits) -> Result<()> {
    let ranges = [
        ("connections_max", u64::from(limits.connections_max), 1..=1_024),
        ("connections_per_source_max", u64::from(limits.connections_per_source_max), 1..=1_024),
        ("chunks_in_flight_max", u64::from(limits.chunks_in_flight_max), 1..=4_096),
        ("bytes_per_second_max", limits.bytes_per_second_max.unwrap_or(u64::MAX), 1_024..=u64::MAX),
        ("file_bytes_max", limits.file_bytes_max, 1..=u64::MAX),
    ];
    for (name, value, range) in ranges {
        if !range.contains(&value) {
            let message =
                format!("Limits::{name} is {value}, and must be {} to {}", range.start(), range.end());
            return Err(Error::new(ErrorKind::Invalid, message));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_assignment_of_too_many_chunks_or_files_is_refused_by_its_counts() {
        let refusal = |chunks: usize, files: usize| {
            let checked = check_size(std::iter::repeat_n(files, chunks));
            checked.err().map(|error| (error.kind(), error.to_string()))
        };
        assert_eq!(refusal(ASSIGNMENT_CHUNKS_MAX, 4), None);
        let (kind, message) = refusal(ASSIGNMENT_CHUNKS_MAX + 1, 0).unwrap();
        assert!(kind == ErrorKind::Invalid && message.contains("4194305 chunks"), "{message}");
        let (kind, message) = refusal(ASSIGNMENT_CHUNKS_MAX / 16 + 1, 64).unwrap();
        assert!(kind == ErrorKind::Invalid && message.contains("16777280 files"), "{message}");
        assert!(refusal(3, usize::MAX).is_some(), "the sum does not overflow");
    }
}
