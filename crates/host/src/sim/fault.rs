//! What happens to the calls of a simulated disk: which of them fail, and how, and the record of them all.

use std::collections::VecDeque;
use std::path::PathBuf;
use std::{fmt, io};

use rustix::io::Errno;

use crate::disk::Open;
use crate::sim::names::FileId;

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
pub(super) enum Verdict {
    Go,
    /// It fails and changes nothing.
    Fail(io::Error),
    /// It fails. A sync also marks what it should have written as written.
    Lose(io::Error),
}

#[derive(Clone, Debug, Default)]
pub(super) struct Faults {
    /// How many calls were made.
    pub(super) calls: u64,
    pub(super) plans: Vec<Plan>,
    /// The call at which the machine is turned off.
    pub(super) off_at: Option<u64>,
    pub(super) is_next_sync_failing: bool,
}

#[derive(Clone, Debug)]
pub(super) struct Plan {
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
    pub(super) fn admit(&mut self, is_sync: bool) -> Verdict {
        self.calls += 1;
        let call = self.calls;
        if self.off_at.is_some_and(|off_at| call >= off_at) {
            return Verdict::Fail(io::Error::other("the machine is off"));
        }
        let plan = self.plans.iter().find(|plan| match plan.times {
            Times::Once => plan.call == call,
            Times::Forever => plan.call <= call,
        });
        if let Some(plan) = plan {
            return match plan.fault {
                Fault::Eio => Verdict::Lose(Errno::IO.into()),
                Fault::Enospc => Verdict::Lose(Errno::NOSPC.into()),
                Fault::Emfile => Verdict::Fail(Errno::MFILE.into()),
            };
        }
        if is_sync && std::mem::take(&mut self.is_next_sync_failing) {
            return Verdict::Lose(Errno::IO.into());
        }
        Verdict::Go
    }
}

/// How many lines are kept. The end of a run is what explains a failure.
const LINES_MAX: usize = 4096;

/// One call of a disk or a file.
#[derive(Clone, Debug)]
pub(super) enum Call {
    Disk(&'static str),
    Path(&'static str, PathBuf),
    Open(Open, PathBuf),
    Rename(PathBuf, PathBuf),
    File(&'static str, FileId),
    Resize(&'static str, FileId, u64),
    Bytes { verb: &'static str, file: FileId, offset: u64, count: usize },
}

#[derive(Clone, Debug)]
enum Line {
    Call { number: u64, call: Call, error: Option<String> },
    Event(String),
}

#[derive(Clone, Debug, Default)]
pub(super) struct Trace {
    lines: VecDeque<Line>,
}

impl Trace {
    pub(super) fn call<T>(&mut self, number: u64, call: Call, done: &io::Result<T>) {
        let error = done.as_ref().err().map(ToString::to_string);
        self.push(Line::Call { number, call, error });
    }

    pub(super) fn event(&mut self, what: String) {
        self.push(Line::Event(what));
    }

    pub(super) fn lines(&self) -> Vec<String> {
        self.lines.iter().map(ToString::to_string).collect()
    }

    fn push(&mut self, line: Line) {
        if self.lines.len() >= LINES_MAX {
            self.lines.pop_front();
        }
        self.lines.push_back(line);
    }
}

impl fmt::Display for Line {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Line::Call { number, call, error: None } => write!(f, "{number} {call}"),
            Line::Call { number, call, error: Some(error) } => write!(f, "{number} {call}: {error}"),
            Line::Event(what) => f.write_str(what),
        }
    }
}

impl fmt::Display for Call {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Call::Disk(verb) => f.write_str(verb),
            Call::Path(verb, path) => write!(f, "{verb} {}", path.display()),
            Call::Open(how, path) => write!(f, "open {how:?} {}", path.display()),
            Call::Rename(from, to) => write!(f, "rename {} {}", from.display(), to.display()),
            Call::File(verb, file) => write!(f, "{verb} {}", file.0),
            Call::Resize(verb, file, len) => write!(f, "{verb} {} {len}", file.0),
            Call::Bytes { verb, file, offset, count } => write!(f, "{verb} {} +{offset} {count}", file.0),
        }
    }
}
