//! `IdleTimer`: the timer with which hyper closes idle keep-alive connections.
//!
//! Hyper sets a deadline for every request, and almost none expires. To avoid registering a runtime timer each time, a
//! deadline is only stored. [`IdleTimer::drive`] owns the connection's single runtime timer, and re-arms it when it
//! fires.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use hyper::rt::{Sleep, Timer};
use tokio::time::{Instant, sleep_until};

use crate::connection_limit::Slot;

/// Idle timeout: a connection without a request for this long is closed.
pub(crate) const IDLE_TIMEOUT: Duration = Duration::from_mins(5);

/// A hyper timer that only supports deadlines [`IDLE_TIMEOUT`] in the future. Cloning is cheap.
#[derive(Clone, Debug)]
pub(crate) struct IdleTimer {
    created_at: Instant,
    /// The idle deadline that hyper set last, in nanoseconds after the timer was created.
    deadline: Arc<AtomicU64>,
    slot: Slot,
}

/// A sleep that registers no waker. [`IdleTimer::drive`] wakes the task instead.
struct PassiveSleep(Instant);

impl IdleTimer {
    pub(crate) fn new(slot: Slot) -> IdleTimer {
        IdleTimer { created_at: Instant::now(), deadline: Arc::default(), slot }
    }

    /// Wakes the current task whenever a deadline may have expired. Must be polled in the connection's task.
    pub(crate) async fn drive(&self) -> ! {
        loop {
            let deadline = self.created_at + Duration::from_nanos(self.deadline.load(Ordering::Relaxed));
            let now = Instant::now();
            // The stored deadline may pass while a request is being handled. The next deadline is then at least
            // `IDLE_TIMEOUT` from now.
            sleep_until(if deadline > now { deadline } else { now + IDLE_TIMEOUT }).await;
        }
    }
}

impl Timer for IdleTimer {
    fn sleep(&self, duration: Duration) -> Pin<Box<dyn Sleep>> {
        self.sleep_until(self.now() + duration)
    }

    fn sleep_until(&self, deadline: std::time::Instant) -> Pin<Box<dyn Sleep>> {
        self.slot.set_idle(true);
        let after = Instant::from(deadline).duration_since(self.created_at);
        self.deadline.store(after.as_nanos().try_into().unwrap_or(u64::MAX), Ordering::Relaxed);
        Box::pin(PassiveSleep(deadline.into()))
    }

    fn now(&self) -> std::time::Instant {
        Instant::now().into()
    }
}

impl Sleep for PassiveSleep {}

impl Future for PassiveSleep {
    type Output = ();

    fn poll(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<()> {
        if Instant::now() >= self.0 { Poll::Ready(()) } else { Poll::Pending }
    }
}
