//! Runs a benchmark from `bench/`, a workspace of its own, so that the product does not depend on the
//! programs that it is compared with.

use std::path::Path;
use std::process::Command;

use crate::files;
use crate::prerequisites::{Gate, Toolbox};
use crate::tools;

/// Benchmarks that are Python programs.
const PROGRAMS: [&str; 12] = [
    "streams",
    "query",
    "serve",
    "operators",
    "growth",
    "relay",
    "month",
    "year",
    "kafka",
    "memory",
    "journal",
    "postgres",
];

/// Processor instructions that decide how fast bytes are hashed and compressed.
const INSTRUCTIONS: [&str; 4] = ["avx2", "avx512f", "sha_ni", "vpclmulqdq"];

/// Runs the benchmark that the arguments name, in release mode.
pub(crate) fn run(arguments: &[String], root: &Path) -> Result<(), String> {
    // On stderr, because a program may read the figures on stdout.
    eprintln!("{}", machine(&files::text(Path::new("/proc/cpuinfo")).unwrap_or_default()));
    if let Some((case, options)) = arguments.split_first()
        && PROGRAMS.contains(&case.as_str())
    {
        return measure_program(case, options, root);
    }
    // Each group of benchmarks is a package of its own, so that a run builds only what it measures.
    let manifest = root.join(match arguments.first().map(String::as_str) {
        Some("fleet") => "bench/fleet/Cargo.toml",
        Some("log") => "bench/log/Cargo.toml",
        _ => "bench/Cargo.toml",
    });
    if !manifest.exists() {
        return Err(format!("error: {} is missing, so there is nothing to run", manifest.display()));
    }
    let target = tools::target_directory(&tools::metadata(root)?)?;
    let mut command = tools::cargo(root);
    // Finds the servers and other programs that `cargo xtask test` has installed.
    command.env("PATH", Toolbox::new(root, &target).path());
    command.args(["run", "--release", "--manifest-path"]).arg(manifest).arg("--").args(arguments);
    tools::run(&mut command)
}

/// Runs a benchmark in Python, which measures the release build of the program as users run it.
fn measure_program(case: &str, options: &[String], root: &Path) -> Result<(), String> {
    let target = tools::target_directory(&tools::metadata(root)?)?;
    let toolbox = Toolbox::new(root, &target);
    toolbox.provide(Gate::External, true)?;
    tools::run(tools::cargo(root).args(["build", "--release", "--quiet"]))?;
    let mut command = Command::new(toolbox.python());
    command.current_dir(root).env("PATH", toolbox.path()).arg(format!("bench/{case}.py"));
    tools::run(command.arg("--loghold").arg(target.join("release/loghold")).args(options))
}

/// Describes the processor, which every figure depends on, from the text of `/proc/cpuinfo`.
fn machine(cpuinfo: &str) -> String {
    let value = |key: &str| {
        let line = cpuinfo.lines().find(|line| line.starts_with(key));
        line.and_then(|line| line.split_once(": ")).map_or("", |(_, value)| value)
    };
    let name = value("model name");
    let flags = value("flags");
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let known: Vec<&str> = flags.split(' ').filter(|flag| INSTRUCTIONS.contains(flag)).collect();
    let name = if name.is_empty() { std::env::consts::ARCH } else { name };
    format!(
        "processor: {name}, {cores} cores, with {}",
        if known.is_empty() { "none of the fast instructions".to_string() } else { known.join(", ") }
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_machine_is_named_with_what_makes_it_fast() {
        let text = "processor\t: 0\nmodel name\t: Some CPU @ 2.00GHz\nflags\t\t: fpu avx2 avx512vl avx512f\n";
        let told = machine(text);
        assert!(told.starts_with("processor: Some CPU @ 2.00GHz, "), "{told}");
        assert!(told.ends_with(" cores, with avx2, avx512f"), "{told}");
        assert!(machine("").contains(std::env::consts::ARCH));
    }
}
