//! Restarts the program in place with `exec`, so that no thread, lock or request of the old instance survives.

use std::os::unix::process::CommandExt;
use std::process::Command;

use crate::process::exit::CommandError;

/// The environment variable that tells the restarted program that the server was fenced before the `exec`.
const FENCED_VARIABLE: &str = "LOGHOLD_OVERTAKEN";

/// Returns whether this process has restarted because it was fenced, or because its failover did not succeed.
pub fn was_fenced() -> bool {
    std::env::var_os(FENCED_VARIABLE).is_some()
}

/// Restarts the program with the same arguments. Returns only on failure.
pub fn restart() -> CommandError {
    restart_with_env(&[])
}

/// Restarts the program with an environment variable that makes `was_fenced` return true in the new instance. Returns
/// only on failure.
pub fn restart_as_fenced() -> CommandError {
    restart_with_env(&[(FENCED_VARIABLE, "1")])
}

fn restart_with_env(variables: &[(&str, &str)]) -> CommandError {
    let exec = |program| {
        let mut args = std::env::args_os();
        Command::new(program)
            .arg0(args.next().unwrap_or_default())
            .args(args)
            .envs(variables.iter().copied())
            .exec()
    };
    // Try the executable's real path first, because it preserves the process name. On Linux, the fallback
    // also works after an upgrade has replaced the executable.
    if let Ok(program) = std::env::current_exe() {
        drop(exec(program));
    }
    let error = host::process_calls().own_program().map_or_else(|error| error, exec);
    CommandError::io("restarting the program", &error)
}
