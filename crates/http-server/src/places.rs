//! `ConnectionLimit`: caps the connections of one port. At the limit, a new client evicts the connection that has been
//! inactive longest.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use tokio::task::{AbortHandle, Id, JoinSet};
use tokio::time::Instant;

/// Grace period before a connection that waits for request headers can be evicted.
const IDLE_MIN: Duration = Duration::from_millis(100);

/// The connection tasks of one port. Dropping this value aborts them.
#[derive(Debug)]
pub struct Places {
    count_max: usize,
    tasks: JoinSet<()>,
    seats: HashMap<Id, (Seat, AbortHandle)>,
}

/// The activity state of one connection, from which eviction is decided. Cloning is cheap.
#[derive(Clone, Debug)]
pub struct Seat(Arc<Doing>);

#[derive(Debug)]
struct Doing {
    began: Instant,
    /// Whether the connection is waiting for request headers.
    is_idle: AtomicBool,
    /// When the connection became idle or, if it is busy, last transferred a byte. In milliseconds after the slot was
    /// created.
    since: AtomicU64,
}

impl Places {
    /// Allows `count_max` connections, or fewer if the file descriptor limit is too low.
    pub fn new(count_max: usize) -> Places {
        // Use at most a quarter of the file descriptors: a process has several ports, and requests open files too.
        let count_max = host::spare_handles().saturating_mul(2).min(count_max).max(1);
        Places { count_max, tasks: JoinSet::new(), seats: HashMap::new() }
    }

    /// Returns the effective connection limit.
    pub fn count_max(&self) -> usize {
        self.count_max
    }

    /// Returns whether a slot is free, evicting a connection if necessary. Idle connections are evicted first. A busy
    /// connection is evicted only after it has transferred nothing for `inactivity_min`.
    pub fn make_room(&mut self, inactivity_min: Duration) -> bool {
        while let Some(ended) = self.tasks.try_join_next_with_id() {
            self.seats.remove(&ended.map_or_else(|error| error.id(), |(id, ())| id));
        }
        if self.seats.len() < self.count_max {
            return true;
        }
        let now = Instant::now();
        let victim = self
            .seats
            .iter()
            .map(|(id, (slot, _))| (slot.is_idle(), now.saturating_duration_since(slot.since()), *id))
            .filter(|(is_idle, inactive, _)| *inactive >= if *is_idle { IDLE_MIN } else { inactivity_min })
            .max_by_key(|(is_idle, inactive, _)| (*is_idle, *inactive));
        let Some((.., id)) = victim else { return false };
        let Some((_, task)) = self.seats.remove(&id) else { return false };
        task.abort();
        true
    }

    /// Spawns the task of a connection, which occupies a slot until it ends.
    pub fn spawn(&mut self, slot: Seat, connection: impl Future<Output = ()> + Send + 'static) {
        let task = self.tasks.spawn(connection);
        self.seats.insert(task.id(), (slot, task));
    }

    /// Waits until all connections have ended.
    pub async fn until_empty(mut self) {
        while self.tasks.join_next().await.is_some() {}
    }
}

impl Default for Seat {
    fn default() -> Seat {
        Seat(Arc::new(Doing { began: Instant::now(), is_idle: false.into(), since: 0.into() }))
    }
}

impl Seat {
    pub(crate) fn note_idle(&self, is_idle: bool) {
        self.0.is_idle.store(is_idle, Ordering::Relaxed);
        self.note_move();
    }

    pub(crate) fn note_move(&self) {
        let elapsed_ms = self.0.began.elapsed().as_millis().try_into().unwrap_or(u64::MAX);
        self.0.since.store(elapsed_ms, Ordering::Relaxed);
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.0.is_idle.load(Ordering::Relaxed)
    }

    pub(crate) fn since(&self) -> Instant {
        self.0.began + Duration::from_millis(self.0.since.load(Ordering::Relaxed))
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::oneshot;
    use tokio::time::sleep;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn an_idle_connection_goes_first_and_a_busy_one_stays() {
        let mut limit = Places::new(3);
        let second = Duration::from_secs(1);
        let mut enter = |is_idle| {
            let slot = Seat::default();
            let (alive, ended) = oneshot::channel::<()>();
            slot.note_idle(is_idle);
            limit.spawn(slot.clone(), async move {
                let _alive = alive;
                std::future::pending::<()>().await;
            });
            (slot, ended)
        };
        let (busy, _) = enter(false);
        let (_, silent) = enter(false);
        let (_, idle) = enter(true);
        assert!(!limit.make_room(second));
        sleep(2 * second).await;
        for ended in [idle, silent] {
            busy.note_move();
            assert!(limit.make_room(second) && ended.await.is_err());
            limit.spawn(Seat::default(), std::future::pending());
        }
        assert!(!limit.make_room(second));
    }
}
