//! `Task`: work on a runtime that ends with its owner.

use tokio::runtime::Handle;
use tokio::task::AbortHandle;

/// A running task. Dropping it ends the task, but not a step that a thread has begun.
#[derive(Debug)]
pub struct Task(AbortHandle);

impl Task {
    /// Starts work on a runtime.
    pub fn start(runtime: &Handle, work: impl Future<Output = ()> + Send + 'static) -> Task {
        Task(runtime.spawn(work).abort_handle())
    }
}

impl Drop for Task {
    fn drop(&mut self) {
        self.0.abort();
    }
}
