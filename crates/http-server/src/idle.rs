//! `IdleTimer`: the timer with which hyper closes idle keep-alive connections.
//!
//! Hyper sets a deadline for every request, and almost none expires. To avoid registering a runtime timer each time, a
//! deadline is only stored. [`Idle::keep_waking`] owns the connection's single runtime timer, and re-arms it when it
//! fires.

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use hyper::rt::{Sleep, Timer};
use tokio::time::{Instant, sleep_until};

use crate::places::Seat;

/// Idle timeout: a connection without a request for this long is closed.
pub(crate) const IDLE_MAX: Duration = Duration::from_mins(5);

/// A hyper timer that only supports deadlines [`IDLE_MAX`] in the future. Cloning is cheap.
#[derive(Clone, Debug)]
pub(crate) struct Idle {
    began: Instant,
    /// The latest deadline, in nanoseconds after the timer was created.
    deadline: Arc<AtomicU64>,
    seat: Seat,
}

/// A sleep that registers no waker. [`Idle::keep_waking`] wakes the task instead.
struct Until(Instant);

impl Idle {
    pub(crate) fn new(slot: Seat) -> Idle {
        Idle { began: Instant::now(), deadline: Arc::default(), seat: slot }
    }

    /// Wakes the current task whenever a deadline may have expired. Must be polled in the connection's task.
    pub(crate) async fn keep_waking(&self) -> Infallible {
        loop {
            let deadline = self.began + Duration::from_nanos(self.deadline.load(Ordering::Relaxed));
            let now = Instant::now();
            // The stored deadline may pass while a request is being handled. The next deadline is then at least
            // `IDLE_MAX` from now.
            sleep_until(if deadline > now { deadline } else { now + IDLE_MAX }).await;
        }
    }
}

impl Timer for Idle {
    fn sleep(&self, duration: Duration) -> Pin<Box<dyn Sleep>> {
        self.sleep_until(self.now() + duration)
    }

    fn sleep_until(&self, deadline: std::time::Instant) -> Pin<Box<dyn Sleep>> {
        self.seat.note_idle(true);
        let after = Instant::from(deadline).duration_since(self.began);
        self.deadline.store(after.as_nanos().try_into().unwrap_or(u64::MAX), Ordering::Relaxed);
        Box::pin(Until(deadline.into()))
    }

    fn now(&self) -> std::time::Instant {
        Instant::now().into()
    }
}

impl Sleep for Until {}

impl Future for Until {
    type Output = ();

    fn poll(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<()> {
        if Instant::now() >= self.0 { Poll::Ready(()) } else { Poll::Pending }
    }
}
