//! `BlockingTask`: runs blocking work on a [`Worker`] thread, like tokio's `spawn_blocking`, but for any runtime.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::pin::Pin;
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::task::{Context, Poll, Waker};
use std::thread;

use host::{Scheduling, locked};

use crate::options::Threads;
use crate::worker::Worker;

/// The future result of blocking work. Dropping it does not cancel the work.
pub(crate) struct BlockingTask<T> {
    shared: Arc<Shared<T>>,
}

/// What the future and the worker thread share.
struct Shared<T> {
    state: Mutex<State<T>>,
    done: Condvar,
}

struct State<T> {
    result: Option<thread::Result<T>>,
    waker: Option<Waker>,
}

/// Returns a new worker for blocking tasks.
pub(crate) fn worker() -> Worker {
    Worker::new("rtrans-errand", Scheduling::Inherited)
}

/// Runs `work` on a thread of its own, or at once with [`Threads::None`].
pub(crate) fn run<T: Send + 'static>(
    threads: Threads,
    work: impl FnOnce() -> T + Send + 'static,
) -> BlockingTask<T> {
    match threads {
        Threads::None => BlockingTask::done(work()),
        Threads::Own => BlockingTask::start(&worker(), work),
    }
}

impl<T: Send + 'static> BlockingTask<T> {
    /// Queues `work` on `worker`. A panic is caught, and resumed in the caller that takes the result.
    pub(crate) fn start(worker: &Worker, work: impl FnOnce() -> T + Send + 'static) -> BlockingTask<T> {
        let state = Mutex::new(State { result: None, waker: None });
        let shared = Arc::new(Shared { state, done: Condvar::new() });
        let task = BlockingTask { shared: Arc::clone(&shared) };
        worker.put(move || {
            let result = catch_unwind(AssertUnwindSafe(work));
            let mut state = locked(&shared.state);
            state.result = Some(result);
            let waker = state.waker.take();
            drop(state);
            shared.done.notify_all();
            if let Some(waker) = waker {
                waker.wake();
            }
        });
        task
    }

    /// Returns a task that has already completed.
    fn done(result: T) -> BlockingTask<T> {
        let state = Mutex::new(State { result: Some(Ok(result)), waker: None });
        BlockingTask { shared: Arc::new(Shared { state, done: Condvar::new() }) }
    }

    /// Blocks until the result is ready. A panic of the task is resumed here.
    pub(crate) fn wait(self) -> T {
        let mut state = locked(&self.shared.state);
        loop {
            if let Some(result) = state.result.take() {
                return result.unwrap_or_else(|panic| resume_unwind(panic));
            }
            state = self.shared.done.wait(state).unwrap_or_else(PoisonError::into_inner);
        }
    }
}

impl<T> Future for BlockingTask<T> {
    type Output = T;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<T> {
        let mut state = locked(&self.shared.state);
        let Some(result) = state.result.take() else {
            state.waker = Some(context.waker().clone());
            return Poll::Pending;
        };
        Poll::Ready(result.unwrap_or_else(|panic| resume_unwind(panic)))
    }
}
