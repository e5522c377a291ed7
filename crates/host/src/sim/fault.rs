//! Fault injection for the calls of a simulated disk, and the trace of those calls.

use std::fmt::{Arguments, Display, Write};
use std::io;

use rustix::io::Errno;

/// How a call fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// The device failed.
    Eio,
    /// The file system is full.
    Enospc,
    /// The process has too many open files.
    Emfile,
}

/// How often a call fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Times {
    /// That call only.
    Once,
    /// That call and all after it.
    Forever,
}

/// What happens to a call.
#[derive(Debug)]
pub(super) enum CallOutcome {
    Succeed,
    /// It fails and changes nothing.
    Fail(io::Error),
    /// It fails. A sync also marks its dirty pages as clean, so that their data is lost.
    FailAndLoseWrites(io::Error),
}

#[derive(Clone, Debug, Default)]
pub(super) struct Faults {
    /// How many calls were made.
    pub(super) calls: u64,
    pub(super) plans: Vec<PlannedFault>,
    /// The call at which the machine is turned off.
    pub(super) off_at: Option<u64>,
    pub(super) is_next_sync_failing: bool,
}

#[derive(Clone, Debug)]
pub(super) struct PlannedFault {
    pub(super) call: u64,
    pub(super) fault: Fault,
    pub(super) times: Times,
}

impl Faults {
    /// Removes all plans, but keeps the count.
    pub(super) fn clear(&mut self) {
        *self = Faults { calls: self.calls, ..Faults::default() };
    }

    /// Counts a call, and decides whether it fails.
    pub(super) fn admit(&mut self, is_sync: bool) -> CallOutcome {
        self.calls += 1;
        let call = self.calls;
        if self.off_at.is_some_and(|off_at| call >= off_at) {
            return CallOutcome::Fail(io::Error::other("the machine is off"));
        }
        let plan = self.plans.iter().find(|plan| match plan.times {
            Times::Once => plan.call == call,
            Times::Forever => plan.call <= call,
        });
        if let Some(plan) = plan {
            return match plan.fault {
                Fault::Eio => CallOutcome::FailAndLoseWrites(Errno::IO.into()),
                Fault::Enospc => CallOutcome::FailAndLoseWrites(Errno::NOSPC.into()),
                Fault::Emfile => CallOutcome::Fail(Errno::MFILE.into()),
            };
        }
        if is_sync && std::mem::take(&mut self.is_next_sync_failing) {
            return CallOutcome::FailAndLoseWrites(Errno::IO.into());
        }
        CallOutcome::Succeed
    }
}

/// The minimum number of trace bytes that are kept. Older lines are dropped, because the end of a run explains a
/// failure.
const TRACE_BYTES: usize = 256 << 10;

/// The latest calls and crashes, one per line. They are a single string, so that forking a disk is fast.
#[derive(Clone, Debug, Default)]
pub(super) struct Trace {
    pub(super) text: String,
}

impl Trace {
    pub(super) fn call<T>(&mut self, number: u64, call: Arguments<'_>, done: &io::Result<T>) {
        match done {
            Ok(_) => self.line(format_args!("{number} {call}")),
            Err(error) => self.line(format_args!("{number} {call}: {error}")),
        }
    }

    pub(super) fn line(&mut self, what: impl Display) {
        if self.text.len() > 2 * TRACE_BYTES {
            let end = self.text.match_indices('\n').find(|(end, _)| *end >= TRACE_BYTES);
            self.text.drain(..end.map_or(0, |(end, _)| end + 1));
        }
        writeln!(self.text, "{what}").unwrap_or_default();
    }
}
