//! The checks that run no test.

use std::path::Path;
use std::process::Command;

use crate::prerequisites::Toolbox;
use crate::steps::{Outcome, Steps};
use crate::{tidy, tools};

pub(crate) fn rust(steps: &mut Steps, root: &Path, toolbox: &Toolbox) -> Result<(), String> {
    steps.make("format", || tools::run(tools::cargo(root).args(["fmt", "--all", "--check"])))?;
    steps.make("tidy", || tidy::run(root))?;
    steps.run("dependencies", || dependencies(root, toolbox))?;
    steps.make("clippy", || clippy(root))
}

/// Needs the tools of the external tests.
pub(crate) fn other_languages(steps: &mut Steps, root: &Path, toolbox: &Toolbox) -> Result<(), String> {
    steps.make("Python", || python(root, toolbox))?;
    steps.make("JavaScript", || javascript(root, toolbox))
}

/// Where clippy is the compiler, as in `.ci/run`, the build of the tests has the same findings. It enables every feature
/// that changes any code.
fn clippy(root: &Path) -> Result<(), String> {
    let is_compiler = std::env::var_os("RUSTC_WORKSPACE_WRAPPER").is_some_and(|name| name == "clippy-driver");
    let task: &[&str] = if is_compiler { &["test", "--no-run"] } else { &["clippy", "--all-targets"] };
    let mut command = tools::cargo(root);
    tools::run(command.args(task).args(["--quiet", "--workspace"]).env("CARGO_BUILD_WARNINGS", "deny"))
}

/// Builds the API documentation, and tests the examples that `cargo test` leaves out.
pub(crate) fn rustdoc(root: &Path) -> Result<(), String> {
    let doc =
        ["doc", "--quiet", "--workspace", "--all-features", "--no-deps", "--lib", "--bins", "--examples"];
    tools::run(tools::cargo(root).args(doc).env("RUSTDOCFLAGS", "-D warnings"))?;
    tools::run(tools::cargo(root).args(["test", "--quiet", "--workspace", "--doc", "tools/"]))
}

/// Lints new Python code, and checks the types of everything but the tests.
fn python(root: &Path, toolbox: &Toolbox) -> Result<(), String> {
    let run = |words: &[&str]| tools::run(Command::new(toolbox.python()).current_dir(root).args(words));
    run(&["-m", "ruff", "check", "--no-cache", "--quiet"])?;
    let typed = [
        "bench/streams.py",
        "bench/query.py",
        "bench/serve.py",
        "bench/operators.py",
        "bench/growth.py",
        "bench/relay.py",
        "bench/year.py",
        "bench/kafka.py",
        "bench/memory.py",
        "bench/journal.py",
        "bench/postgres.py",
        "bench/month.py",
        "packaging/build.py",
        "packaging/python/loghold",
        "xtask/fetch_source.py",
    ];
    run(&[&["-m", "mypy", "--strict", "--cache-dir=/dev/null"], &typed[..]].concat())
}

/// Lints the JavaScript of the page that `serve --http` shows, and checks its types.
fn javascript(root: &Path, toolbox: &Toolbox) -> Result<(), String> {
    let run = |program: &str, words: &[&str]| {
        tools::run(Command::new(program).current_dir(root).env("PATH", toolbox.path()).args(words))
    };
    run("biome", &["check", "--error-on-warnings"])?;
    run("tsc", &["-p", "crates/server/ui/jsconfig.json"])
}

/// Checks licences, duplicates and sources of the dependencies, if cargo-deny is installed.
fn dependencies(root: &Path, toolbox: &Toolbox) -> Result<Outcome, String> {
    let deny = |words: &[&str]| {
        let mut command = Command::new("cargo-deny");
        command.current_dir(root).env("PATH", toolbox.path()).args(words);
        command
    };
    if !tools::succeeds(&mut deny(&["--version"])) {
        return Ok(Outcome::LeftOut("cargo-deny is not installed".to_owned()));
    }
    let check = ["--log-level", "error", "check", "--hide-inclusion-graph", "bans", "licenses", "sources"];
    tools::run(&mut deny(&check)).map(|()| Outcome::Done)
}
