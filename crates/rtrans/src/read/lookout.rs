//! `Lookout`: waits for a writer in another process, in a thread, and wakes a future. No runtime is needed for that.

use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use host::Watch;

use super::reader::Reader;
use crate::errand::{self, Errand};
use crate::error::Error;
use crate::worker::Worker;

/// The waits of one follower. Each lasts a quarter of a second at most, so the thread ends soon after the follower.
pub(super) struct Lookout {
    worker: Worker,
    /// The watch, while no wait has it.
    watch: Option<Watch>,
    waiting: Option<Errand<Waited>>,
}

type Waited = (Option<Watch>, Result<(), Error>);

impl Lookout {
    pub(super) fn new() -> Lookout {
        Lookout { worker: errand::worker(), watch: None, waiting: None }
    }

    /// Is ready after one wait, which ends early if `is_there` says that there is something to see. The reader is
    /// refreshed in the thread too, because that may sync files.
    pub(super) fn poll_wait(
        &mut self,
        context: &mut Context<'_>,
        reader: &Reader,
        is_there: impl Fn() -> bool + Send + 'static,
    ) -> Poll<Result<(), Error>> {
        let waiting = self.waiting.get_or_insert_with(|| {
            let reader = reader.clone();
            let mut watch = self.watch.take();
            Errand::start(&self.worker, move || {
                let waited = wait(&reader, &mut watch, is_there);
                (watch, waited)
            })
        });
        let (watch, waited) = ready!(Pin::new(waiting).poll(context));
        self.watch = watch;
        self.waiting = None;
        Poll::Ready(waited)
    }
}

impl Drop for Lookout {
    /// Leaves the watch to the thread, because the system takes some milliseconds to end one.
    fn drop(&mut self) {
        let watch = self.watch.take();
        let waiting = self.waiting.take();
        if watch.is_some() || waiting.is_some() {
            self.worker.put(move || drop((watch, waiting)));
        }
    }
}

fn wait(reader: &Reader, watch: &mut Option<Watch>, is_there: impl Fn() -> bool) -> Result<(), Error> {
    reader.refresh()?;
    if is_there() {
        return Ok(());
    }
    reader.wait(watch, Duration::MAX, is_there)?;
    reader.refresh()
}
