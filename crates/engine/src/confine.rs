//! Lets the kernel limit this process. None of it can be undone.

use std::io;

use landlock::{ABI, Access, AccessFs, AccessNet, Ruleset, RulesetAttr};
use rustix::fs::{Mode, OFlags};
use rustix::process::{Resource, Rlimit, getrlimit, setpriority_process, setrlimit};

/// The daemon gets a core whenever it wants one.
const NICE: i32 = 19;

/// Threads inherit the priority and the ban on files, so this comes before the first of them.
pub(crate) fn this_process(memory: u64) -> io::Result<()> {
    // A dump of its memory would have rows in it.
    for (resource, most) in [(Resource::Data, memory), (Resource::Core, 0)] {
        let most = Some(getrlimit(resource).maximum.map_or(most, |given| given.min(most)));
        setrlimit(resource, Rlimit { current: most, maximum: most })?;
    }
    // The steps below only add safety, and some sandboxes and older kernels refuse them.
    let _lowered = setpriority_process(None, NICE);
    let _dies_first = rustix::fs::open("/proc/self/oom_score_adj", OFlags::WRONLY, Mode::empty())
        .and_then(|file| rustix::io::write(file, b"1000"));
    let _banned = Ruleset::default()
        .handle_access(AccessFs::from_all(ABI::V5))
        .and_then(|rules| rules.handle_access(AccessNet::from_all(ABI::V5))?.create()?.restrict_self());
    Ok(())
}
