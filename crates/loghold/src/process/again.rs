//! Lets this process become the same program anew. Nothing of the old one is left then: no thread, no lock, no request.

use std::os::unix::process::CommandExt;
use std::process::Command;

use crate::process::exit::Failure;

/// A daemon sets this for itself.
const OVERTAKEN: &str = "LOGHOLD_OVERTAKEN";

/// Returns whether this process has had its namespace, and has lost it, or has failed to take it over.
pub(crate) fn was_overtaken() -> bool {
    std::env::var_os(OVERTAKEN).is_some()
}

/// It returns only if it fails.
pub(crate) fn begin_again() -> Failure {
    begin_with(&[])
}

/// It returns only if it fails.
pub(crate) fn begin_overtaken() -> Failure {
    begin_with(&[(OVERTAKEN, "1")])
}

fn begin_with(variables: &[(&str, &str)]) -> Failure {
    // The first path gives the process its usual name, and the second one also works after an upgrade has replaced the file.
    let begin = |program| {
        let mut words = std::env::args_os();
        Command::new(program)
            .arg0(words.next().unwrap_or_default())
            .args(words)
            .envs(variables.iter().copied())
            .exec()
    };
    drop(std::env::current_exe().map(begin));
    Failure::io("starting the program anew", &begin("/proc/self/exe".into()))
}
