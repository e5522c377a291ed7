//! CPU affinity of the query threads, which the server can restrict to some of the cores.

use std::ops::Range;
use std::sync::Mutex;

use host::process_calls;
use rustix::process::Pid;

use crate::ipc::locked;

pub(crate) struct ThreadAffinity {
    /// The affinity mask that the process started with.
    allowed: Vec<usize>,
    state: Mutex<AffinityState>,
}

struct AffinityState {
    threads: Vec<Pid>,
    /// The current affinity mask of all `threads`.
    cores: Vec<usize>,
}

impl ThreadAffinity {
    pub(crate) fn new() -> ThreadAffinity {
        let allowed = process_calls().allowed_cores();
        ThreadAffinity {
            state: Mutex::new(AffinityState { threads: Vec::new(), cores: allowed.clone() }),
            allowed,
        }
    }

    pub(crate) fn register_current_thread(&self) {
        let Some(thread) = process_calls().thread_id() else { return };
        let mut state = locked(&self.state);
        state.threads.push(thread);
        process_calls().set_cores(thread, &state.cores);
    }

    /// Stops managing the calling thread's CPU affinity. Must be called before the thread exits, because another
    /// process may reuse its thread id.
    pub(crate) fn unregister_current_thread(&self) {
        locked(&self.state).threads.retain(|thread| Some(*thread) != process_calls().thread_id());
    }

    /// Restricts all threads to the allowed cores within `cores`. `None` lifts the restriction. This is best effort: a
    /// sandbox may reject the call, and queries still work.
    pub(crate) fn restrict_to(&self, cores: Option<&Range<usize>>) {
        let mut mask = self.allowed.clone();
        mask.retain(|core| cores.is_none_or(|cores| cores.contains(core)));
        let mut state = locked(&self.state);
        if state.cores != mask {
            state.cores = mask;
            for thread in &state.threads {
                process_calls().set_cores(*thread, &state.cores);
            }
        }
    }
}
