//! `Worker`: runs tasks in order on an on-demand thread, which exits when it is idle. A program with many idle logs
//! therefore has no threads for them.

use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::time::Duration;
use std::{fmt, thread};

use host::{Scheduling, locked};

/// How long a log's thread stays idle before it exits. Starting a thread takes about a thousandth of this.
pub(crate) const IDLE_MAX: Duration = Duration::from_millis(100);

/// A queue of tasks with its thread. All clones share them.
#[derive(Clone)]
pub(crate) struct Worker {
    shared: Arc<Shared>,
}

struct Shared {
    name: &'static str,
    scheduling: Scheduling,
    state: Mutex<State>,
    /// Signalled when a task is added, when the thread must exit, and when it has exited.
    changed: Condvar,
}

#[derive(Default)]
struct State {
    tasks: VecDeque<Box<dyn FnOnce() + Send>>,
    /// Whether a thread is serving the queue. Always true while there are tasks.
    has_thread: bool,
    /// Whether a caller waits for that thread to exit.
    is_finishing: bool,
}

impl Worker {
    pub(crate) fn new(name: &'static str, scheduling: Scheduling) -> Worker {
        let shared = Shared { name, scheduling, state: Mutex::default(), changed: Condvar::new() };
        Worker { shared: Arc::new(shared) }
    }

    /// Returns the number of tasks that have not started yet.
    pub(crate) fn waiting(&self) -> usize {
        locked(&self.shared.state).tasks.len()
    }

    /// Adds a task. If no thread can be spawned, the caller runs the task.
    pub(crate) fn put(&self, task: impl FnOnce() + Send + 'static) {
        let mut state = locked(&self.shared.state);
        state.tasks.push_back(Box::new(task));
        let had_thread = std::mem::replace(&mut state.has_thread, true);
        drop(state);
        if had_thread {
            self.shared.changed.notify_all();
            return;
        }

        let shared = Arc::clone(&self.shared);
        let started = thread::Builder::new().name(shared.name.to_owned()).spawn(move || {
            shared.scheduling.apply_here();
            shared.serve(IDLE_MAX);
        });
        if started.is_err() {
            self.shared.serve(Duration::ZERO);
        }
    }

    /// Waits until all tasks are done, and ends the thread. A later task starts another one.
    pub(crate) fn finish(&self) {
        let mut state = locked(&self.shared.state);
        state.is_finishing = state.has_thread;
        self.shared.changed.notify_all();
        drop(self.shared.changed.wait_while(state, |state| state.is_finishing));
    }
}

impl Shared {
    /// Runs tasks until none has arrived for `idle_max`, or until none is left and [`Worker::finish`] waits.
    fn serve(&self, idle_max: Duration) {
        loop {
            let is_idle = |state: &mut State| state.tasks.is_empty() && !state.is_finishing;
            let waited = self.changed.wait_timeout_while(locked(&self.state), idle_max, is_idle);
            let (mut state, _) = waited.unwrap_or_else(PoisonError::into_inner);
            let Some(task) = state.tasks.pop_front() else {
                state.has_thread = false;
                state.is_finishing = false;
                drop(state);
                self.changed.notify_all();
                return;
            };
            drop(state);
            // The panic hook has printed the panic. Later tasks must still run, because callers wait for them.
            drop(catch_unwind(AssertUnwindSafe(task)));
        }
    }
}

impl fmt::Debug for Worker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Worker({})", self.shared.name)
    }
}
