//! Runs all checks and tests with one command, the same here and everywhere else. The last lines say what was
//! skipped.

use std::path::Path;
use std::process::Command;
use std::thread::ScopedJoinHandle;

use crate::args::TestOptions;
use crate::external::{self, Program};
use crate::prerequisites::{Gate, Toolbox};
use crate::report::Report;
use crate::steps::{Outcome, Steps};
use crate::{rust_tests, tidy, tools};

/// Runs the steps until one fails. The last lines printed are the summaries of the test runners.
pub(crate) fn run(options: &TestOptions, root: &Path) -> Result<(), String> {
    if !options.is_quick && !options.may_skip_external {
        external::ensure_network_isolation()?;
    }
    let metadata = tools::metadata(root)?;
    let target = tools::target_directory(&metadata)?;
    let toolbox = Toolbox::new(root, &target);
    let mut steps = Steps::start();
    let without_external = lint_and_install(&mut steps, options, root, &toolbox)?;
    if without_external.is_none() {
        steps.make("Python", || python(root, &toolbox))?;
        steps.make("JavaScript", || javascript(root, &toolbox))?;
    }
    if !options.skips_cargo_test {
        cargo_step(&mut steps, root, "cargo test", &["test", "--quiet"])?;
    }
    let mut reports = Vec::new();
    if !options.is_quick {
        toolbox.provide(Gate::Runner, !options.is_install_forbidden)?;
        reports.push(steps.make("tests of the tools", || Report::of(rust_tests::of_tools(root, &toolbox)))?);
        cargo_step(
            &mut steps,
            root,
            "doctests of the tools",
            &["test", "--quiet", "--workspace", "--doc", "tools/"],
        )?;
        reports.push(steps.make("ignored Rust tests", || Report::of(rust_tests::ignored(root, &toolbox)))?);
    }
    if let Some(reason) = without_external {
        steps.make("rustdoc", || rustdoc(root))?;
        steps.run("external tests", || Ok(Outcome::LeftOut(reason)))?;
    } else {
        let program = Program::build(root, &target)?;
        reports.extend(external(&mut steps, root, &program, &toolbox)?);
        reports.push(
            steps
                .make("external tests (latency, run alone)", || Report::of(program.timed_tests(&toolbox)))?,
        );
    }
    eprintln!("{}The steps:\n{}{}", Report::slowest_files(&reports), steps.times(), steps.summary());
    eprintln!("For long repetitions, more engines and packages, run `cargo xtask prove --short`.");
    reports.iter().flat_map(Report::last_lines).for_each(|line| eprintln!("{line}"));
    Ok(())
}

/// Installs what the suite needs, for running single external tests.
pub(crate) fn install(root: &Path) -> Result<(), String> {
    let toolbox = Toolbox::new(root, &tools::target_directory(&tools::metadata(root)?)?);
    Steps::start().make("installation", || {
        toolbox.provide_prebuilt(true);
        toolbox.provide(Gate::External, true)
    })
}

/// Runs the external tests that wait beside those that work. After the former, rustdoc uses the time that the
/// latter leave.
fn external(
    steps: &mut Steps,
    root: &Path,
    program: &Program,
    toolbox: &Toolbox,
) -> Result<[Report; 2], String> {
    std::thread::scope(|scope| {
        let beside = scope.spawn(|| {
            let mut steps = Steps::start();
            let waiting =
                steps.make("external tests (timers)", || Report::of(program.waiting_tests(toolbox)))?;
            steps.make("rustdoc", || rustdoc(root))?;
            Ok((steps, waiting))
        });
        let working =
            steps.make("external tests (CPU-bound)", || Report::of(program.working_tests(toolbox)))?;
        let (beside, waiting) = joined(beside)?;
        steps.add_from_beside(beside);
        Ok([waiting, working])
    })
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
        toolbox.provide_prebuilt(may_install);
        cargo_step(steps, root, "format", &["fmt", "--all", "--check"])?;
        steps.make("tidy", || tidy::run(root))?;
        steps.run("dependencies", || dependencies(root, toolbox))?;
        let clippy =
            ["clippy", "--quiet", "--workspace", "--all-targets", "--all-features", "--", "-D", "warnings"];
        cargo_step(steps, root, "clippy", &clippy)?;
        let Some(coming) = coming else { return Ok(Some("--quick".to_owned())) };
        steps.make("waiting for the installation", || {
            match joined(coming).and_then(|()| external::ensure_network_isolation()) {
                Err(reason) if options.may_skip_external => Ok(Some(reason)),
                provided => provided.map(|()| None),
            }
        })
    })
}

fn joined<T>(thread: ScopedJoinHandle<'_, Result<T, String>>) -> Result<T, String> {
    thread.join().unwrap_or_else(|_| Err("a thread panicked".to_owned()))
}

/// Builds the API documentation at the lowest priority, because tests may run beside it.
fn rustdoc(root: &Path) -> Result<(), String> {
    let mut command = tools::command("nice");
    command.current_dir(root).args(["-n", "19"]).arg(tools::cargo(root).get_program());
    // With the examples, cargo selects the features that it selected for clippy, and need not check the dependencies
    // again.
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
