//! `QueryPool`: runs SQL queries in child processes, with admission control, a memory limit and a timeout. The server
//! only supplies table metadata and file contents.

mod child;
mod cores;
mod tables;

use std::ops::Range;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use budget::{Room, Share};
use host::locked;
use quantity::{show_bytes, show_duration};
use query_wire::{Cause, Fault, PIECE_BYTES_MAX, Query};
use tokio::sync::{Semaphore, mpsc, watch};
use tokio::time::{Instant, timeout};

use crate::server::chosen::QueryLimits;
pub(super) use crate::server::query::child::Piece;
use crate::server::query::child::{ASKS_MAX, Child, Pieces};
use crate::server::query::cores::Cores;
pub(super) use crate::server::query::tables::Tables;

/// The length limit and the timeout of the admission queue.
const WAITING_MAX: usize = 32;
const WAIT_MAX: Duration = Duration::from_secs(10);

/// The idle timeout of an engine process. Stopping the process frees its memory, including any rows left in it.
const IDLE_MAX: Duration = Duration::from_secs(30);

/// The memory that the server reserves per query, for file reads in progress and for results on their way to the
/// client.
const SHARE_BYTES: usize = (ASKS_MAX + 6) * PIECE_BYTES_MAX;

#[derive(Debug)]
pub(super) struct Queries {
    limits: QueryLimits,
    memory: Room,
    /// The range of cores that the engines share while streams are being written.
    fewer_cores: Option<Range<usize>>,
    /// One permit for each running query.
    turns: Semaphore,
    /// One permit for each running or queued query.
    places: Semaphore,
    idle: Mutex<Vec<(Child, Instant)>>,
    outcomes: Mutex<OutcomeCounts>,
}

/// How many queries have ended in each way.
#[derive(Clone, Copy, Debug, Default)]
struct OutcomeCounts {
    succeeded: u64,
    /// Bad SQL, or an unknown table.
    invalid: u64,
    /// Stopped by the memory limit, the timeout or admission control.
    limited: u64,
    failed: u64,
    /// Cancelled by a client disconnect or by shutdown.
    cancelled: u64,
}

impl Queries {
    pub(super) fn new(limits: QueryLimits, memory: &Room) -> Arc<Queries> {
        Arc::new(Queries {
            limits,
            memory: memory.clone(),
            fewer_cores: cores::fewer(),
            turns: Semaphore::new(limits.at_once),
            places: Semaphore::new(limits.at_once + WAITING_MAX),
            idle: Mutex::default(),
            outcomes: Mutex::default(),
        })
    }

    /// Starts a query. Dropping the receiver cancels it. So does the shutdown signal `running`, because a successor may
    /// be waiting for this server to stop.
    pub(super) fn begin(
        self: &Arc<Queries>,
        query: Query,
        tables: Tables,
        mut running: watch::Receiver<()>,
    ) -> mpsc::Receiver<Piece> {
        let pool = Arc::clone(self);
        let (pieces, receiver) = mpsc::channel(1);
        tokio::spawn(async move {
            let result = tokio::select! {
                result = pool.run(query, &tables, &pieces) => Some(result),
                () = pieces.closed() => None,
                _ = running.changed() => None,
            };
            pool.count(result.as_ref());
            if let Some(result) = result {
                let _has_left = pieces.send(result.map(|()| None)).await;
            }
        });
        receiver
    }

    async fn run(&self, query: Query, tables: &Tables, sender: &mpsc::Sender<Piece>) -> Result<(), Fault> {
        let QueryLimits { at_once: concurrency, memory, time } = self.limits;
        if concurrency == 0 || !cfg!(feature = "engine") {
            let reason = if concurrency == 0 {
                "runs with --queries 0"
            } else {
                "was built without the feature engine"
            };
            return Err(Fault::new(Cause::Query, format!("this daemon answers no SQL, because it {reason}")));
        }
        let busy = || {
            Fault::new(
                Cause::Busy,
                format!("{concurrency} other queries are running, which is what --queries allows"),
            )
        };
        let _queue_permit = self.places.try_acquire().map_err(|_| busy())?;
        let _run_permit = timeout(WAIT_MAX, self.turns.acquire()).await.map_err(|_| busy())?;
        let mut reservation = Share::default();
        self.memory
            .grow(&mut reservation, SHARE_BYTES)
            .await
            .map_err(|busy| Fault::new(Cause::Busy, busy.to_string()))?;
        let sink = Pieces { sender, memory: Arc::new(reservation) };
        let mut child = match self.idle_child() {
            Some(child) => child,
            None => Child::start(memory)?,
        };
        let timed_out = |_| {
            Fault::new(
                Cause::Time,
                format!("the query has taken {}, with the sending of its answer", show_duration(time)),
            )
            .hint("ask for fewer rows, or give the daemon a longer --query-time")
        };
        let cores = Cores::new(self.fewer_cores.clone(), &tables.streams);
        let result = timeout(time, child.answer(query, tables, cores, &sink)).await.map_err(timed_out)?;
        if child.is_ready()
            && result.as_ref().err().is_none_or(|error| matches!(error.cause, Cause::Query | Cause::NoTable))
        {
            locked(&self.idle).push((child, Instant::now()));
        }
        result.map_err(|error| match error.cause {
            Cause::Memory => Fault::new(
                Cause::Memory,
                format!("the query needs more than {} of memory", show_bytes(memory)),
            )
            .hint("sort, group or join fewer rows, or give the daemon more --query-memory"),
            _ => error,
        })
    }

    fn idle_child(&self) -> Option<Child> {
        let mut idle = locked(&self.idle);
        idle.retain_mut(|(child, _)| child.is_ready());
        idle.pop().map(|(child, _)| child)
    }

    pub(super) fn end_idle_engines(&self) {
        locked(&self.idle).retain(|(_, since)| since.elapsed() < IDLE_MAX);
    }

    fn count(&self, result: Option<&Result<(), Fault>>) {
        let mut counts = locked(&self.outcomes);
        match result {
            Some(Ok(())) => counts.succeeded += 1,
            Some(Err(error)) => match error.cause {
                Cause::Query | Cause::NoTable => counts.invalid += 1,
                Cause::Memory | Cause::Time | Cause::Busy => counts.limited += 1,
                Cause::Table | Cause::Engine => counts.failed += 1,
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
