//! `cargo demo`: runs the demo script, from the first append to a worker's chunk lookup.
//! `cargo test` runs it as a smoke test.

use std::os::unix::process::CommandExt;
use std::process::{Command, ExitCode};

fn main() -> ExitCode {
    // Cargo passes test filters and libtest's options to every test target. None of them selects the demo.
    if std::env::args_os().len() > 1 {
        return ExitCode::SUCCESS;
    }
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/first-run.sh");
    let error = Command::new("sh").arg(script).arg(env!("CARGO_BIN_EXE_loghold")).exec();
    eprintln!("error: cannot run sh: {error}");
    ExitCode::FAILURE
}
