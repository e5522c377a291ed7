//! The last release, with which `prove` compares this version.

use std::path::{Path, PathBuf};

use crate::prerequisites::Toolbox;
use crate::{files, tools};

/// The commit of the last release. Each release is compared with the one before it.
const COMMIT: &str = "91c77f4d";

/// The packages whose public items are released.
const PACKAGES: [&str; 2] = ["rtrans", "data-manager"];

/// Fails if a public item of the last release was removed or changed.
pub(super) fn compare_interface(root: &Path, toolbox: &Toolbox) -> Result<(), String> {
    let mut command = tools::cargo(root);
    // New items are allowed, and nothing else, whatever the version numbers say.
    command.args(["semver-checks", "--baseline-rev", COMMIT, "--release-type", "minor"]);
    command.args(PACKAGES.iter().flat_map(|package| ["--package", package]));
    // The tool builds each crate twice, each time in a new directory. With this they share their
    // dependencies. The descriptions that it compares stay apart.
    let target = tools::target_directory(&tools::metadata(root)?)?;
    command.env("CARGO_BUILD_BUILD_DIR", target.join("semver-checks/build"));
    command.env("CARGO_PROFILE_DEV_DEBUG", "false");
    tools::run(command.env("PATH", toolbox.path()))
}

/// Returns the path of the last release's program. The first call builds it, without optimization.
pub(super) fn build_program(root: &Path) -> Result<PathBuf, String> {
    let home = tools::target_directory(&tools::metadata(root)?)?.join(format!("tools/release-{COMMIT}"));
    let program = home.join("loghold");
    if program.exists() {
        return Ok(program);
    }
    let source = home.join("source");
    files::remove(&source)?;
    tools::run(tools::command("git").args(["clone", "--quiet", "--no-checkout"]).args([root, &source]))?;
    tools::run(tools::command("git").current_dir(&source).args(["checkout", "--quiet", "--detach", COMMIT]))?;
    let mut build = tools::cargo(&source);
    build.args(["build", "--quiet", "--locked", "--package", "loghold", "--target-dir", "target"]);
    tools::run(build.env("CARGO_PROFILE_DEV_DEBUG", "false"))?;
    files::rename(&source.join("target/debug/loghold"), &program)?;
    files::remove(&source)?;
    Ok(program)
}
