//! The steps of the demo. Each step reports what it did, how long it took, and the measured result (its `proof`).

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};

use bytes::Bytes;
use data_manager::data_chunk::{ChunkId, DataChunk, dataset_id};
use data_manager::options::{Network, Options};
use data_manager::verify::Verify;
use data_manager::{ChunkRef, DataManagerImpl};
use host::{Clock, Disk};
use quantity::{counted, show_bytes};
use sha2::{Digest, Sha256};
use tokio::runtime::{Builder, Runtime};

use crate::standalone::demo::dataset::DemoChunk;
use crate::standalone::demo::endpoint::read_while_replaced;
use crate::standalone::demo::faulty_server::{Fault, FaultyServer};
use crate::standalone::demo::table::append_and_count_rows;

/// The name of the demo's dataset. The dataset id is the SHA-256 of this name.
const DATASET: &str = "demo";

/// The timeout for a chunk to be downloaded or removed.
const WAIT_TIMEOUT: Duration = Duration::from_mins(1);

/// The number of lookups over which the lookup latency is averaged.
const TIMED_LOOKUPS: u32 = 1_000_000;

/// How many hex digits of a digest the text output shows. The JSON output has all of them.
const DIGEST_DIGITS_SHOWN: usize = 16;

/// The report of a completed step.
#[derive(Debug)]
pub(super) struct Step {
    /// The number of the step, starting at 1.
    pub(super) number: usize,
    /// What was done.
    pub(super) what: String,
    /// The measurements that show that the step worked, in one or more lines.
    pub(super) proof: String,
    /// The files of one chunk whose checksums the step verified. Empty if the step verifies no files.
    pub(super) files: Vec<CheckedFile>,
    /// The duration of the step.
    pub(super) seconds: f64,
}

/// A file that was read back, and whose checksum matches its chunk descriptor.
#[derive(Debug)]
pub(super) struct CheckedFile {
    pub(super) path: PathBuf,
    /// The file's SHA-256, in hex.
    pub(super) sha256: String,
    /// The path below the data directory, with `*` for ids.
    pattern: String,
}

/// Formats the step for the text output. File paths omit the data directory, and have `*` in place of ids.
impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}. {} ({:.2} s)", self.number, self.what, self.seconds)?;
        write!(f, "\n   {}", self.proof.replace('\n', "\n   "))?;
        for file in &self.files {
            let digest: String = file.sha256.chars().take(DIGEST_DIGITS_SHOWN).collect();
            write!(f, "\n   sha256 {digest}  {}", file.pattern)?;
        }
        Ok(())
    }
}

/// Why the demo ended early.
#[derive(Debug, thiserror::Error)]
pub(super) enum Error {
    /// The data manager returned an error.
    #[error(transparent)]
    DataManagerImpl(#[from] data_manager::Error),
    /// An I/O operation failed. The string names the operation.
    #[error("{0}: {1}")]
    Io(&'static str, io::Error),
    /// A downloaded file differs from the file that was served.
    #[error("{0}")]
    Corrupt(String),
    /// A step did not have the expected result.
    #[error("{0}")]
    CheckFailed(String),
    /// The listener ended the demo after this many steps.
    #[error("stopped after step {0}")]
    Stopped(usize),
}

type Result<T> = std::result::Result<T, Error>;

/// The state that the steps share.
struct Demo<'a> {
    clock: Clock,
    data_dir: PathBuf,
    steps: usize,
    step_started_at: Duration,
    runtime: Runtime,
    listener: &'a mut dyn FnMut(&Step) -> bool,
}

/// The demo's chunks, their descriptors in the same order, and the web server that serves them.
struct ServedDataset {
    server: Arc<FaultyServer>,
    chunks: Vec<DemoChunk>,
    descriptors: Vec<DataChunk>,
}

fn failed(message: impl Into<String>) -> Error {
    Error::CheckFailed(message.into())
}

/// Runs all steps in a new data directory. `listener` gets each step, and returns whether to continue.
///
/// # Errors
/// If a step has an unexpected result, if I/O or the data manager fails, or if the listener stops the demo.
pub(super) fn run(
    data_dir: &Path,
    chunks: Vec<DemoChunk>,
    listener: &mut dyn FnMut(&Step) -> bool,
) -> Result<()> {
    let clock = Clock::system();
    let data_dir = data_dir.to_path_buf();
    let step_started_at = clock.monotonic();
    let mut demo = Demo { clock, data_dir, steps: 0, step_started_at, runtime: runtime()?, listener };

    demo.read_log_as_table()?;
    let served = demo.serve(chunks)?;

    let manager = DataManagerImpl::open(demo.options())?;
    demo.download(&manager, &served)?;
    demo.find(&manager, &served)?;
    demo.download_missing_chunk(&manager, &served)?;
    demo.delete_pinned_chunk(&manager, &served)?;
    demo.repair_corruption(&manager, &served)?;
    drop(manager);

    demo.restart(&served)?;
    demo.read_through_bucket_cache(&served)
}

/// Builds a runtime with a worker thread, so that the web server runs while the caller blocks on the data manager.
fn runtime() -> Result<Runtime> {
    let failed = |error| Error::Io("starting the runtime", error);
    host::ensure_handles(host::RUNTIME_HANDLES).map_err(failed)?;
    // tokio panics if it cannot start a thread.
    host::ensure_threads(1 + host::RUNTIME_THREADS).map_err(failed)?;
    Builder::new_multi_thread().worker_threads(1).thread_name("demo").enable_all().build().map_err(failed)
}

impl Demo<'_> {
    fn options(&self) -> Options {
        let mut options = Options::new(&self.data_dir);
        options.network = Network::Private;
        options.limits.free_bytes_min = 64 << 20;
        options
    }

    fn report(&mut self, what: &str, proof: String) -> Result<()> {
        self.report_with_files(what, proof, Vec::new())
    }

    fn report_with_files(&mut self, what: &str, proof: String, files: Vec<CheckedFile>) -> Result<()> {
        let seconds = self.clock.monotonic().saturating_sub(self.step_started_at).as_secs_f64();
        self.steps += 1;
        let step = Step { number: self.steps, what: what.to_owned(), proof, files, seconds };
        let should_continue = (self.listener)(&step);
        self.step_started_at = self.clock.monotonic();
        if should_continue { Ok(()) } else { Err(Error::Stopped(self.steps)) }
    }

    /// Serves the chunks over loopback, with injected faults.
    fn serve(&mut self, chunks: Vec<DemoChunk>) -> Result<ServedDataset> {
        // The first chunk's files are left out, so requests for them get a 404 until a later step adds them.
        let files =
            chunks.iter().enumerate().skip(1).flat_map(|(number, chunk)| files_by_path(number, chunk));
        let started = self.runtime.block_on(FaultyServer::start(files.collect(), faults(&chunks)));
        let server = started.map_err(|error| Error::Io("starting the demo's web server", error))?;

        let descriptors = chunks
            .iter()
            .enumerate()
            .map(|(number, chunk)| DataChunk {
                id: chunk_id(chunk),
                dataset_id: dataset_id(DATASET),
                block_range: chunk.blocks.clone(),
                files: chunk
                    .files
                    .iter()
                    .map(|(name, bytes)| {
                        let url = server.url(&format!("{number}/{name}"));
                        let digest = Sha256::digest(bytes);
                        let url = format!("{url}#sha256={}&size={}", hex::encode(digest), bytes.len());
                        (name.clone(), url)
                    })
                    .collect(),
            })
            .collect();

        let sizes = || chunks.iter().map(DemoChunk::bytes);
        let proof = format!(
            "{} of {} to {}, {} in all, at http://{}/\nfailures: truncated bodies, a 503 with \
             Retry-After, a flipped byte, a stall, a missing object",
            counted(chunks.len(), "chunk"),
            show_bytes(sizes().min().unwrap_or_default()),
            show_bytes(sizes().max().unwrap_or_default()),
            show_bytes(sizes().sum()),
            server.address,
        );
        self.report("a dataset is generated and served over loopback by an unreliable web server", proof)?;
        Ok(ServedDataset { server, chunks, descriptors })
    }

    /// Requests all chunks, and checks that all but the missing one are downloaded intact despite the faults.
    fn download(&mut self, manager: &DataManagerImpl, served: &ServedDataset) -> Result<()> {
        for descriptor in &served.descriptors {
            manager.download_chunk(descriptor.clone())?;
        }

        let mut bytes = 0;
        let mut files = Vec::new();
        for descriptor in served.descriptors.iter().skip(1) {
            let chunk = manager.wait_chunk(descriptor.id, WAIT_TIMEOUT)?;
            bytes += chunk.bytes();
            files.push(check_digests(&chunk, descriptor)?);
        }

        let proof = format!(
            "{} ready, {} verified; {} requests, {} received, {} failed requests retried\nfor example, \
             in {}",
            counted(served.descriptors.len() - 1, "chunk"),
            show_bytes(bytes),
            served.server.requests(),
            show_bytes(manager.totals().fetched_bytes),
            manager.sources().iter().map(|source| source.failures).sum::<u64>(),
            self.data_dir.display(),
        );
        let first = files.into_iter().next().unwrap_or_default();
        self.report_with_files(
            "all chunks but one are downloaded, verified by SHA-256 and published",
            proof,
            first,
        )
    }

    /// Looks up every downloaded block, measures the lookup latency, and reports why the first chunk is unavailable.
    fn find(&mut self, manager: &DataManagerImpl, served: &ServedDataset) -> Result<()> {
        let dataset = dataset_id(DATASET);
        let mut found = 0;
        for chunk in served.chunks.iter().skip(1) {
            for block in chunk.blocks.clone() {
                if manager.find_chunk(dataset, block).is_none_or(|pin| pin.block_range() != chunk.blocks) {
                    return Err(failed(format!("block {block} was not found in its chunk")));
                }
                found += 1;
            }
        }

        let first = served.chunks.get(1).map_or(0, |chunk| chunk.blocks.start);
        let started_at = self.clock.monotonic();
        for _ in 0..TIMED_LOOKUPS {
            std::hint::black_box(manager.find_chunk(dataset, std::hint::black_box(first)));
        }
        let each = self.clock.monotonic().saturating_sub(started_at) / TIMED_LOOKUPS;

        let missing = served.chunks.first().map_or(0, |chunk| chunk.blocks.start);
        let why = manager.why(dataset, missing);
        let reason = why.first().and_then(|status| status.last_error.clone()).unwrap_or_default();
        let proof = format!(
            "{found} of {found} blocks found in their chunks; find, pin and unpin: {} ns\nwhy block \
             {missing} is not available:\n{reason}",
            each.as_nanos()
        );
        self.report("every block number is looked up", proof)
    }

    /// Adds the missing chunk to the web server, and downloads it with new URLs, as after renewing presigned URLs.
    fn download_missing_chunk(&mut self, manager: &DataManagerImpl, served: &ServedDataset) -> Result<()> {
        let Some(descriptor) = served.descriptors.first() else { return Ok(()) };
        served.server.add(served.chunks.iter().take(1).flat_map(|chunk| files_by_path(0, chunk)));
        let mut refreshed = descriptor.clone();
        for url in refreshed.files.values_mut() {
            *url = url.replacen('#', "?signature=fresh#", 1);
        }
        manager.download_chunk(refreshed)?;

        let chunk = manager.wait_chunk(descriptor.id, WAIT_TIMEOUT)?;
        let files = check_digests(&chunk, descriptor)?;
        let coverage = manager.coverage(dataset_id(DATASET));
        let proof = format!("available blocks: {coverage:?}");
        self.report_with_files(
            "the missing object appears: its chunk is requested with new URLs, and downloaded at once",
            proof,
            files,
        )
    }

    /// Checks that a deleted chunk is hidden at once, but that its files remain until the reader drops its pin.
    fn delete_pinned_chunk(&mut self, manager: &DataManagerImpl, served: &ServedDataset) -> Result<()> {
        let Some(descriptor) = served.descriptors.get(1) else { return Ok(()) };
        let pin = manager.get_chunk(descriptor.id).ok_or_else(|| failed("a chunk that was ready is gone"))?;

        manager.delete_chunk(descriptor.id);
        if manager.find_chunk(descriptor.dataset_id, descriptor.block_range.start).is_some() {
            return Err(failed("a deleted chunk was found"));
        }
        let files = check_digests(&pin, descriptor)?;

        let started_at = self.clock.monotonic();
        drop(pin);
        manager.wait_gone(descriptor.id, WAIT_TIMEOUT)?;
        let took = self.clock.monotonic().saturating_sub(started_at);
        let proof = format!(
            "hidden at once; removed {:.1} ms after the pin was dropped; its files were intact while \
             pinned:",
            took.as_secs_f64() * 1e3
        );
        self.report_with_files(
            "a chunk is deleted while a reader pins it (holds a reference to it)",
            proof,
            files,
        )
    }

    /// Flips a bit on disk, and checks that verification detects it and that the chunk is downloaded again.
    fn repair_corruption(&mut self, manager: &DataManagerImpl, served: &ServedDataset) -> Result<()> {
        let Some(descriptor) = served.descriptors.first() else { return Ok(()) };
        let path = {
            let pin =
                manager.get_chunk(descriptor.id).ok_or_else(|| failed("a chunk that was ready is gone"))?;
            pin.path().join(descriptor.files.keys().min().map_or("", String::as_str))
        };
        flip_a_bit(&path)?;

        let request = Verify { chunks: vec![descriptor.id], ..Verify::default() };
        let report = manager.verify(request)?.wait().ok_or_else(|| failed("the data manager was closed"))?;
        let [(_, reason)] = report.damaged.as_slice() else {
            return Err(failed("the corruption was not detected"));
        };

        let chunk = manager.wait_chunk(descriptor.id, WAIT_TIMEOUT)?;
        let files = check_digests(&chunk, descriptor)?;
        let proof = format!("found: {reason}\nquarantined, downloaded again, verified");
        self.report_with_files(
            "a bit is flipped on disk, and verification detects and repairs it",
            proof,
            files,
        )
    }

    /// Reopens the data manager, and checks that it finds all chunks except the deleted one.
    fn restart(&mut self, served: &ServedDataset) -> Result<()> {
        let started_at = self.clock.monotonic();
        let manager = DataManagerImpl::open(self.options())?;
        // The first chunk arrived last, and is still here. The second one was deleted.
        let first = served.chunks.first().map_or(0, |chunk| chunk.blocks.start);
        let pin = manager.find_chunk(dataset_id(DATASET), first);
        let took = self.clock.monotonic().saturating_sub(started_at);

        let found = manager.list_chunks().len();
        if found != served.chunks.len() - 1 {
            return Err(failed(format!("{found} chunks were found again, not {}", served.chunks.len() - 1)));
        }
        if pin.is_none() {
            return Err(failed(format!("block {first} was not found again")));
        }

        let proof = format!(
            "{} found again, the first lookup returned {:.1} ms after the start",
            counted(found, "chunk"),
            took.as_secs_f64() * 1e3
        );
        self.report("the data manager is closed and reopened", proof)
    }

    /// Checks that an S3 client reads one consistent version of an object that is replaced during the read.
    fn read_through_bucket_cache(&mut self, served: &ServedDataset) -> Result<()> {
        let files = served.chunks.first().into_iter().flat_map(|chunk| chunk.files.values());
        let object: Vec<u8> = files.flatten().copied().collect();
        let proof = self.runtime.block_on(read_while_replaced(&self.data_dir.join(".objects"), object));
        let proof = proof.map_err(|error| failed(format!("reading through the endpoint: {error}")))?;
        self.report("an S3 client reads through the bucket cache while its object is replaced", proof)
    }

    /// Checks that an appended record is visible in the log's table at once.
    fn read_log_as_table(&mut self) -> Result<()> {
        let proof = append_and_count_rows(&self.runtime, &self.data_dir.join(".demo"), &self.clock);
        let proof = proof.map_err(|error| failed(format!("the table: {error}")))?;
        self.report("a log is a table: each appended record is visible to the next query", proof)
    }
}

/// Returns the files of a chunk with the paths under which they are served.
fn files_by_path(number: usize, chunk: &DemoChunk) -> impl Iterator<Item = (String, Bytes)> {
    chunk.files.iter().map(move |(name, bytes)| (format!("{number}/{name}"), bytes.clone()))
}

/// Reads the files of a pinned chunk, and compares them with the digests of the descriptor. Returns the files
/// in the order of their names.
fn check_digests(chunk: &ChunkRef, descriptor: &DataChunk) -> Result<Vec<CheckedFile>> {
    let disk = Disk::open(chunk.path()).map_err(|error| Error::Io("opening a chunk", error))?;
    let mut checked = Vec::new();
    for (name, url) in &descriptor.files {
        let read = disk.open_file(Path::new(name)).and_then(|file| file.read_all(u64::MAX));
        let bytes = read.map_err(|error| Error::Io("reading a chunk", error))?;
        let sha256 = hex::encode(Sha256::digest(&bytes));
        if !url.contains(&sha256) {
            return Err(Error::Corrupt(format!(
                "{name} in {} is not what was served",
                chunk.path().display()
            )));
        }

        let first = descriptor.block_range.start;
        let last = descriptor.block_range.end.saturating_sub(1);
        let pattern = format!("*/first_block={first}/last_block={last}/*/{name}");
        checked.push(CheckedFile { path: chunk.path().join(name), sha256, pattern });
    }
    checked.sort_by(|a, b| a.pattern.cmp(&b.pattern));
    Ok(checked)
}

/// Returns the injected faults, by path. Each affects the first request for one file of a chunk after the first.
fn faults(chunks: &[DemoChunk]) -> HashMap<String, Fault> {
    let faults = [
        Fault::TruncateAfter(1_000),
        Fault::Busy,
        Fault::FlipAt(17),
        Fault::TruncateAfter(500),
        Fault::StallAfter(100),
    ];
    let by_path = chunks.iter().enumerate().skip(1).zip(faults).filter_map(|((number, chunk), fault)| {
        Some((format!("{number}/{}", chunk.files.keys().next_back()?), fault))
    });
    by_path.collect()
}

fn chunk_id(chunk: &DemoChunk) -> ChunkId {
    let mut hasher = Sha256::new();
    for (name, bytes) in &chunk.files {
        hasher.update(name);
        hasher.update(bytes);
    }
    hasher.update(chunk.blocks.start.to_le_bytes());
    hasher.finalize().into()
}

fn flip_a_bit(path: &Path) -> Result<()> {
    let flip = || {
        let (Some(parent), Some(name)) = (path.parent(), path.file_name()) else { return Ok(()) };
        let file = Disk::open(parent)?.edit_file(Path::new(name))?;
        let mut byte = [0];
        file.read_exact_at(&mut byte, 0)?;
        file.write_all_at(&byte.map(|byte| byte ^ 1), 0)
    };
    flip().map_err(|error| Error::Io("corrupting a file", error))
}
