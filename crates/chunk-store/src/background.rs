//! `Background`: runs the requests to buckets, while the calling thread waits.

use std::panic::resume_unwind;
use std::sync::OnceLock;
use std::{io, thread};

use tokio::runtime::{Handle, Runtime};
use tokio::task::{JoinHandle, spawn_blocking};

tokio::task_local! {
    /// It is set during the work of [`spawn_store_work`].
    static MAY_WAIT: ();
}

/// Takes the place of tokio's `spawn_blocking` for work that uses stores. Tokio does not tell such work apart from a
/// task, which must not wait, so each request to a bucket would start a thread.
///
/// The work must not use a store from within a `block_on` of its own.
pub fn spawn_store_work<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> JoinHandle<T> {
    spawn_blocking(|| MAY_WAIT.sync_scope((), work))
}

/// The runtime for the requests of all stores in this process. It starts with the first of them, and never ends,
/// so a place can be dropped anywhere.
#[derive(Clone, Copy)]
pub(crate) struct Background(&'static Runtime);

impl Background {
    pub(crate) fn shared() -> io::Result<Background> {
        static RUNTIME: OnceLock<Runtime> = OnceLock::new();
        if let Some(runtime) = RUNTIME.get() {
            return Ok(Background(runtime));
        }
        let mut builder = tokio::runtime::Builder::new_multi_thread();
        let mut own = Some(builder.worker_threads(1).thread_name("sealer-store").enable_all().build()?);
        let shared = RUNTIME.get_or_init(|| own.take().expect("it was just built"));
        // Another thread was first. Waiting for the end of a runtime panics in a task.
        if let Some(own) = own {
            own.shutdown_background();
        }
        Ok(Background(shared))
    }

    /// Waits for the work. Tokio does not allow this within a task of the caller's runtime: there a helper
    /// thread waits, and this thread waits for it.
    pub(crate) fn block_on<T: Send>(self, work: impl Future<Output = T> + Send) -> T {
        if Handle::try_current().is_err() || MAY_WAIT.try_get().is_ok() {
            return self.0.handle().block_on(work);
        }
        let waited = thread::scope(|scope| scope.spawn(|| self.0.handle().block_on(work)).join());
        waited.unwrap_or_else(|panic| resume_unwind(panic))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_request_gets_a_thread_in_a_task_and_none_in_store_work() {
        let stays = || {
            Background::shared().unwrap().block_on(async { thread::current().id() }) == thread::current().id()
        };
        assert!(!stays());
        assert!(spawn_store_work(stays).await.unwrap());
    }
}
