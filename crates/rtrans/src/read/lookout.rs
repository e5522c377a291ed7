//! `WriterWatcher`: waits on a thread for a writer in another process, and wakes a future. It needs no async runtime.

use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use host::Watch;

use super::reader::Reader;
use crate::errand::{self, Errand};
use crate::error::Error;
use crate::worker::Worker;

/// Runs the blocking waits of one `Follow`. Each lasts at most 250 ms, so the thread exits soon after that is dropped.
pub(super) struct Lookout {
    worker: Worker,
    /// The file watch. A running wait takes it, and returns it when it ends.
    watch: Option<Watch>,
    waiting: Option<Errand<Waited>>,
}

type Waited = (Option<Watch>, Result<(), Error>);

impl Lookout {
    pub(super) fn new() -> Lookout {
        Lookout { worker: errand::worker(), watch: None, waiting: None }
    }

    /// Completes after one wait, which is skipped if `is_ready` returns true. The reader is refreshed on the thread
    /// too, because a refresh may fsync files.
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
    /// Drops the watch on the thread, because the OS takes some milliseconds to remove one.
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
