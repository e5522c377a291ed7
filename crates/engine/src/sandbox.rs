//! Sandboxes the engine process with resource limits, a low priority and Landlock. None of this can be undone.

use std::io;

use landlock::{
    ABI, Access, AccessFs, AccessNet, Ruleset, RulesetAttr, RulesetCreatedAttr, path_beneath_rules,
};
use query_wire::MemoryMode;
use rustix::fs::{Mode, OFlags};
use rustix::process::{Resource, Rlimit, getrlimit, setpriority_process, setrlimit};

/// The lowest priority, so that the server always gets the CPU first.
const NICE: i32 = 19;

/// Sandboxes this process. Call it before spawning any thread: the priority and the Landlock rules apply only to the
/// calling thread and to those that it spawns later.
pub(crate) fn restrict_process(memory: u64, mode: MemoryMode) -> io::Result<()> {
    // Core dumps are disabled because they would contain the data of queried tables.
    for (resource, limit) in [(Resource::Data, memory), (Resource::Core, 0)] {
        let limit = Some(getrlimit(resource).maximum.map_or(limit, |hard_limit| hard_limit.min(limit)));
        setrlimit(resource, Rlimit { current: limit, maximum: limit })?;
    }
    // A spill file has no name, so it stays open until it is no longer needed.
    let files = getrlimit(Resource::Nofile).maximum;
    let _best_effort = setrlimit(Resource::Nofile, Rlimit { current: files, maximum: files });
    // The priority, the OOM score and Landlock are best-effort hardening. Some sandboxes and older kernels reject them.
    let _best_effort = setpriority_process(None, NICE);
    let _best_effort = host::request_long_slice();
    if let Ok(file) = rustix::fs::open("/proc/self/oom_score_adj", OFlags::WRONLY, Mode::empty()) {
        let _best_effort = rustix::io::write(file, b"1000");
    }
    let spill_dir = mode.spills().then_some(".");
    let spill_access = AccessFs::ReadFile | AccessFs::WriteFile | AccessFs::MakeReg | AccessFs::RemoveFile;
    if let Ok(rules) = Ruleset::default().handle_access(AccessFs::from_all(ABI::V5))
        && let Ok(rules) = rules.handle_access(AccessNet::from_all(ABI::V5))
        && let Ok(ruleset) = rules.create()
        && let Ok(ruleset) = ruleset.add_rules(path_beneath_rules(spill_dir, spill_access))
    {
        let _best_effort = ruleset.restrict_self();
    }
    Ok(())
}
