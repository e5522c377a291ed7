//! Builds what people install: an archive, a Debian package and two Python wheels.

use std::path::Path;
use std::process::Command;

use crate::prerequisites::{Gate, Toolbox};
use crate::tools;

/// The oldest glibc on which the packages run, whatever this machine has.
const GLIBC: &str = "2.28";

/// Builds all of them for this machine's processor, and prints where they are.
pub(crate) fn run(root: &Path, is_debug: bool) -> Result<(), String> {
    let target = tools::target_directory(&tools::metadata(root)?)?;
    let toolbox = Toolbox::new(root, &target);
    toolbox.provide(Gate::Zig, true)?;
    let triple = format!("{}-unknown-linux-gnu", std::env::consts::ARCH);
    let (profile, folder) = if is_debug { ("dev", "debug") } else { ("dist", "dist") };
    let mut build = toolbox.zigbuild();
    build.current_dir(root).args(["zigbuild", "--locked", "--package", "loghold", "--profile", profile]);
    build.env("CARGO_PROFILE_DEV_DEBUG", "false");
    tools::run(build.arg("--target").arg(format!("{triple}.{GLIBC}")))?;
    let program = target.join(triple).join(folder).join("loghold");
    println!("{}", program.display());
    for kind in ["archive", "deb", "wheel", "client"] {
        let mut pack = Command::new("python3");
        pack.current_dir(root).arg("packaging/build.py").arg(kind);
        tools::run(pack.arg(&program).arg(target.join("packages")))?;
    }
    Ok(())
}
