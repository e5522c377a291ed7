//! Runs the Rust tests that `cargo test` leaves out.

use std::path::Path;
use std::process::Command;

use crate::prerequisites::Toolbox;
use crate::tools;

/// Many tests wait for timeouts, so this many more of them run at a time than there are cores.
const WAITING_TESTS: usize = 2;

/// Selects the workspace members that are no default members.
const TOOLS: &str = "package(=xtask) | package(=loghold-origin) | package(=loghold-test-locks)";

/// Returns the command for the `#[ignore]`d tests: long sweeps, wall time assertions, and tests that need Python.
pub(crate) fn ignored(root: &Path, toolbox: &Toolbox) -> Command {
    let threads = std::thread::available_parallelism().map_or(1, usize::from) + WAITING_TESTS;
    let mut command = nextest(root, toolbox);
    command.args(["--run-ignored=only", &format!("--test-threads={threads}")]);
    command
}

/// Returns the command for the tests of the development tools.
pub(crate) fn of_tools(root: &Path, toolbox: &Toolbox) -> Command {
    let mut command = nextest(root, toolbox);
    command.args(["-E", TOOLS]);
    command
}

/// Select tests by filters. With `--package` or other features, cargo would not reuse the build of `cargo test`.
pub(crate) fn nextest(root: &Path, toolbox: &Toolbox) -> Command {
    let mut command = tools::cargo(root);
    command.env("PATH", toolbox.path());
    command.args(["nextest", "run", "--workspace", "--cargo-quiet", "--status-level=pass"]);
    command
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::files;

    #[test]
    fn each_package_is_tested_either_by_cargo_test_or_as_a_tool() {
        let metadata = tools::metadata(&files::root()).unwrap();
        let default_members = metadata["workspace_default_members"].as_array().unwrap();
        for package in metadata["packages"].as_array().unwrap() {
            let name = package["name"].as_str().unwrap();
            let is_tool = TOOLS.contains(&format!("package(={name})"));
            assert_ne!(is_tool, default_members.contains(&package["id"]), "{name}");
        }
    }
}
