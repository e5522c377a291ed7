//! `Task`: a Tokio task that is aborted when its handle is dropped.

use tokio::runtime::Handle;
use tokio::task::AbortHandle;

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
