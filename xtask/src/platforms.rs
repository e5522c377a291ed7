//! Compiles for ARM Linux and Apple silicon, on any Linux machine. Zig compiles the C code and links.

use std::path::Path;
use std::process::Command;

use crate::prerequisites::Toolbox;
use crate::{files, tools};

const ARM: &str = "aarch64-unknown-linux-gnu";
const APPLE: &str = "aarch64-apple-darwin";

/// Type-checks the workspace and its tests, and runs the README's examples of both libraries under qemu.
pub(crate) fn arm(root: &Path, toolbox: &Toolbox) -> Result<(), String> {
    tools::run(cargo(root, toolbox, "check", ARM).args(["--workspace", "--all-targets"]))?;
    for (package, example) in [("rtrans", "backends"), ("data-manager", "local")] {
        let mut command = cargo(root, toolbox, "run", ARM);
        command
            .env("CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_RUNNER", "qemu-aarch64 -L /usr/aarch64-linux-gnu");
        let printed = tools::output(command.args(["--package", package, "--example", example]))?;
        let readme = files::text(&root.join("README.md")).unwrap_or_default();
        if !readme.contains(&format!("```text\n{printed}```")) {
            return Err(format!("the README shows another output of the example {example} than:\n{printed}"));
        }
    }
    Ok(())
}

/// Type-checks the workspace and its tests, and links a program with `rtrans`. The other crates link only with Apple's SDK.
pub(crate) fn apple(root: &Path, toolbox: &Toolbox) -> Result<(), String> {
    tools::run(cargo(root, toolbox, "check", APPLE).args(["--workspace", "--all-targets"]))?;
    tools::run(cargo(root, toolbox, "zigbuild", APPLE).args(["--package", "rtrans", "--example", "backends"]))
}

/// The standard library is built from source, because conda-forge lacks it for these targets in this release of Rust.
fn cargo(root: &Path, toolbox: &Toolbox, verb: &str, target: &str) -> Command {
    let toolchain = toolbox.toolchain();
    let mut command = toolbox.zigbuild();
    command.current_dir(root).args([verb, "--quiet", "--locked", "-Zbuild-std", "--target", target]);
    command.env("CARGO", toolchain.join("bin/cargo")).env("RUSTC", toolchain.join("bin/rustc"));
    // `cargo run` names its own toolchain there, whose libraries this rustc would load.
    command.env_remove("LD_LIBRARY_PATH");
    command.env("CARGO_TARGET_DIR", toolchain.join("target"));
    command.env("RUSTC_BOOTSTRAP", "1").env("CARGO_PROFILE_DEV_DEBUG", "false");
    command
}
