//! `Idle`: the timer with which hyper ends a connection that has no request.
//!
//! Hyper sets a deadline for each request, and hardly any is reached. So a deadline is only noted, and is no timer of
//! the runtime. [`Idle::keep_waking`] has the one timer of the connection, and moves it when it has run out.

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use hyper::rt::{Sleep, Timer};
use tokio::time::{Instant, sleep_until};

use crate::places::Seat;

/// A connection without a request for this long is closed.
pub(crate) const IDLE_MAX: Duration = Duration::from_mins(5);

/// It is only for deadlines that are [`IDLE_MAX`] away. Cloning is cheap.
#[derive(Clone, Debug)]
pub(crate) struct Idle {
    began: Instant,
    /// The last deadline, in nanoseconds after `began`.
    deadline: Arc<AtomicU64>,
    seat: Seat,
}

/// Does not wake its task: [`Idle::keep_waking`] does that.
struct Until(Instant);

impl Idle {
    pub(crate) fn new(seat: Seat) -> Idle {
        Idle { began: Instant::now(), deadline: Arc::default(), seat }
    }

    /// Wakes its task, which has to be that of the connection, when a deadline may have come.
    pub(crate) async fn keep_waking(&self) -> Infallible {
        loop {
            let deadline = self.began + Duration::from_nanos(self.deadline.load(Ordering::Relaxed));
            let now = Instant::now();
            // While a request is answered, the last deadline may pass. The next one is then later than this.
            sleep_until(if deadline > now { deadline } else { now + IDLE_MAX }).await;
        }
    }
}

impl Timer for Idle {
    fn sleep(&self, time: Duration) -> Pin<Box<dyn Sleep>> {
        self.sleep_until(self.now() + time)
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
