//! `QueryPool`: runs SQL queries in child processes, with admission control, a memory limit and a timeout. The server
//! only supplies table metadata and file contents.

mod affinity;
mod engine_process;
mod tables;

use std::ops::Range;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use budget::{MemoryPool, Reservation};
use host::locked;
use quantity::{show_bytes, show_duration};
use query_wire::{PAYLOAD_BYTES_MAX, Query, QueryError, QueryErrorKind};
use tokio::sync::{Semaphore, mpsc, watch};
use tokio::time::{Instant, timeout};

use crate::server::config::QueryLimits;
use crate::server::query::affinity::CpuAffinity;
pub(super) use crate::server::query::engine_process::ResultPiece;
use crate::server::query::engine_process::{ENGINE_REQUESTS_MAX, EngineProcess, ResultSink};
pub(super) use crate::server::query::tables::QueryTables;

/// The length limit and the timeout of the admission queue.
const QUEUE_LENGTH_MAX: usize = 32;
const QUEUE_TIMEOUT: Duration = Duration::from_secs(10);

/// The idle timeout of an engine process. Stopping the process frees its memory, including any rows left in it.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);

/// The memory that the server reserves per query, for file reads in progress and for results on their way to the
/// client.
const RESERVATION_BYTES: usize = (ENGINE_REQUESTS_MAX + 6) * PAYLOAD_BYTES_MAX;

#[derive(Debug)]
pub(super) struct QueryPool {
    limits: QueryLimits,
    memory: MemoryPool,
    /// The CPU cores to which all engine processes are confined while streams are being written. `None` if only one
    /// core is usable.
    restricted_cores: Option<Range<usize>>,
    /// One permit for each running query.
    run_permits: Semaphore,
    /// One permit for each running or queued query.
    queue_permits: Semaphore,
    idle: Mutex<Vec<(EngineProcess, Instant)>>,
    outcomes: Mutex<OutcomeCounts>,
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
    pub(super) fn new(limits: QueryLimits, memory: &MemoryPool) -> Arc<QueryPool> {
        Arc::new(QueryPool {
            limits,
            memory: memory.clone(),
            restricted_cores: affinity::restricted_cores(),
            run_permits: Semaphore::new(limits.concurrency),
            queue_permits: Semaphore::new(limits.concurrency + QUEUE_LENGTH_MAX),
            idle: Mutex::default(),
            outcomes: Mutex::default(),
        })
    }

    /// Starts a query. Dropping the receiver cancels it. So does the shutdown signal `running`, because a successor may
    /// be waiting for this server to stop.
    pub(super) fn start(
        self: &Arc<QueryPool>,
        query: Query,
        tables: QueryTables,
        mut running: watch::Receiver<()>,
    ) -> mpsc::Receiver<ResultPiece> {
        let pool = Arc::clone(self);
        let (pieces, receiver) = mpsc::channel(1);
        tokio::spawn(async move {
            let result = tokio::select! {
                result = pool.run(query, &tables, &pieces) => Some(result),
                () = pieces.closed() => None,
                _ = running.changed() => None,
            };
            pool.record_outcome(result.as_ref());
            if let Some(result) = result {
                let _has_left = pieces.send(result.map(|()| None)).await;
            }
        });
        receiver
    }

    async fn run(
        &self,
        query: Query,
        tables: &QueryTables,
        sender: &mpsc::Sender<ResultPiece>,
    ) -> Result<(), QueryError> {
        let QueryLimits { concurrency, memory, timeout: time } = self.limits;
        if concurrency == 0 || !cfg!(feature = "engine") {
            let reason = if concurrency == 0 {
                "runs with --queries 0"
            } else {
                "was built without the feature engine"
            };
            return Err(QueryError::new(
                QueryErrorKind::Query,
                format!("this daemon answers no SQL, because it {reason}"),
            ));
        }
        let busy = || {
            QueryError::new(
                QueryErrorKind::Busy,
                format!("{concurrency} other queries are running, which is what --queries allows"),
            )
        };
        let _queue_permit = self.queue_permits.try_acquire().map_err(|_| busy())?;
        let _run_permit = timeout(QUEUE_TIMEOUT, self.run_permits.acquire()).await.map_err(|_| busy())?;
        let mut reservation = Reservation::default();
        self.memory
            .grow(&mut reservation, RESERVATION_BYTES)
            .await
            .map_err(|busy| QueryError::new(QueryErrorKind::Busy, busy.to_string()))?;
        let sink = ResultSink { sender, memory: Arc::new(reservation) };
        let mut child = match self.take_idle_engine() {
            Some(child) => child,
            None => EngineProcess::start(memory)?,
        };
        let timed_out = |_| {
            QueryError::new(
                QueryErrorKind::Time,
                format!("the query has taken {}, with the sending of its answer", show_duration(time)),
            )
            .hint("ask for fewer rows, or give the daemon a longer --query-time")
        };
        let cores = CpuAffinity::new(self.restricted_cores.clone(), &tables.streams);
        let result = timeout(time, child.run_query(query, tables, cores, &sink)).await.map_err(timed_out)?;
        if child.is_reusable()
            && result
                .as_ref()
                .err()
                .is_none_or(|error| matches!(error.cause, QueryErrorKind::Query | QueryErrorKind::NoTable))
        {
            locked(&self.idle).push((child, Instant::now()));
        }
        result.map_err(|error| match error.cause {
            QueryErrorKind::Memory => QueryError::new(
                QueryErrorKind::Memory,
                format!("the query needs more than {} of memory", show_bytes(memory)),
            )
            .hint("sort, group or join fewer rows, or give the daemon more --query-memory"),
            _ => error,
        })
    }

    fn take_idle_engine(&self) -> Option<EngineProcess> {
        let mut idle = locked(&self.idle);
        idle.retain_mut(|(child, _)| child.is_reusable());
        idle.pop().map(|(child, _)| child)
    }

    pub(super) fn stop_idle_engines(&self) {
        locked(&self.idle).retain(|(_, since)| since.elapsed() < IDLE_TIMEOUT);
    }

    fn record_outcome(&self, result: Option<&Result<(), QueryError>>) {
        let mut counts = locked(&self.outcomes);
        match result {
            Some(Ok(())) => counts.succeeded += 1,
            Some(Err(error)) => match error.cause {
                QueryErrorKind::Query | QueryErrorKind::NoTable => counts.invalid += 1,
                QueryErrorKind::Memory | QueryErrorKind::Time | QueryErrorKind::Busy => counts.limited += 1,
                QueryErrorKind::Table | QueryErrorKind::Engine => counts.failed += 1,
            },
            None => counts.cancelled += 1,
        }
    }

    /// Returns the number of finished queries per outcome, with the outcome's metric label.
    pub(super) fn outcomes(&self) -> Vec<(&'static str, u64)> {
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
