//! Runs all checks and tests with one command, the same here and everywhere else. The last lines say what was
//! skipped.

use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, ExitCode};
use std::thread::ScopedJoinHandle;

use crate::args::TestOptions;
use crate::external::{self, Program};
use crate::prerequisites::{Gate, Toolbox};
use crate::rust_tests::{FEATURES, Runner};
use crate::steps::{Outcome, Steps};
use crate::{tidy, tools};

/// The tests that run with the locks and atomics of a model checker. Other unit tests cannot run with these.
/// The `loghold` program has no library and so no such tests. It is named all the same, so that cargo selects
/// the same features of shared dependencies as in the step before, and need not build them again.
const INTERLEAVINGS: [&str; 14] = [
    "test",
    "--quiet",
    // Optimising these two would take longer than the tests do.
    "--config=profile.test.package.data-manager.opt-level=0",
    "--config=profile.test.package.rtrans.opt-level=0",
    "--package",
    "loghold",
    "--package",
    "data-manager",
    "--package",
    "rtrans",
    "--lib",
    "--features",
    "data-manager/interleavings,rtrans/interleavings,data-manager/serde,rtrans/async,rtrans/serde,sealer/serde,host/default",
    "interleavings::",
];

/// The whole run builds most things once and for no debugger. With these settings that takes the least work.
const BUILD_ONCE: [(&str, &str); 3] = [
    ("CARGO_INCREMENTAL", "0"),
    ("CARGO_PROFILE_DEV_DEBUG", "false"),
    ("CARGO_PROFILE_TEST_CODEGEN_UNITS", "1"),
];

/// Whether each setting for the whole run has a value, which may be the user's own.
pub(crate) fn is_set_up() -> bool {
    BUILD_ONCE.iter().all(|(name, _)| std::env::var_os(name).is_some())
}

/// Starts this program again with the missing settings, so that every cargo below it has them.
pub(crate) fn set_up(arguments: &[String]) -> ExitCode {
    let missing = BUILD_ONCE.into_iter().filter(|(name, _)| std::env::var_os(name).is_none());
    let error = Command::new("/proc/self/exe").arg0("xtask").args(arguments).envs(missing).exec();
    eprintln!("xtask cannot start itself again: {error}");
    ExitCode::FAILURE
}

/// Runs the steps until one fails. The last lines printed are the summaries of the test runner.
pub(crate) fn run(options: &TestOptions, root: &Path) -> Result<(), String> {
    let target = tools::target_directory(&tools::metadata(root)?)?;
    let toolbox = Toolbox::new(root, &target);
    let mut steps = Steps::start();
    let without_external = lint_and_install(&mut steps, options, root, &toolbox)?;
    steps.make("tidy", || tidy::run(root))?;
    steps.run("dependencies", || dependencies(root, &toolbox))?;
    let program = steps.make("building the tests", || Program::build(root, &target))?;
    let runner = Runner::new(root, &toolbox);
    let summaries = std::thread::scope(|scope| {
        let others = steps.make("tests", || runner.others())?;
        cargo_step(&mut steps, root, "interleavings", &INTERLEAVINGS)?;
        let doctests = ["test", "--quiet", "--workspace", "--doc"];
        cargo_step(&mut steps, root, "doctests", &[&doctests[..], &FEATURES].concat())?;
        steps.make("documents", || documents(root))?;
        // The steps above fill all cores. Beside them a proof would use up its time limit while it hardly runs.
        let proofs = scope.spawn(|| runner.proofs());
        if let Some(reason) = without_external {
            steps.run("external tests", || Ok(Outcome::LeftOut(reason)))?;
        } else {
            steps.make("Python", || python(root, &toolbox))?;
            steps.make("JavaScript", || javascript(root, &toolbox))?;
            steps.make("external tests", || external::run(&program, &toolbox))?;
        }
        Ok::<_, String>([steps.make("the rest of the proofs", || joined(proofs))?, others])
    })?;
    eprintln!("{}{}", steps.times(), steps.summary());
    summaries.iter().flatten().for_each(|summary| eprintln!("{summary}"));
    Ok(())
}

/// Runs the linters while the tools of the later steps are installed, which mostly waits for the network.
/// Returns why the external tests are left out, if they are.
fn lint_and_install(
    steps: &mut Steps,
    options: &TestOptions,
    root: &Path,
    toolbox: &Toolbox,
) -> Result<Option<String>, String> {
    let may_install = !options.is_install_forbidden;
    std::thread::scope(|scope| {
        let coming =
            (!options.is_quick).then(|| scope.spawn(|| toolbox.provide(Gate::External, may_install)));
        if tools::succeeds(Command::new("micromamba").arg("--version")) {
            // If one of these programs is missing, the steps that use it report that.
            drop(toolbox.provide(Gate::Prebuilt, may_install));
        }
        cargo_step(steps, root, "format", &["fmt", "--all", "--check"])?;
        let clippy =
            ["clippy", "--quiet", "--workspace", "--all-targets", "--all-features", "--", "-D", "warnings"];
        cargo_step(steps, root, "clippy", &clippy)?;
        let Some(coming) = coming else { return Ok(Some("--quick".to_owned())) };
        steps.make("the rest of the installation", || match joined(coming) {
            Err(reason) if options.may_skip_external => Ok(Some(reason)),
            provided => provided.map(|()| None),
        })
    })
}

fn joined<T>(thread: ScopedJoinHandle<'_, Result<T, String>>) -> Result<T, String> {
    thread.join().unwrap_or_else(|_| Err("a thread panicked".to_owned()))
}

/// Builds the pages of the crates. With the examples, cargo selects the features that it selected for clippy,
/// and need not check the dependencies again.
fn documents(root: &Path) -> Result<(), String> {
    let mut command = tools::cargo(root);
    command.args([
        "doc",
        "--quiet",
        "--workspace",
        "--all-features",
        "--no-deps",
        "--lib",
        "--bins",
        "--examples",
    ]);
    tools::run(command.env("RUSTDOCFLAGS", "-D warnings"))
}

fn cargo_step(steps: &mut Steps, root: &Path, name: &str, arguments: &[&str]) -> Result<(), String> {
    steps.make(name, || tools::run(tools::cargo(root).args(arguments)))
}

/// Lints new Python code, and checks the types of everything but the tests.
fn python(root: &Path, toolbox: &Toolbox) -> Result<(), String> {
    let run = |words: &[&str]| tools::run(Command::new(toolbox.python()).current_dir(root).args(words));
    run(&["-m", "ruff", "check", "--no-cache", "--quiet"])?;
    let typed = [
        "bench/streams.py",
        "bench/serve.py",
        "bench/operators.py",
        "bench/growth.py",
        "bench/relay.py",
        "bench/year.py",
        "bench/kafka.py",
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
    run("tsc", &["-p", "crates/loghold/src/server/http/page/jsconfig.json"])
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
