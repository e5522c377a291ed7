//! CPU affinity of the query threads, which the server can restrict to some of the cores.

use std::ops::Range;
use std::sync::Mutex;

use rustix::process::Pid;
use rustix::thread::{CpuSet, gettid, sched_getaffinity, sched_setaffinity};

use crate::ipc::locked;

pub(crate) struct ThreadAffinity {
    /// The affinity mask that the process started with.
    allowed: CpuSet,
    state: Mutex<AffinityState>,
}

struct AffinityState {
    threads: Vec<Pid>,
    /// The current affinity mask of all `threads`.
    cores: CpuSet,
}

impl ThreadAffinity {
    pub(crate) fn new() -> ThreadAffinity {
        // If the process's affinity mask cannot be read, `allowed` is empty. The kernel rejects an empty mask, so
        // threads then keep their affinity.
        let allowed = sched_getaffinity(None).unwrap_or_default();
        ThreadAffinity { allowed, state: Mutex::new(AffinityState { threads: Vec::new(), cores: allowed }) }
    }

    pub(crate) fn register_current_thread(&self) {
        let mut state = locked(&self.state);
        state.threads.push(gettid());
        let _best_effort = sched_setaffinity(None, &state.cores);
    }

    /// Stops managing the calling thread's CPU affinity. Must be called before the thread exits, because another
    /// process may reuse its thread id.
    pub(crate) fn unregister_current_thread(&self) {
        locked(&self.state).threads.retain(|thread| *thread != gettid());
    }

    /// Restricts all threads to the allowed cores within `cores`. `None` lifts the restriction. This is best effort: a
    /// sandbox may reject the call, and queries still work.
    pub(crate) fn restrict_to(&self, cores: Option<&Range<usize>>) {
        let mut mask = self.allowed;
        if let Some(cores) = cores {
            for core in (0..CpuSet::MAX_CPU).filter(|core| !cores.contains(core)) {
                mask.unset(core);
            }
        }
        let mut state = locked(&self.state);
        if state.cores != mask {
            state.cores = mask;
            for thread in &state.threads {
                let _best_effort = sched_setaffinity(Some(*thread), &mask);
            }
        }
    }
}
