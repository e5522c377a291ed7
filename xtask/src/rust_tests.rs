//! Runs the tests of the workspace.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

use crate::prerequisites::Toolbox;
use crate::report::Report;
use crate::tools;

/// Every step and every part of `prove` selects this. With other packages or features, cargo would build again.
pub(crate) const EVERYTHING: [&str; 2] = ["--workspace", "--all-features"];

/// Many tests wait for time limits, so this many more of them run at a time than there are cores.
const WAITING_TESTS: usize = 2;

pub(crate) fn has_nextest(root: &Path, toolbox: &Toolbox) -> bool {
    tools::succeeds(cargo(root, toolbox).args(["nextest", "--version"]))
}

/// Runs the tests of these packages and of all that use them, or all tests. Without nextest it runs all.
pub(crate) fn run(
    root: &Path,
    toolbox: &Toolbox,
    packages: Option<&BTreeSet<String>>,
) -> Result<Report, String> {
    if !has_nextest(root, toolbox) {
        let mut command = cargo(root, toolbox);
        command.args(["test", "--quiet", "--tests"]).args(EVERYTHING);
        return Report::of(command);
    }
    let threads = std::thread::available_parallelism().map_or(1, usize::from) + WAITING_TESTS;
    let mut command = nextest(root, toolbox);
    command.arg(format!("--test-threads={threads}"));
    if let Some(packages) = packages {
        // The tests of this program read the code of all packages.
        for package in packages.iter().map(String::as_str).chain(["xtask"]) {
            command.arg("-E").arg(format!("rdeps(={package})"));
        }
    }
    if std::env::var_os("CI").is_some() {
        command.args(["--profile", "ci"]);
    }
    Report::of(command)
}

/// Returns the command that runs the tests with nextest.
pub(crate) fn nextest(root: &Path, toolbox: &Toolbox) -> Command {
    let mut command = cargo(root, toolbox);
    command.args(["nextest", "run", "--cargo-quiet", "--status-level=pass"]).args(EVERYTHING);
    command
}

fn cargo(root: &Path, toolbox: &Toolbox) -> Command {
    let mut command = tools::cargo(root);
    command.env("PATH", toolbox.path());
    command
}
