//! Work on the async runtime: tasks that end with their owner, and blocking work.

use tokio::runtime::Handle;
use tokio::task::AbortHandle;

use crate::error::Error;

/// A running task. Dropping this handle aborts the task, but not a blocking step that has already started.
#[derive(Debug)]
pub struct Task(AbortHandle);

impl Task {
    /// Spawns a task on a runtime.
    pub fn spawn(runtime: &Handle, work: impl Future<Output = ()> + Send + 'static) -> Task {
        Task(runtime.spawn(work).abort_handle())
    }
}

impl Drop for Task {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// Runs work that may block on a disk or a store on the runtime's blocking pool.
///
/// # Errors
/// Those of `work`, and [`Error::Interrupted`] if it panics or the runtime shuts down.
pub async fn blocking<T, E>(work: impl FnOnce() -> Result<T, E> + Send + 'static) -> Result<T, E>
where
    T: Send + 'static,
    E: From<Error> + Send + 'static,
{
    chunk_store::spawn_store_work(work).await.unwrap_or_else(|_| Err(Error::Interrupted.into()))
}
