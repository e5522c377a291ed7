//! `Places`: the connections of one port. When all are taken, a new client gets that of the one who has been silent longest.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use tokio::task::{AbortHandle, Id, JoinSet};
use tokio::time::Instant;

/// A connection without a whole request keeps its place at least this long.
const IDLE_MIN: Duration = Duration::from_millis(100);

/// The tasks of the connections of one port. Dropping it ends them.
#[derive(Debug)]
pub struct Places {
    count_max: usize,
    tasks: JoinSet<()>,
    seats: HashMap<Id, (Seat, AbortHandle)>,
}

/// What one connection is doing. Cloning is cheap.
#[derive(Clone, Debug)]
pub struct Seat(Arc<Doing>);

#[derive(Debug)]
struct Doing {
    began: Instant,
    /// Whether it waits for the head of a request.
    is_idle: AtomicBool,
    /// Since when it has done that, or else when a byte last moved. In milliseconds after `began`.
    since: AtomicU64,
}

impl Places {
    /// Returns so many places, or fewer if the process may not have enough files.
    pub fn new(count_max: usize) -> Places {
        // A quarter of the files, because a process has several ports, and their requests need files too.
        let count_max = host::spare_handles().saturating_mul(2).min(count_max).max(1);
        Places { count_max, tasks: JoinSet::new(), seats: HashMap::new() }
    }

    /// Returns how many there are.
    pub fn count_max(&self) -> usize {
        self.count_max
    }

    /// Returns whether a place is free, if need be by ending a connection. An idle one goes first. Any other has to have been
    /// silent for `silence_min`.
    pub fn make_room(&mut self, silence_min: Duration) -> bool {
        while let Some(ended) = self.tasks.try_join_next_with_id() {
            self.seats.remove(&ended.map_or_else(|error| error.id(), |(id, ())| id));
        }
        if self.seats.len() < self.count_max {
            return true;
        }
        let now = Instant::now();
        let states = self
            .seats
            .iter()
            .map(|(id, (seat, _))| (seat.is_idle(), now.saturating_duration_since(seat.since()), *id));
        let may_go =
            states.filter(|(is_idle, time, _)| *time >= if *is_idle { IDLE_MIN } else { silence_min });
        let first = may_go.max_by_key(|(is_idle, time, _)| (*is_idle, *time));
        first.and_then(|(.., id)| self.seats.remove(&id)).inspect(|(_, task)| task.abort()).is_some()
    }

    /// Runs a connection.
    pub fn spawn(&mut self, seat: Seat, connection: impl Future<Output = ()> + Send + 'static) {
        let task = self.tasks.spawn(connection);
        self.seats.insert(task.id(), (seat, task));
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
        self.0
            .since
            .store(self.0.began.elapsed().as_millis().try_into().unwrap_or(u64::MAX), Ordering::Relaxed);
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
        let (mut places, second) = (Places::new(3), Duration::from_secs(1));
        let mut enter = |is_idle| {
            let (seat, (alive, ended)) = (Seat::default(), oneshot::channel::<()>());
            seat.note_idle(is_idle);
            places.spawn(seat.clone(), async move {
                let _alive = alive;
                std::future::pending::<()>().await;
            });
            (seat, ended)
        };
        let [(busy, _), (_, silent), (_, idle)] = [false, false, true].map(&mut enter);
        assert!(!places.make_room(second));
        sleep(2 * second).await;
        for ended in [idle, silent] {
            busy.note_move();
            assert!(places.make_room(second) && ended.await.is_err());
            places.spawn(Seat::default(), std::future::pending());
        }
        assert!(!places.make_room(second));
    }
}
