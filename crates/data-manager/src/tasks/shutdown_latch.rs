//! `ShutdownLatch`: signals to any number of threads and tasks that the data manager's background work has ended.

use std::sync::{Condvar, Mutex};
use std::time::Duration;

use tokio::runtime::Runtime;

use crate::cancel::CancelToken;
use crate::sync::lock;

/// A latch that is signalled once, when all background work has ended.
#[derive(Debug, Default)]
pub(super) struct ShutdownLatch {
    /// The data manager's own runtime, which is shut down with the signal. `None` on the caller's runtime.
    runtime: Mutex<Option<Runtime>>,
    /// The flag for blocking threads. `done` is the same flag for async tasks.
    is_done: Mutex<bool>,
    changed: Condvar,
    pub(super) done: CancelToken,
}

impl ShutdownLatch {
    pub(super) fn of(runtime: Runtime) -> ShutdownLatch {
        ShutdownLatch { runtime: Mutex::new(Some(runtime)), ..ShutdownLatch::default() }
    }

    /// Wakes all waiters, and shuts down the runtime. Never blocks, so one of the runtime's own threads may call it.
    pub(super) fn signal(&self) {
        *lock(&self.is_done) = true;
        self.changed.notify_all();
        self.done.cancel();
        let runtime = lock(&self.runtime).take();
        if let Some(runtime) = runtime {
            runtime.shutdown_background();
        }
    }

    /// Blocks the thread until the signal, for `time` at most.
    pub(super) fn wait(&self, time: Duration) {
        drop(self.changed.wait_timeout_while(lock(&self.is_done), time, |is_done| !*is_done));
    }
}
