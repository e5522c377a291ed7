//! Sandboxes the engine process with resource limits, a low priority and Landlock. None of this can be undone.

use std::io;

use landlock::{ABI, Access, AccessFs, AccessNet, Ruleset, RulesetAttr};
use rustix::fs::{Mode, OFlags};
use rustix::process::{Resource, Rlimit, getrlimit, setpriority_process, setrlimit};

/// The lowest priority, so that the server always gets the CPU first.
const NICE: i32 = 19;

/// Sandboxes this process. Call it before spawning any thread: the priority and the Landlock rules apply only to the
/// calling thread and to those that it spawns later.
pub(crate) fn restrict_process(memory: u64) -> io::Result<()> {
    // Core dumps are disabled because they would contain the data of queried tables.
    for (resource, limit) in [(Resource::Data, memory), (Resource::Core, 0)] {
        let limit = Some(getrlimit(resource).maximum.map_or(limit, |hard_limit| hard_limit.min(limit)));
        setrlimit(resource, Rlimit { current: limit, maximum: limit })?;
    }
    // The priority, the OOM score and Landlock are best-effort hardening. Some sandboxes and older kernels reject them.
    let _best_effort = setpriority_process(None, NICE);
    if let Ok(file) = rustix::fs::open("/proc/self/oom_score_adj", OFlags::WRONLY, Mode::empty()) {
        let _best_effort = rustix::io::write(file, b"1000");
    }
    if let Ok(rules) = Ruleset::default().handle_access(AccessFs::from_all(ABI::V5))
        && let Ok(rules) = rules.handle_access(AccessNet::from_all(ABI::V5))
        && let Ok(ruleset) = rules.create()
    {
        let _best_effort = ruleset.restrict_self();
    }
    Ok(())
}
