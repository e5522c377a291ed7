//! `OneTimer`: the timer of a connection. Hyper sets a deadline for each request, and one at a time. Moving a timer
//! to a later time takes no lock of the runtime, as making and dropping one does.

use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use host::locked;
use hyper::rt::{Sleep, Timer};

#[derive(Clone, Debug, Default)]
pub(crate) struct OneTimer(Arc<Mutex<Option<Pin<Box<tokio::time::Sleep>>>>>);

struct Until(OneTimer, Instant);

impl Timer for OneTimer {
    fn sleep(&self, time: Duration) -> Pin<Box<dyn Sleep>> {
        self.sleep_until(self.now() + time)
    }

    fn sleep_until(&self, deadline: Instant) -> Pin<Box<dyn Sleep>> {
        Box::pin(Until(self.clone(), deadline))
    }

    fn now(&self) -> Instant {
        tokio::time::Instant::now().into()
    }
}

impl Sleep for Until {}

impl Future for Until {
    type Output = ();

    fn poll(self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<()> {
        let Until(OneTimer(timer), deadline) = &*self;
        let (mut timer, deadline) = (locked(timer), (*deadline).into());
        let timer = timer.get_or_insert_with(|| Box::pin(tokio::time::sleep_until(deadline)));
        if timer.deadline() != deadline {
            timer.as_mut().reset(deadline);
        }
        timer.as_mut().poll(task)
    }
}
