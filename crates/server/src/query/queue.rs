//! `QueryQueue`: admission control for the regular engines, first come, first served.

use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use host::locked;
use quantity::show_duration;
use query_wire::{Query, QueryError, QueryErrorKind};
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use crate::config::QueryLimits;

/// A query takes another place in the queue for this much text, so that waiting requests cannot use up the memory for
/// the bodies of appends.
const BYTES_PER_PLACE: usize = 32 << 10;

/// A query may wait for this many query timeouts, so a dashboard succeeds if it has at most as many slow panels for each
/// engine.
const TIMEOUTS_IN_QUEUE: u32 = 10;
const QUEUE_TIMEOUT_MIN: Duration = Duration::from_secs(10);

/// A query that has waited this long is overdue. Short queries finish earlier, so they evict no stalled client.
const OVERDUE_AFTER: Duration = Duration::from_secs(1);

/// The queue is stalled once it has admitted no query for this long.
const STALLED_AFTER: Duration = Duration::from_secs(2);

/// A query that has waited this long counts as stalled even in a queue that moves, because that queue may be very long.
const MOVING_WAIT_MAX: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(super) struct QueryQueue {
    limits: QueryLimits,
    /// One permit for each regular engine.
    run_permits: Semaphore,
    places: Semaphore,
    queued: AtomicU64,
    overdue: AtomicU64,
    last_admission: Mutex<Instant>,
}

/// A query's place in the queue.
pub(super) struct Place<'q> {
    queue: &'q QueryQueue,
    entered_at: Instant,
    _permit: SemaphorePermit<'q>,
    _queued: Counted<'q>,
}

/// Increments a gauge until it is dropped.
struct Counted<'g>(&'g AtomicU64);

impl QueryQueue {
    pub(super) fn new(limits: QueryLimits) -> QueryQueue {
        QueryQueue {
            limits,
            run_permits: Semaphore::new(limits.concurrency),
            places: Semaphore::new(limits.queue_length),
            queued: AtomicU64::new(0),
            overdue: AtomicU64::new(0),
            last_admission: Mutex::new(Instant::now()),
        }
    }

    /// Returns the permit for a regular engine if one is free, which implies that no query waits.
    pub(super) fn try_admit(&self) -> Option<SemaphorePermit<'_>> {
        self.run_permits.try_acquire().ok().inspect(|_| self.record_admission())
    }

    fn record_admission(&self) {
        *locked(&self.last_admission) = Instant::now();
    }

    /// Takes a place in the queue. Fails if it is full.
    pub(super) fn enter(&self, query: &Query) -> Result<Place<'_>, QueryError> {
        let bytes = query.size_bytes();
        let places = u32::try_from(1 + bytes / BYTES_PER_PLACE).unwrap_or(u32::MAX);
        let permit = self.places.try_acquire_many(places).map_err(|_| self.busy("the queue is full"))?;
        Ok(Place {
            queue: self,
            entered_at: Instant::now(),
            _permit: permit,
            _queued: Counted::new(&self.queued),
        })
    }

    fn busy(&self, reason: &str) -> QueryError {
        let running = self.limits.concurrency;
        let message =
            format!("{running} other queries are running, which is the limit set by --queries, and {reason}");
        QueryError::new(QueryErrorKind::Busy, message)
    }

    pub(super) fn has_overdue_queries(&self) -> bool {
        self.overdue.load(Ordering::Relaxed) > 0
    }

    /// Returns the number of unfinished queries in each state, with the state's metric label.
    pub(super) fn states(&self) -> Vec<(&'static str, u64)> {
        let running = self.limits.concurrency - self.run_permits.available_permits();
        vec![("running", running as u64), ("queued", self.queued.load(Ordering::Relaxed))]
    }
}

impl<'q> Place<'q> {
    /// Waits for the permit for a regular engine. The query's position in the queue is set by the first poll.
    pub(super) async fn admitted(&self) -> Result<SemaphorePermit<'q>, QueryError> {
        let queue = self.queue;
        let limit = QUEUE_TIMEOUT_MIN.max(queue.limits.progress_timeout * TIMEOUTS_IN_QUEUE);
        let become_overdue = async {
            sleep(OVERDUE_AFTER).await;
            let _overdue = Counted::new(&queue.overdue);
            std::future::pending().await
        };
        let permit = tokio::select! {
            permit = timeout(limit, queue.run_permits.acquire()) => permit.ok().and_then(Result::ok),
            never = become_overdue => never,
        };
        permit
            .inspect(|_| queue.record_admission())
            .ok_or_else(|| queue.busy(&format!("this query has waited for {}", show_duration(limit))))
    }

    /// Returns once the query cannot expect a regular engine soon.
    pub(super) async fn stalled(&self) {
        loop {
            let last_admission = *locked(&self.queue.last_admission);
            let deadline = (last_admission + STALLED_AFTER).min(self.entered_at + MOVING_WAIT_MAX);
            if deadline <= Instant::now() {
                return;
            }
            sleep_until(deadline).await;
        }
    }
}

impl<'g> Counted<'g> {
    fn new(gauge: &'g AtomicU64) -> Counted<'g> {
        gauge.fetch_add(1, Ordering::Relaxed);
        Counted(gauge)
    }
}

impl Drop for Counted<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use futures_util::future::join_all;
    use query_wire::Format;

    use super::*;

    fn queue() -> QueryQueue {
        QueryQueue::new(QueryLimits {
            disk: 0,
            concurrency: 2,
            queue_length: 32,
            memory: 1 << 30,
            progress_timeout: Duration::from_secs(30),
            timeout: Duration::from_mins(10),
        })
    }

    fn query(bytes: usize) -> Query {
        Query::plain(" ".repeat(bytes), Format::Lines)
    }

    #[tokio::test(start_paused = true)]
    async fn slow_queries_run_in_order_until_the_queue_timeout() {
        let queue = queue();
        let started_at = Instant::now();
        let run = |_| async {
            let place = queue.enter(&query(10)).unwrap();
            let permit = place.admitted().await;
            let waited = started_at.elapsed().as_secs();
            if permit.is_ok() {
                sleep(Duration::from_secs(29)).await;
            }
            (permit.is_ok(), waited)
        };
        let expected: Vec<_> = (0..22).map(|index| (true, index / 2 * 29)).chain([(false, 300)]).collect();
        assert_eq!(join_all((0..23).map(run)).await, expected);
        assert_eq!(queue.states(), [("running", 0), ("queued", 0)]);
        assert!(!queue.has_overdue_queries());
    }

    #[tokio::test(start_paused = true)]
    async fn a_query_is_stalled_when_the_queue_stops_or_is_too_long() {
        for (admissions, expected_seconds) in [(1, 2), (4, 5), (30, 10)] {
            let queue = queue();
            let started_at = Instant::now();
            let place = queue.enter(&query(10)).unwrap();
            let admit_each_second = async {
                for _ in 0..admissions {
                    drop(queue.enter(&query(10)).unwrap().admitted().await);
                    sleep(Duration::from_secs(1)).await;
                }
            };
            let stalled = async {
                place.stalled().await;
                started_at.elapsed().as_secs()
            };
            assert_eq!(tokio::join!(admit_each_second, stalled).1, expected_seconds);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn large_queries_fill_the_queue_sooner() {
        let queue = queue();
        let capacity =
            |bytes| std::iter::from_fn(|| queue.enter(&query(bytes)).ok()).collect::<Vec<_>>().len();
        assert_eq!([10, 100 << 10].map(capacity), [32, 8]);
    }
}
