//! `QueryPool`: runs SQL queries in child processes, with admission control, a memory limit and a timeout. The server
//! only supplies table metadata and file contents. Nothing here depends on the client's protocol.
//!
//! A query runs on one of `--queries` regular engines. While it is queued for one, it also gets turns on one more, small
//! engine, so that a short query need not wait for long ones. Results from that engine are sent only when complete, so a
//! query can be restarted without its client noticing.

mod affinity;
mod columns_read;
mod delivery;
pub(crate) mod described_tables;
mod engine_health;
mod engine_process;
mod engine_usage;
mod idle_engines;
mod queue;
mod reads;
mod row_filters;
mod scan_totals;
mod short_lane;
mod spill_quota;
mod spool;
mod tables;

use std::ops::Range;
use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use budget::{MemoryPool, Reservation};
use bytes::Bytes;
use host::locked;
use quantity::show_bytes;
use query_wire::{CACHE_SETTING, PAYLOAD_BYTES_MAX, Protocol, Query, QueryError, QueryErrorKind};
use streams::Streams;
use tokio::sync::{SemaphorePermit, mpsc, watch};
use tokio::time::{Instant, sleep, timeout};

use crate::config::{QueryLimits, SHORT_QUERY_BYTES};
use crate::limits::reserved_bytes::with_reservation;
use crate::query::affinity::CpuAffinity;
pub(crate) use crate::query::columns_read::ColumnsRead;
use crate::query::engine_health::EngineHealth;
pub(crate) use crate::query::engine_process::ResultPiece;
use crate::query::engine_process::{EngineProcess, ResultSink};
use crate::query::idle_engines::IdleEngines;
use crate::query::queue::QueryQueue;
use crate::query::reads::{FileReads, RESERVED_READS};
pub(crate) use crate::query::row_filters::RowFilters;
use crate::query::scan_totals::ScanTotals;
use crate::query::short_lane::{SLICE_MIN, ShortLane, Turn, Usage};
pub(crate) use crate::query::tables::{QueryTables, QueryTrace, TablesRead};

/// The memory that the server reserves per query, for file reads in progress and for results on their way to the
/// client.
const RESERVATION_BYTES: usize = (RESERVED_READS + 6) * PAYLOAD_BYTES_MAX;

/// The size limit of a short query's result, which is buffered within that reservation.
const SHORT_RESULT_BYTES_MAX: usize = 4 * PAYLOAD_BYTES_MAX;

#[derive(Debug)]
pub(crate) struct QueryPool {
    limits: QueryLimits,
    memory: MemoryPool,
    /// The CPU cores to which all engine processes are confined while streams are being written. `None` if only one
    /// core is usable.
    restricted_cores: Option<Range<usize>>,
    queue: QueryQueue,
    regular_engines: IdleEngines,
    short_lane: ShortLane,
    short_engine: IdleEngines,
    engines_started: AtomicU64,
    pub(crate) health: EngineHealth,
    outcomes: Mutex<OutcomeCounts>,
    pub(crate) scans: ScanTotals,
}

/// How a query leaves the queue.
enum Admission<'p> {
    /// It may run on a regular engine.
    Admitted(SemaphorePermit<'p>),
    /// It has finished as a short query, with this result.
    Finished(Bytes),
}

/// An engine that is about to run a query, and the server's memory for that query.
struct Lease<'p> {
    engine: EngineProcess,
    returns_to: &'p IdleEngines,
    memory: Arc<Reservation>,
}

/// The number of finished queries for each outcome.
#[derive(Clone, Copy, Debug, Default)]
struct OutcomeCounts {
    succeeded: u64,
    /// Queries with bad SQL or an unknown table.
    invalid: u64,
    /// Queries stopped by the memory limit, the timeout or admission control.
    limited: u64,
    failed: u64,
    /// Queries cancelled by a client disconnect or by shutdown.
    cancelled: u64,
}

impl QueryPool {
    pub(crate) fn new(limits: QueryLimits, memory: &MemoryPool) -> Arc<QueryPool> {
        let runs_queries = limits.concurrency > 0 && cfg!(feature = "engine");
        Arc::new(QueryPool {
            limits,
            memory: memory.clone(),
            restricted_cores: affinity::restricted_cores(),
            queue: QueryQueue::new(limits),
            regular_engines: IdleEngines::new(limits),
            short_lane: ShortLane::default(),
            short_engine: IdleEngines::new(QueryLimits { memory: SHORT_QUERY_BYTES, disk: 0, ..limits }),
            engines_started: AtomicU64::new(0),
            health: if runs_queries { EngineHealth::probe() } else { EngineHealth::default() },
            outcomes: Mutex::default(),
            scans: ScanTotals::default(),
        })
    }

    /// Starts a query. Dropping the receiver cancels it. So does the shutdown signal `running`, because a successor may
    /// be waiting for this server to stop.
    pub(crate) fn start(
        self: &Arc<QueryPool>,
        query: Query,
        mut tables: QueryTables,
        mut running: watch::Receiver<()>,
    ) -> mpsc::Receiver<ResultPiece> {
        if let Protocol::Postgres(request) = &query.protocol
            && request.session.settings.iter().any(|(name, value)| name == CACHE_SETTING && value == "off")
        {
            tables.bypass_cache();
        }
        let pool = Arc::clone(self);
        let (pieces, receiver) = mpsc::channel(1);
        tokio::spawn(async move {
            let result = tokio::select! {
                result = pool.run(query, &tables, &pieces) => Some(result),
                () = pieces.closed() => None,
                _ = running.changed() => None,
            };
            // A stalled client may never take the last piece, and must not keep the snapshots until then.
            drop(tables);
            pool.record_outcome(result.as_ref());
            if let Some(result) = result {
                let _has_left = pieces.send(result.map(|()| None)).await;
            }
        });
        receiver
    }

    /// Buffers the rest of a result, which is `unread` and then `pieces`, so that its query need not wait for the client.
    pub(crate) fn spool(
        self: &Arc<QueryPool>,
        unread: Bytes,
        pieces: mpsc::Receiver<ResultPiece>,
        is_fetching: watch::Receiver<bool>,
        streams: &Streams,
        memory: &MemoryPool,
    ) -> mpsc::Receiver<ResultPiece> {
        let pool = Arc::clone(self);
        let has_waiters = move || pool.queue.has_overdue_queries() || pool.memory.waiters() > 0;
        spool::start(unread, pieces, is_fetching, has_waiters, streams.clone(), self.limits, memory.clone())
    }

    async fn run(
        &self,
        query: Query,
        tables: &QueryTables,
        sender: &mpsc::Sender<ResultPiece>,
    ) -> Result<(), QueryError> {
        let QueryLimits { concurrency, memory, progress_timeout, .. } = self.limits;
        if concurrency == 0 || !cfg!(feature = "engine") {
            let reason = if concurrency == 0 {
                "runs with --queries 0"
            } else {
                "was built without the feature engine"
            };
            return Err(QueryError::new(
                QueryErrorKind::Query,
                format!("this server does not run SQL, because it {reason}"),
            ));
        }

        let admission = match self.queue.try_admit() {
            Some(permit) => Admission::Admitted(permit),
            None => self.wait_in_queue(&query, tables).await?,
        };
        let _permit = match admission {
            Admission::Admitted(permit) => permit,
            Admission::Finished(result) => {
                let _has_left = sender.send(Ok(Some(result))).await;
                return Ok(());
            }
        };

        let lease = self.lease(&self.regular_engines, tables).await?;
        let stream =
            |pieces| delivery::stream(pieces, sender, progress_timeout, || self.queue.has_overdue_queries());
        let result = timeout(self.limits.timeout, self.execute(lease, query, tables, stream))
            .await
            .map_err(|_| delivery::timeout_error(self.limits.timeout))?;

        result.map_err(|error| match error.cause {
            QueryErrorKind::Memory => QueryError::new(
                QueryErrorKind::Memory,
                format!("the query needs more than {} of memory", show_bytes(memory)),
            )
            .hint("sort, group or join fewer rows, or raise the server's --query-memory"),
            _ => error,
        })
    }

    /// Waits for a regular engine, and meanwhile takes turns on the engine for short queries.
    async fn wait_in_queue(&self, query: &Query, tables: &QueryTables) -> Result<Admission<'_>, QueryError> {
        let place = self.queue.enter(query)?;
        let mut admitted = pin!(place.admitted());
        let mut usage = Usage::default();
        let mut was_preempted = false;

        while usage.is_short(self.limits.progress_timeout) {
            // A preempted turn is wasted CPU time, which slows the regular engines. So while they work off a burst, such
            // as the panels of a dashboard, each query gets only its first turn.
            let next_turn = async {
                if was_preempted {
                    place.stalled().await;
                }
                self.short_lane.acquire(usage).await
            };
            let turn = tokio::select! {
                biased;
                permit = &mut admitted => return permit.map(Admission::Admitted),
                turn = next_turn => turn,
            };

            // A regular engine that becomes free waits for one time slice, in which a short query finishes.
            let admitted_later = async {
                sleep(SLICE_MIN).await;
                admitted.as_mut().await
            };
            let outcome = tokio::select! {
                outcome = self.take_turn(&turn, &mut usage, query, tables) => outcome,
                permit = admitted_later => Some(Ok(Admission::Admitted(permit?))),
            };

            // The next attempt takes new snapshots, because those of this one may expire in the queue.
            tables.close_all();
            match outcome {
                Some(Err(error)) if !is_the_fault_of_the_query(&error) => break,
                Some(outcome) => return outcome,
                None => was_preempted = true,
            }
        }

        admitted.await.map(Admission::Admitted)
    }

    /// Runs a query on the engine for short queries. Returns `None` if it is preempted.
    async fn take_turn(
        &self,
        turn: &Turn<'_>,
        usage: &mut Usage,
        query: &Query,
        tables: &QueryTables,
    ) -> Option<Result<Admission<'_>, QueryError>> {
        let lease = match self.lease(&self.short_engine, tables).await {
            Ok(lease) => lease,
            Err(error) => return Some(Err(error)),
        };
        let pid = lease.engine.id();
        let memory = Arc::clone(&lease.memory);
        // Without `/proc`, wall time stands in for CPU time.
        let started_at = Instant::now();
        let cpu_time = || pid.and_then(engine_usage::cpu_time).unwrap_or_else(|| started_at.elapsed());
        let collect = |pieces| delivery::collect(pieces, SHORT_RESULT_BYTES_MAX);
        tokio::select! {
            biased;
            () = turn.preempted(usage, self.limits.progress_timeout, cpu_time) => None,
            result = self.execute(lease, query.clone(), tables, collect) => {
                Some(result.map(|bytes| Admission::Finished(with_reservation(bytes, memory))))
            }
        }
    }

    /// Takes an idle engine, or starts one. The caller has a permit or a turn, which limits the number of engines.
    async fn lease<'p>(&self, idle: &'p IdleEngines, tables: &QueryTables) -> Result<Lease<'p>, QueryError> {
        let mut reservation = Reservation::default();
        self.memory
            .grow(&mut reservation, RESERVATION_BYTES)
            .await
            .map_err(|busy| QueryError::new(QueryErrorKind::Busy, busy.to_string()))?;
        let engine = if let Some(engine) = idle.take() {
            engine
        } else {
            self.engines_started.fetch_add(1, Ordering::Relaxed);
            let started = EngineProcess::start(idle.limits, &tables.streams).await;
            started.inspect_err(|error| self.health.note_failed_start(error))?
        };
        Ok(Lease { engine, returns_to: idle, memory: Arc::new(reservation) })
    }

    /// Runs a query, and lets `consume` read its result. Kills the engine if `consume` fails or this future is dropped.
    async fn execute<T, F: Future<Output = Result<T, QueryError>>>(
        &self,
        Lease { mut engine, returns_to, memory }: Lease<'_>,
        query: Query,
        tables: &QueryTables,
        consume: impl FnOnce(mpsc::Receiver<ResultPiece>) -> F,
    ) -> Result<T, QueryError> {
        let (sender, pieces) = mpsc::channel(1);
        let cores = CpuAffinity::new(self.restricted_cores.clone(), &tables.streams);
        let produce = async move {
            let sink = ResultSink {
                sender: &sender,
                memory,
                reads: FileReads::new(&self.memory),
                totals: &self.scans,
            };
            let result = engine.run_query(query, tables, cores, &sink).await;
            if result.is_err() {
                tables.revalidate_files();
            }
            if let Err(error) = &result
                && !engine.has_started()
            {
                self.health.note_failed_start(error);
            }
            returns_to.put(engine, &result);
            // The query's own error must not interrupt `consume`, which still has the pieces that precede it.
            Ok(result)
        };
        let (result, consumed) = tokio::try_join!(produce, consume(pieces))?;
        result.map(|()| consumed)
    }

    pub(crate) fn stop_idle_engines(&self) {
        self.regular_engines.stop_expired();
        self.short_engine.stop_expired();
    }

    /// Returns the number of unfinished queries in each state, with the state's metric label.
    pub(crate) fn states(&self) -> Vec<(&'static str, u64)> {
        self.queue.states()
    }

    pub(crate) fn engines_started(&self) -> u64 {
        self.engines_started.load(Ordering::Relaxed)
    }

    fn record_outcome(&self, result: Option<&Result<(), QueryError>>) {
        let mut counts = locked(&self.outcomes);
        match result {
            Some(Ok(())) => {
                counts.succeeded += 1;
                self.health.note_success();
            }
            Some(Err(error)) => match error.cause {
                QueryErrorKind::Query | QueryErrorKind::NoTable => counts.invalid += 1,
                QueryErrorKind::Memory
                | QueryErrorKind::Disk
                | QueryErrorKind::Time
                | QueryErrorKind::Busy => counts.limited += 1,
                QueryErrorKind::Table | QueryErrorKind::Engine => counts.failed += 1,
            },
            None => counts.cancelled += 1,
        }
    }

    /// Returns the number of finished queries per outcome, with the outcome's metric label.
    pub(crate) fn outcomes(&self) -> Vec<(&'static str, u64)> {
        let counts = *locked(&self.outcomes);
        vec![
            ("answered", counts.succeeded),
            ("wrong", counts.invalid),
            ("limited", counts.limited),
            ("failed", counts.failed),
            ("left", counts.cancelled),
        ]
    }
}

/// Returns whether a query would also fail on an engine with more memory. Some functions report a failed allocation as
/// an invalid argument.
fn is_the_fault_of_the_query(error: &QueryError) -> bool {
    match error.cause {
        QueryErrorKind::NoTable => true,
        QueryErrorKind::Query => !error.what.to_lowercase().contains("alloc"),
        _ => false,
    }
}
