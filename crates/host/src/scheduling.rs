//! `Scheduling`: thread priorities, which decide how soon a woken thread runs while all cores are busy.

#[cfg(target_os = "linux")]
mod linux;

use std::io;

/// The scheduling policy of a thread, from the lowest to the highest priority.
///
/// A thread that has waited for a disk or another thread needs a core to continue. While more threads than cores want to
/// run, an ordinary thread waits up to 12 ms for one (Linux 6.18).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Scheduling {
    /// As the process was started.
    #[default]
    Inherited,
    /// In slices of 0.1 ms: the thread runs sooner, and is interrupted sooner. Its share of the cores stays the same.
    /// It needs no privileges. Linux before 6.12 does not support it.
    ShortSlice,
    /// In short slices, with the lowest nice value that is permitted, so with a larger share. This needs `CAP_SYS_NICE`
    /// or a limit `RLIMIT_NICE`.
    Favoured,
    /// Before all ordinary threads, for as long as it has work (`SCHED_FIFO`, lowest priority). This needs `CAP_SYS_NICE`
    /// or a limit `RLIMIT_RTPRIO`.
    RealTime,
}

impl Scheduling {
    /// Returns `inherited`, `short-slice`, `favoured` or `real-time`.
    pub fn name(self) -> &'static str {
        match self {
            Scheduling::Inherited => "inherited",
            Scheduling::ShortSlice => "short-slice",
            Scheduling::Favoured => "favoured",
            Scheduling::RealTime => "real-time",
        }
    }

    /// Applies this policy to the calling thread, or else the next lower one that is permitted. Returns the policy
    /// that was applied.
    ///
    /// This lasts until the thread ends. Threads that it starts are ordinary ones. A real-time thread stays as it is. So
    /// does a background thread (`SCHED_BATCH`, `SCHED_IDLE`), unless real-time is requested.
    ///
    /// ```
    /// let reached = host::Scheduling::Inherited.apply_here();
    /// assert_eq!(reached, host::Scheduling::Inherited);
    /// ```
    #[expect(clippy::return_self_not_must_use, reason = "a caller may accept less than it asked for")]
    pub fn apply_here(self) -> Scheduling {
        #[cfg(target_os = "linux")]
        if !crate::platform::is_portable() {
            return self.apply_on_linux();
        }
        Scheduling::Inherited
    }
}

/// Gives the calling thread, and the threads that it starts later, a longer time slice than the default. An ordinary
/// thread that wakes up can then preempt them at once, because Linux prefers the shorter slice. Their share of the cores
/// stays the same. Linux before 6.12 ignores this.
///
/// # Errors
/// If the system lacks the calls, or a sandbox forbids them.
pub fn request_long_slice() -> io::Result<()> {
    #[cfg(target_os = "linux")]
    if !crate::platform::is_portable() {
        return linux::request_long_slice();
    }
    Err(io::ErrorKind::Unsupported.into())
}
