//! `ShortLane`: schedules the engine that runs short queries while all regular engines are busy.
//!
//! The cost of a query is unknown until it has run. So queued queries take turns, and the one that has had the least
//! time goes first. A preempted query starts from the beginning at its next turn, which is then at least twice as long.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use host::locked;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};

/// The shortest time slice, and so the longest that a new query waits for the one that is running.
pub(super) const SLICE_MIN: Duration = Duration::from_millis(200);

/// A query that has used this much CPU time in all its turns is long. Elapsed time would not tell on a busy machine.
const CPU_TIME_MAX: Duration = Duration::from_secs(2);

const POLL_INTERVAL: Duration = Duration::from_millis(25);

/// What one query has used in all its turns.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Usage {
    elapsed: Duration,
    cpu_time: Duration,
}

impl Usage {
    /// Returns whether the query may have another turn. `timeout` is its time limit.
    pub(super) fn is_short(self, timeout: Duration) -> bool {
        self.cpu_time < CPU_TIME_MAX && self.elapsed < timeout
    }
}

/// Orders the waiting queries: by the time that they have had, and then the newest first, so that an interactive query
/// passes a burst. No query starves, because each also has a place in the queue for the regular engines.
type Priority = (Duration, Reverse<u64>);

#[derive(Debug, Default)]
pub(super) struct ShortLane(Mutex<LaneState>);

#[derive(Debug, Default)]
struct LaneState {
    running: Option<Priority>,
    waiting: BTreeMap<Priority, Arc<Notify>>,
    arrivals: u64,
}

/// One query's turn. Dropping it, also while it still waits, lets the next query run.
pub(super) struct Turn<'l> {
    lane: &'l ShortLane,
    priority: Priority,
}

impl ShortLane {
    /// Waits for the next turn of a query with this usage.
    pub(super) async fn acquire(&self, usage: Usage) -> Turn<'_> {
        let wakeup = Arc::new(Notify::new());
        let turn = {
            let mut state = locked(&self.0);
            state.arrivals += 1;
            let priority = (usage.elapsed, Reverse(state.arrivals));
            state.waiting.insert(priority, Arc::clone(&wakeup));
            state.start_next();
            Turn { lane: self, priority }
        };
        wakeup.notified().await;
        turn
    }

    /// Returns how long the running query may go on before the next one preempts it. `None` if no query waits.
    fn time_slice(&self) -> Option<Duration> {
        locked(&self.0).waiting.first_key_value().map(|((elapsed, _), _)| SLICE_MIN.max(*elapsed * 2))
    }
}

impl LaneState {
    fn start_next(&mut self) {
        if self.running.is_none()
            && let Some((priority, wakeup)) = self.waiting.pop_first()
        {
            self.running = Some(priority);
            wakeup.notify_one();
        }
    }
}

impl Turn<'_> {
    /// Keeps `usage` up to date while the query runs, and returns when it must stop: because another query is due, or
    /// because it has turned out to be long. `cpu_time` reads the CPU time of its engine.
    pub(super) async fn preempted(
        &self,
        usage: &mut Usage,
        timeout: Duration,
        cpu_time: impl Fn() -> Duration,
    ) {
        let before = *usage;
        let started_at = Instant::now();
        let cpu_time_at_start = cpu_time();
        loop {
            sleep(POLL_INTERVAL).await;
            let elapsed = started_at.elapsed();
            usage.elapsed = before.elapsed + elapsed;
            usage.cpu_time = before.cpu_time + cpu_time().saturating_sub(cpu_time_at_start);
            if !usage.is_short(timeout) || self.lane.time_slice().is_some_and(|slice| elapsed >= slice) {
                return;
            }
        }
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        let mut state = locked(&self.lane.0);
        state.waiting.remove(&self.priority);
        state.running.take_if(|running| *running == self.priority);
        state.start_next();
    }
}

#[cfg(test)]
mod tests {
    use futures_util::future::join_all;
    use tokio::time::timeout;

    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(30);

    /// Simulates a query that arrives after `delay` and runs for `cost` milliseconds, on `1 / slowdown` of a core.
    /// Returns its latency in milliseconds, or `None` if it has left the lane as a long query.
    async fn latency(lane: &ShortLane, delay: u64, cost: u64, slowdown: u32) -> Option<u128> {
        sleep(Duration::from_millis(delay)).await;
        let arrived_at = Instant::now();
        let mut usage = Usage::default();
        while usage.is_short(TIMEOUT) {
            let turn = lane.acquire(usage).await;
            let preempted = turn.preempted(&mut usage, TIMEOUT, || arrived_at.elapsed() / slowdown);
            if timeout(Duration::from_millis(cost), preempted).await.is_err() {
                return Some(arrived_at.elapsed().as_millis());
            }
        }
        None
    }

    #[tokio::test(start_paused = true)]
    async fn a_short_query_waits_for_one_time_slice_however_many_long_ones_are_queued() {
        for delay in [1, 500, 2500, 9000] {
            let lane = ShortLane::default();
            let panels = join_all((0..12).map(|_| latency(&lane, 0, 20_000, 1)));
            let (panels, short) = tokio::join!(panels, latency(&lane, delay, 30, 1));
            assert_eq!(panels, [None; 12]);
            assert!(short.is_some_and(|millis| millis <= 260), "{short:?} after {delay} ms");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn time_slices_grow_until_the_queries_of_a_busy_machine_finish() {
        let lane = ShortLane::default();
        let latencies = join_all((0..5).map(|_| latency(&lane, 0, 3000, 50))).await;
        assert!(latencies.iter().all(Option::is_some), "{latencies:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn a_query_that_is_alone_is_not_preempted_until_it_is_long() {
        let lane = ShortLane::default();
        assert_eq!(latency(&lane, 0, 1900, 1).await, Some(1900));
        assert_eq!(latency(&lane, 0, 2100, 1).await, None);
        // A query that waits for a store uses no CPU time.
        assert_eq!(latency(&lane, 0, 31_000, 1000).await, None);
    }

    #[tokio::test(start_paused = true)]
    async fn a_cancelled_query_passes_its_turn_on() {
        let lane = ShortLane::default();
        let running = lane.acquire(Usage::default()).await;
        assert!(timeout(SLICE_MIN, lane.acquire(Usage::default())).await.is_err());
        let mut due = Box::pin(lane.acquire(Usage::default()));
        assert!(timeout(SLICE_MIN, &mut due).await.is_err());
        drop(running);
        drop(due);
        assert_eq!(latency(&lane, 0, 10, 1).await, Some(10));
    }
}
