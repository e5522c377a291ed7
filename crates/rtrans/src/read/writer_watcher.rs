//! `WriterWatcher`: lets an async reader tail a log that another process writes. Waiting for a file to change is a
//! blocking call, so a thread does that, and then wakes the reader's future. It needs no async runtime.

use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use host::Watch;

use super::reader::Reader;
use crate::blocking_task::{self, BlockingTask};
use crate::error::Error;
use crate::worker::Worker;

/// Runs the blocking waits of one `Follow` iterator. A wait lasts at most 250 ms, so the thread exits soon after the
/// iterator is dropped.
pub(super) struct WriterWatcher {
    worker: Worker,
    /// The file watch. A running wait takes it, and returns it when it ends.
    watch: Option<Watch>,
    waiting: Option<BlockingTask<WaitOutcome>>,
}

type WaitOutcome = (Option<Watch>, Result<(), Error>);

impl WriterWatcher {
    pub(super) fn new() -> WriterWatcher {
        WriterWatcher { worker: blocking_task::worker(), watch: None, waiting: None }
    }

    /// Completes after one wait, which is skipped if `is_ready` returns true. The reader is refreshed on the thread
    /// too, because a refresh may fsync files.
    pub(super) fn poll_wait(
        &mut self,
        context: &mut Context<'_>,
        reader: &Reader,
        is_ready: impl Fn() -> bool + Send + 'static,
    ) -> Poll<Result<(), Error>> {
        let waiting = self.waiting.get_or_insert_with(|| {
            let reader = reader.clone();
            let mut watch = self.watch.take();
            BlockingTask::start(&self.worker, move || {
                let waited = wait(&reader, &mut watch, is_ready);
                (watch, waited)
            })
        });
        let (watch, waited) = ready!(Pin::new(waiting).poll(context));
        self.watch = watch;
        self.waiting = None;
        Poll::Ready(waited)
    }
}

impl Drop for WriterWatcher {
    /// Drops the watch on the thread, because the OS takes some milliseconds to remove one.
    fn drop(&mut self) {
        let watch = self.watch.take();
        let waiting = self.waiting.take();
        if watch.is_some() || waiting.is_some() {
            self.worker.put(move || drop((watch, waiting)));
        }
    }
}

fn wait(reader: &Reader, watch: &mut Option<Watch>, is_ready: impl Fn() -> bool) -> Result<(), Error> {
    reader.refresh()?;
    if is_ready() {
        return Ok(());
    }
    reader.wait(watch, Duration::MAX, is_ready)?;
    reader.refresh()
}
