//! `SharedRuntime`: the tokio runtime that runs the requests to buckets for the store's blocking API.

use std::panic::resume_unwind;
use std::sync::OnceLock;
use std::{io, thread};

use tokio::runtime::{Handle, Runtime};
use tokio::task::{JoinHandle, spawn_blocking};

tokio::task_local! {
    /// Set inside [`spawn_store_work`], where the thread may block.
    static MAY_BLOCK: ();
}

/// Use this instead of tokio's `spawn_blocking` for work that uses stores. Tokio's `block_on` panics in an async
/// task, and tokio offers no way to tell such a task from a blocking thread. So without this function, each request
/// to a bucket starts a helper thread.
///
/// The work must not use a store from within a `block_on` of its own.
pub fn spawn_store_work<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> JoinHandle<T> {
    spawn_blocking(|| MAY_BLOCK.sync_scope((), work))
}

/// One runtime serves all stores of the process. It starts with the first store and is never shut down, so a store can
/// be dropped anywhere, even in an async task.
#[derive(Clone, Copy)]
pub(crate) struct SharedRuntime(&'static Runtime);

impl SharedRuntime {
    pub(crate) fn shared() -> io::Result<SharedRuntime> {
        static RUNTIME: OnceLock<Runtime> = OnceLock::new();
        if let Some(runtime) = RUNTIME.get() {
            return Ok(SharedRuntime(runtime));
        }
        let mut builder = tokio::runtime::Builder::new_multi_thread();
        let mut new_runtime =
            Some(builder.worker_threads(1).thread_name("sealer-store").enable_all().build()?);
        let shared = RUNTIME.get_or_init(|| new_runtime.take().expect("it was just built"));
        // Another thread won the race. Dropping the spare runtime normally would block, which panics in an async task.
        if let Some(new_runtime) = new_runtime {
            new_runtime.shutdown_background();
        }
        Ok(SharedRuntime(shared))
    }

    /// Runs a future on the shared runtime, and blocks until it completes. Tokio panics if an async task does that.
    /// So if the caller may be one, a helper thread runs the future, and this thread joins it.
    pub(crate) fn block_on<T: Send>(self, work: impl Future<Output = T> + Send) -> T {
        if Handle::try_current().is_err() || MAY_BLOCK.try_get().is_ok() {
            return self.0.handle().block_on(work);
        }
        let joined = thread::scope(|scope| scope.spawn(|| self.0.handle().block_on(work)).join());
        joined.unwrap_or_else(|panic| resume_unwind(panic))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_request_gets_a_thread_in_a_task_and_none_in_store_work() {
        let stays = || {
            SharedRuntime::shared().unwrap().block_on(async { thread::current().id() })
                == thread::current().id()
        };
        assert!(!stays());
        assert!(spawn_store_work(stays).await.unwrap());
    }
}
