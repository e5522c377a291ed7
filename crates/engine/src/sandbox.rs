//! Sandboxes the engine process with resource limits, a low priority and Landlock. None of this can be undone. A system
//! may lack any of them, and [`probe`] finds out which.

use std::hint::black_box;
use std::io;

use query_wire::{MemoryMode, Protections};
use rustix::fs::{Mode, OFlags};
use rustix::process::{Resource, Rlimit, getrlimit, nice, setrlimit};

/// An engine gets a fifth of the CPU time of a busy process with the server's priority. At the lowest priority it would get
/// a seventieth, so other programs could starve its queries.
const NICE_INCREMENT: i32 = 7;

const PROBED_BYTES: usize = 64 << 20;

/// Sandboxes this process. Call it before spawning any thread: the priority and the Landlock rules apply only to the
/// calling thread and to those that it spawns later.
pub(crate) fn restrict_process(memory: u64, mode: MemoryMode) -> io::Result<()> {
    // Core dumps are disabled because they would contain the data of queried tables.
    set_limit(Resource::Core, 0)?;
    limit_memory(memory);
    // A spill file has no name, so it stays open until it is no longer needed.
    host::allow_handles();
    let _best_effort = nice(NICE_INCREMENT);
    let _best_effort = host::request_long_slice();
    if let Some(score) = host::process_calls().proc_path("self/oom_score_adj")
        && let Ok(file) = rustix::fs::open(score, OFlags::WRONLY, Mode::empty())
    {
        let _best_effort = rustix::io::write(file, b"1000");
    }
    restrict_access(mode);
    Ok(())
}

/// Restricts this process like an engine, and then tries what an engine must not be able to do. Some systems, such as
/// gVisor, accept a limit and ignore it.
///
/// # Errors
/// If an engine could not start either.
pub fn probe() -> io::Result<Protections> {
    set_limit(Resource::Core, 0)?;
    limit_memory(PROBED_BYTES as u64);
    restrict_access(MemoryMode::InMemory);
    Ok(Protections {
        has_memory_limit: black_box(&mut Vec::<u8>::new()).try_reserve_exact(2 * PROBED_BYTES).is_err(),
        has_sandbox: rustix::fs::open("/", OFlags::RDONLY, Mode::empty()).is_err(),
    })
}

fn set_limit(resource: Resource, limit: u64) -> rustix::io::Result<()> {
    let limit = Some(getrlimit(resource).maximum.map_or(limit, |hard_limit| hard_limit.min(limit)));
    setrlimit(resource, Rlimit { current: limit, maximum: limit })
}

fn limit_memory(bytes: u64) {
    if !host::is_portable() {
        let _probed = set_limit(Resource::Data, bytes);
    }
}

#[cfg(target_os = "linux")]
fn restrict_access(mode: MemoryMode) {
    use landlock::{
        ABI, Access, AccessFs, AccessNet, Ruleset, RulesetAttr, RulesetCreatedAttr, path_beneath_rules,
    };

    let spill_dir = mode.spills().then_some(".");
    let spill_access = AccessFs::ReadFile | AccessFs::WriteFile | AccessFs::MakeReg | AccessFs::RemoveFile;
    if !host::is_portable()
        && let Ok(rules) = Ruleset::default().handle_access(AccessFs::from_all(ABI::V5))
        && let Ok(rules) = rules.handle_access(AccessNet::from_all(ABI::V5))
        && let Ok(ruleset) = rules.create()
        && let Ok(ruleset) = ruleset.add_rules(path_beneath_rules(spill_dir, spill_access))
    {
        let _probed = ruleset.restrict_self();
    }
}

#[cfg(not(target_os = "linux"))]
fn restrict_access(_: MemoryMode) {}
