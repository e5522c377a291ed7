//! `Queries`: lets child processes answer SQL. The daemon only gives them tables and bytes, and ends them.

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

/// How many queries may wait for their turn, and for how long.
const WAITING_MAX: usize = 32;
const WAIT_MAX: Duration = Duration::from_secs(10);

/// An engine without work ends after this time, and its memory and all rows in it go with it.
const IDLE_MAX: Duration = Duration::from_secs(30);

/// The memory of the daemon that one query takes: the pieces that are read for it, and those on the way to its client.
const SHARE_BYTES: usize = (ASKS_MAX + 6) * PIECE_BYTES_MAX;

#[derive(Debug)]
pub(super) struct Queries {
    limits: QueryLimits,
    memory: Room,
    /// The numbers of the cores that the engines share while streams change.
    fewer_cores: Option<Range<usize>>,
    /// For the queries that run, and for those that run or wait.
    turns: Semaphore,
    places: Semaphore,
    idle: Mutex<Vec<(Child, Instant)>>,
    /// How many queries were answered, were wrong, went beyond a limit, failed, and were left by their clients.
    outcomes: Mutex<[u64; 5]>,
}

impl Queries {
    pub(super) fn new(limits: QueryLimits, memory: &Room) -> Arc<Queries> {
        let (turns, places) = (Semaphore::new(limits.at_once), Semaphore::new(limits.at_once + WAITING_MAX));
        Arc::new(Queries {
            limits,
            memory: memory.clone(),
            fewer_cores: cores::fewer(),
            turns,
            places,
            idle: Mutex::default(),
            outcomes: Mutex::default(),
        })
    }

    /// Begins a query. Dropping the receiver ends it. So does the end of `running`, because a successor waits for this daemon.
    pub(super) fn begin(
        self: &Arc<Queries>,
        query: Query,
        tables: Tables,
        mut running: watch::Receiver<()>,
    ) -> mpsc::Receiver<Piece> {
        let (own, (pieces, receiver)) = (Arc::clone(self), mpsc::channel(1));
        tokio::spawn(async move {
            let end = tokio::select! {
                end = own.run(query, &tables, &pieces) => Some(end),
                () = pieces.closed() => None,
                _ = running.changed() => None,
            };
            own.count(end.as_ref());
            if let Some(end) = end {
                let _has_left = pieces.send(end.map(|()| None)).await;
            }
        });
        receiver
    }

    async fn run(&self, query: Query, tables: &Tables, sender: &mpsc::Sender<Piece>) -> Result<(), Fault> {
        let QueryLimits { at_once, memory, time } = self.limits;
        if at_once == 0 || !cfg!(feature = "engine") {
            let why =
                if at_once == 0 { "runs with --queries 0" } else { "was built without the feature engine" };
            return Err(Fault::new(Cause::Query, format!("this daemon answers no SQL, because it {why}")));
        }
        let busy = || {
            Fault::new(
                Cause::Busy,
                format!("{at_once} other queries are running, which is what --queries allows"),
            )
        };
        let _place = self.places.try_acquire().map_err(|_| busy())?;
        let _turn = timeout(WAIT_MAX, self.turns.acquire()).await.map_err(|_| busy())?;
        let mut share = Share::default();
        self.memory
            .grow(&mut share, SHARE_BYTES)
            .await
            .map_err(|busy| Fault::new(Cause::Busy, busy.to_string()))?;
        let pieces = Pieces { sender, memory: Arc::new(share) };
        let mut child = self.idle_child().map_or_else(|| Child::start(memory), Ok)?;
        let too_long = |_| {
            Fault::new(
                Cause::Time,
                format!("the query has taken {}, with the sending of its answer", show_duration(time)),
            )
            .hint("ask for fewer rows, or give the daemon a longer --query-time")
        };
        let cores = Cores::new(self.fewer_cores.clone(), &tables.streams);
        let end = timeout(time, child.answer(query, (tables, cores), &pieces)).await.map_err(too_long)?;
        if child.is_ready()
            && end.as_ref().err().is_none_or(|fault| matches!(fault.cause, Cause::Query | Cause::NoTable))
        {
            locked(&self.idle).push((child, Instant::now()));
        }
        end.map_err(|fault| match fault.cause {
            Cause::Memory => Fault::new(
                Cause::Memory,
                format!("the query needs more than {} of memory", show_bytes(memory)),
            )
            .hint("sort, group or join fewer rows, or give the daemon more --query-memory"),
            _ => fault,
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

    fn count(&self, end: Option<&Result<(), Fault>>) {
        let [answered, wrong, limited, failed, left] = &mut *locked(&self.outcomes);
        *match end.map(|end| end.as_ref().map_err(|fault| fault.cause)) {
            Some(Ok(())) => answered,
            Some(Err(Cause::Query | Cause::NoTable)) => wrong,
            Some(Err(Cause::Memory | Cause::Time | Cause::Busy)) => limited,
            Some(Err(Cause::Table | Cause::Engine)) => failed,
            None => left,
        } += 1;
    }

    /// Returns how many queries have ended in each way.
    pub(super) fn outcomes(&self) -> Vec<(&'static str, u64)> {
        ["answered", "wrong", "limited", "failed", "left"].into_iter().zip(*locked(&self.outcomes)).collect()
    }
}
