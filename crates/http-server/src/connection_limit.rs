//! `ConnectionLimit`: caps the connections of one port. At the limit, a new client evicts the connection that has been
//! inactive longest.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use tokio::task::{AbortHandle, Id, JoinSet};
use tokio::time::Instant;

/// Grace period before a connection that waits for request headers can be evicted.
const IDLE_EVICTION_GRACE: Duration = Duration::from_millis(100);

/// The connection tasks of one port. Dropping this value aborts them.
#[derive(Debug)]
pub struct ConnectionLimit {
    count_max: usize,
    tasks: JoinSet<()>,
    slots: HashMap<Id, (Slot, AbortHandle)>,
}

/// The activity state of one connection, from which eviction is decided. Cloning is cheap.
#[derive(Clone, Debug)]
pub struct Slot(Arc<SlotState>);

#[derive(Debug)]
struct SlotState {
    created_at: Instant,
    /// Whether the connection is waiting for request headers.
    is_idle: AtomicBool,
    /// When the connection became idle or, if it is busy, last transferred a byte. In milliseconds after `created_at`.
    last_activity_ms: AtomicU64,
}

impl ConnectionLimit {
    /// Allows `count_max` connections, or fewer if the file descriptor limit is too low.
    pub fn new(count_max: usize) -> ConnectionLimit {
        // Use at most a quarter of the file descriptors: a process has several ports, and requests open files too.
        let count_max = host::spare_handles().saturating_mul(2).min(count_max).max(1);
        ConnectionLimit { count_max, tasks: JoinSet::new(), slots: HashMap::new() }
    }

    /// Returns the effective connection limit.
    pub fn count_max(&self) -> usize {
        self.count_max
    }

    /// Returns whether the limit allows another connection, evicting one if necessary. Idle connections are evicted
    /// first. A busy connection is evicted only after it has transferred nothing for `inactivity_min`.
    pub fn try_free_slot(&mut self, inactivity_min: Duration) -> bool {
        while let Some(ended) = self.tasks.try_join_next_with_id() {
            self.slots.remove(&ended.map_or_else(|error| error.id(), |(id, ())| id));
        }
        if self.slots.len() < self.count_max {
            return true;
        }
        let now = Instant::now();
        let victim = self
            .slots
            .iter()
            .map(|(id, (slot, _))| (slot.is_idle(), now.saturating_duration_since(slot.last_activity()), *id))
            .filter(|(is_idle, inactive, _)| {
                *inactive >= if *is_idle { IDLE_EVICTION_GRACE } else { inactivity_min }
            })
            .max_by_key(|(is_idle, inactive, _)| (*is_idle, *inactive));
        let Some((.., id)) = victim else { return false };
        let Some((_, task)) = self.slots.remove(&id) else { return false };
        task.abort();
        true
    }

    /// Spawns the task of a connection, which counts against the connection limit until it ends.
    pub fn spawn(&mut self, slot: Slot, connection: impl Future<Output = ()> + Send + 'static) {
        let task = self.tasks.spawn(connection);
        self.slots.insert(task.id(), (slot, task));
    }

    /// Waits until all connections have ended.
    pub async fn join_all(mut self) {
        while self.tasks.join_next().await.is_some() {}
    }
}

impl Default for Slot {
    fn default() -> Slot {
        Slot(Arc::new(SlotState {
            created_at: Instant::now(),
            is_idle: false.into(),
            last_activity_ms: 0.into(),
        }))
    }
}

impl Slot {
    /// Says whether the connection waits for request headers or a login, and so is the first to be evicted.
    pub fn set_idle(&self, is_idle: bool) {
        self.0.is_idle.store(is_idle, Ordering::Relaxed);
        self.record_activity();
    }

    pub(crate) fn record_activity(&self) {
        let elapsed_ms = self.0.created_at.elapsed().as_millis().try_into().unwrap_or(u64::MAX);
        self.0.last_activity_ms.store(elapsed_ms, Ordering::Relaxed);
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.0.is_idle.load(Ordering::Relaxed)
    }

    pub(crate) fn last_activity(&self) -> Instant {
        self.0.created_at + Duration::from_millis(self.0.last_activity_ms.load(Ordering::Relaxed))
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::oneshot;
    use tokio::time::sleep;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn an_idle_connection_goes_first_and_a_busy_one_stays() {
        let mut limit = ConnectionLimit::new(3);
        let second = Duration::from_secs(1);
        let mut enter = |is_idle| {
            let slot = Slot::default();
            let (alive, ended) = oneshot::channel::<()>();
            slot.set_idle(is_idle);
            limit.spawn(slot.clone(), async move {
                let _alive = alive;
                std::future::pending::<()>().await;
            });
            (slot, ended)
        };
        let (busy, _) = enter(false);
        let (_, silent) = enter(false);
        let (_, idle) = enter(true);
        assert!(!limit.try_free_slot(second));
        sleep(2 * second).await;
        for ended in [idle, silent] {
            busy.record_activity();
            assert!(limit.try_free_slot(second) && ended.await.is_err());
            limit.spawn(Slot::default(), std::future::pending());
        }
        assert!(!limit.try_free_slot(second));
    }
}
