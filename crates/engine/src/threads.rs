//! `Threads`: those that work on queries, and the cores that the daemon lets them use.

use std::ops::Range;
use std::sync::Mutex;

use rustix::process::Pid;
use rustix::thread::{CpuSet, gettid, sched_getaffinity, sched_setaffinity};

use crate::link::locked;

pub(crate) struct Threads {
    /// The cores that the process began with.
    allowed: CpuSet,
    /// The threads, and the cores that they have now.
    known: Mutex<(Vec<Pid>, CpuSet)>,
}

impl Threads {
    pub(crate) fn new() -> Threads {
        // The system refuses an empty set, so threads keep their cores if it does not name them.
        let allowed = sched_getaffinity(None).unwrap_or_default();
        Threads { allowed, known: Mutex::new((Vec::new(), allowed)) }
    }

    pub(crate) fn add_this_one(&self) {
        let (threads, cores) = &mut *locked(&self.known);
        threads.push(gettid());
        let _keeps_its_cores = sched_setaffinity(None, cores);
    }

    /// Another process may get its number after its end.
    pub(crate) fn remove_this_one(&self) {
        locked(&self.known).0.retain(|thread| *thread != gettid());
    }

    /// Keeps them to the allowed cores with these numbers, or gives them all. A sandbox may refuse that, and queries still work.
    pub(crate) fn keep_to(&self, numbers: Option<&Range<usize>>) {
        let mut wanted = self.allowed;
        let others = (0..CpuSet::MAX_CPU).filter(|core| numbers.is_some_and(|own| !own.contains(core)));
        others.for_each(|core| wanted.unset(core));
        let (threads, cores) = &mut *locked(&self.known);
        if std::mem::replace(cores, wanted) != wanted {
            for thread in threads {
                let _keeps_its_cores = sched_setaffinity(Some(*thread), &wanted);
            }
        }
    }
}
