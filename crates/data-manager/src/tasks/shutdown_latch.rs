//! `ShutdownLatch`: lets any number of threads and async tasks that close the data manager wait until its background
//! work has ended. The task loop signals the latch as its last step.

use std::sync::{Condvar, Mutex};
use std::time::Duration;

use tokio::runtime::Runtime;

use crate::cancel::CancelToken;
use crate::sync::lock;

/// A latch that is signalled once, when all background work has ended.
#[derive(Debug, Default)]
pub(super) struct ShutdownLatch {
    /// The data manager's own runtime, which `signal` shuts down. `None` if it uses the embedding program's runtime.
    runtime: Mutex<Option<Runtime>>,
    /// The flag for blocking threads. `done` is the same flag for async tasks.
    is_done: Mutex<bool>,
    changed: Condvar,
    pub(super) done: CancelToken,
}

impl ShutdownLatch {
    /// Returns a latch that owns the runtime, and shuts it down when signalled.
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

    /// Blocks the thread until the signal, for `timeout` at most.
    pub(super) fn wait(&self, timeout: Duration) {
        drop(self.changed.wait_timeout_while(lock(&self.is_done), timeout, |is_done| !*is_done));
    }
}
