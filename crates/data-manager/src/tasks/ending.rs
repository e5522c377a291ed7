//! `Ending`: says when the hold's work has ended, to any number of threads and tasks.

use std::sync::{Condvar, Mutex};
use std::time::Duration;

use tokio::runtime::Runtime;

use crate::cancel::Cancel;
use crate::sync::lock;

/// The end of the hold's work.
#[derive(Debug, Default)]
pub(super) struct Ending {
    /// The hold's own threads, which stop at the end. `None` on the caller's runtime.
    runtime: Mutex<Option<Runtime>>,
    /// The same flag twice: for threads, and for tasks.
    is_reached: Mutex<bool>,
    changed: Condvar,
    pub(super) reached: Cancel,
}

impl Ending {
    pub(super) fn of(runtime: Runtime) -> Ending {
        Ending { runtime: Mutex::new(Some(runtime)), ..Ending::default() }
    }

    /// Stops the hold's own threads, and wakes everyone who waits. It never blocks, so one of those threads
    /// may call it.
    pub(super) fn reach(&self) {
        *lock(&self.is_reached) = true;
        self.changed.notify_all();
        self.reached.cancel();
        let runtime = lock(&self.runtime).take();
        if let Some(runtime) = runtime {
            runtime.shutdown_background();
        }
    }

    /// Blocks the thread until the end, for `time` at most.
    pub(super) fn wait(&self, time: Duration) {
        drop(self.changed.wait_timeout_while(lock(&self.is_reached), time, |is_reached| !*is_reached));
    }
}
