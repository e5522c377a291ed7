//! `UnitQueue`: hands out the units of a scan in order, and works ahead on the next ones.
//!
//! Working ahead hides a bucket's latency, and lets a scan that must keep its order use all threads. It takes its memory
//! from pools of its own and never waits for them, so a consumer can always read its next unit itself. If the query may
//! end early, the lookahead starts at nothing and doubles, so the wasted work is at most proportional to the useful work.

use std::collections::VecDeque;
use std::sync::Arc;

use datafusion::common::runtime::SpawnedTask;
use datafusion::datasource::listing::PartitionedFile;
use datafusion::error::{DataFusionError, Result};
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryPool, MemoryReservation};
use futures_util::future::{BoxFuture, ready};
use futures_util::stream::{self, BoxStream};
use futures_util::{FutureExt, StreamExt};
use ngram_filter::Search;
use tokio::sync::{mpsc, oneshot};

use crate::memory::ReadAheadMemory;
use crate::scan::selection::units_of;
use crate::scan::state::Scan;
use crate::scan::units::{OpenUnit, Unit};

/// The most files whose footers and filters are read at once, and the most units that are read ahead from a bucket.
const FILES_AHEAD_MAX: usize = 64;
const UNITS_AHEAD_MAX: usize = 64;

/// For each file that did not end the query, this many more are examined at once. A search starts with as many, because it
/// rules out most files.
const FILES_PER_FILE: usize = 4;

/// The memory of a footer with its page index, for each column of each row group.
const COLUMN_CHUNK_BYTES: usize = 1200;

/// A row group has about this many rows or bytes, whichever it reaches first.
const GROUP_ROWS: usize = 128 << 10;
const GROUP_BYTES: u64 = 8 << 20;

/// More than a scan has partitions. Each has at most one request, so none ever waits to send it.
const CONSUMERS_MAX: usize = 1 << 16;

pub(crate) type Units = BoxStream<'static, Result<OpenUnit>>;
type Job = BoxFuture<'static, Result<OpenUnit>>;

/// Consumers request their units from a task. With a lock instead, a consumer that is no longer polled could block
/// the others.
#[derive(Debug)]
pub(super) struct UnitQueue {
    requests: mpsc::Sender<Request>,
    _task: SpawnedTask<()>,
}

struct Request {
    /// Whether the consumer has finished a unit.
    is_repeated: bool,
    reply: oneshot::Sender<Option<Job>>,
}

/// A unit passes through these queues from the first to the last.
struct Scheduler {
    scan: Arc<Scan>,
    memory: Arc<ReadAheadMemory>,
    /// How many units are read ahead while the files are local.
    spare_threads: usize,
    files: VecDeque<PartitionedFile>,
    examined: VecDeque<(SpawnedTask<Result<Vec<Unit>>>, MemoryReservation)>,
    selected: VecDeque<Result<Unit>>,
    started: VecDeque<Job>,
    waiting: VecDeque<oneshot::Sender<Option<Job>>>,
    finished_files: usize,
    finished_units: usize,
}

impl UnitQueue {
    /// Nothing is read before the first unit is requested.
    pub(super) fn new(
        scan: Arc<Scan>,
        files: Vec<PartitionedFile>,
        memory: Arc<ReadAheadMemory>,
        spare_threads: usize,
    ) -> Arc<UnitQueue> {
        let scheduler = Scheduler {
            scan,
            memory,
            spare_threads,
            files: files.into(),
            examined: VecDeque::new(),
            selected: VecDeque::new(),
            started: VecDeque::new(),
            waiting: VecDeque::new(),
            finished_files: 0,
            finished_units: 0,
        };
        let (requests, receiver) = mpsc::channel(CONSUMERS_MAX);
        Arc::new(UnitQueue { requests, _task: SpawnedTask::spawn(scheduler.run(receiver)) })
    }

    /// Returns the units for one consumer.
    pub(super) fn units(self: Arc<UnitQueue>) -> Units {
        let units = stream::try_unfold((self, false), |(queue, is_repeated)| async move {
            let (reply, job) = oneshot::channel();
            let _fails_below = queue.requests.send(Request { is_repeated, reply }).await;
            let job =
                job.await.map_err(|_| DataFusionError::Internal("a scan's task has ended".to_owned()))?;
            match job {
                Some(job) => Ok(Some((job.await?, (queue, true)))),
                None => Ok(None),
            }
        });
        units.boxed()
    }
}

impl Scheduler {
    async fn run(mut self, mut requests: mpsc::Receiver<Request>) {
        let Some(first) = requests.recv().await else { return };
        self.waiting.push_back(first.reply);

        loop {
            self.serve_waiting();
            self.start_units();
            let needs_units = self.selected.is_empty()
                && (!self.waiting.is_empty() || self.started.len() < self.units_ahead());
            if needs_units {
                self.examine_files();
            }

            let next_file = async {
                match self.examined.front_mut().filter(|_| needs_units) {
                    Some((task, _)) => task.await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                request = requests.recv() => {
                    let Some(request) = request else { return };
                    self.finished_units += usize::from(request.is_repeated);
                    self.waiting.push_back(request.reply);
                }
                units = next_file => {
                    self.examined.pop_front();
                    self.finished_files += 1;
                    match units.unwrap_or_else(|error| Err(DataFusionError::ExecutionJoin(Box::new(error)))) {
                        Ok(units) => self.selected.extend(units.into_iter().map(Ok)),
                        Err(error) => self.selected.push_back(Err(error)),
                    }
                }
            }
        }
    }

    fn serve_waiting(&mut self) {
        while !self.waiting.is_empty() {
            let job = self.started.pop_front().or_else(|| {
                Some(match self.selected.pop_front()? {
                    Ok(unit) => unit.open(Arc::clone(&self.scan)).boxed(),
                    Err(error) => ready(Err(error)).boxed(),
                })
            });
            if job.is_none() && !(self.files.is_empty() && self.examined.is_empty()) {
                return;
            }
            if let Some(consumer) = self.waiting.pop_front() {
                // A consumer that has left wants no more rows, as after its limit.
                drop(consumer.send(job));
            }
        }
    }

    fn units_ahead(&self) -> usize {
        if !self.memory.is_spare() {
            return 0;
        }
        let is_remote = self.scan.table.store.downloaded_bytes.value() > 0;
        let useful = if is_remote { UNITS_AHEAD_MAX } else { self.spare_threads };
        if self.scan.may_end_early() { useful.min(self.finished_units) } else { useful }
    }

    fn start_units(&mut self) {
        while self.started.len() < self.units_ahead()
            && let Some(Ok(next)) = self.selected.front()
            && let Some(memory) = reserve(&self.memory.units, next.memory_bytes)
            && let Some(Ok(unit)) = self.selected.pop_front()
        {
            let scan = Arc::clone(&self.scan);
            let task = SpawnedTask::spawn(async move { unit.open(scan).await?.read_ahead().await });
            let job = async move {
                let _held = memory;
                task.await.unwrap_or_else(|error| Err(DataFusionError::ExecutionJoin(Box::new(error))))
            };
            self.started.push_back(job.boxed());
        }
    }

    fn examine_files(&mut self) {
        let first = if self.scan.search == Search::Unknown { 1 } else { FILES_PER_FILE };
        let slow_start = first + FILES_PER_FILE * self.finished_files;
        let files_max =
            if self.scan.may_end_early() { slow_start.min(FILES_AHEAD_MAX) } else { FILES_AHEAD_MAX };
        let files_max = if self.memory.is_spare() { files_max } else { 1 };
        while self.examined.len() < files_max
            && let Some(next) = self.files.front()
            // The first file needs no memory from the pool, because the scan would read it in any case.
            && let bytes = if self.examined.is_empty() { 0 } else { self.footer_bytes(next) }
            && let Some(memory) = reserve(&self.memory.footers, bytes)
            && let Some(file) = self.files.pop_front()
        {
            let scan = Arc::clone(&self.scan);
            self.examined.push_back((SpawnedTask::spawn(async move { units_of(&scan, file).await }), memory));
        }
    }

    fn footer_bytes(&self, file: &PartitionedFile) -> usize {
        let rows = file.statistics.as_ref().and_then(|it| it.num_rows.get_value()).copied().unwrap_or(0);
        let groups =
            1 + rows / GROUP_ROWS + usize::try_from(file.object_meta.size / GROUP_BYTES).unwrap_or(0);
        groups * self.scan.table.leaves * COLUMN_CHUNK_BYTES
    }
}

fn reserve(pool: &Arc<dyn MemoryPool>, bytes: usize) -> Option<MemoryReservation> {
    let reservation = MemoryConsumer::new("ReadAhead").register(pool);
    reservation.try_grow(bytes).ok().map(|()| reservation)
}
