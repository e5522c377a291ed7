//! Runs all checks and tests with one command, the same here and everywhere else. The last lines say what was
//! skipped.

use std::path::Path;
use std::process::Command;
use std::thread::ScopedJoinHandle;

use crate::args::TestOptions;
use crate::changes::Changes;
use crate::external::Program;
use crate::prerequisites::{Gate, Toolbox};
use crate::report::Report;
use crate::rust_tests::{self, EVERYTHING};
use crate::steps::{Outcome, Steps};
use crate::{tidy, tools};

/// Runs the steps until one fails. The last lines printed are the summaries of the test runners.
pub(crate) fn run(options: &TestOptions, root: &Path) -> Result<(), String> {
    let metadata = tools::metadata(root)?;
    let target = tools::target_directory(&metadata)?;
    let changes = Changes::read(root, &target)?;
    let toolbox = Toolbox::new(root, &target);
    let mut steps = Steps::start();
    let without_external = lint_and_install(&mut steps, options, root, &toolbox)?;
    if without_external.is_none() {
        steps.make("Python", || python(root, &toolbox))?;
        steps.make("JavaScript", || javascript(root, &toolbox))?;
    }
    let program = steps.make("building the tests", || Program::build(root, &target))?;
    let may_choose = options.is_quick && rust_tests::has_nextest(root, &toolbox);
    let chosen = changes.packages(&metadata).filter(|_| may_choose);
    if chosen.is_none() {
        changes.forget()?;
    }
    let mut reports = vec![steps.make("tests", || rust_tests::run(root, &toolbox, chosen.as_ref()))?];
    changes.note_pass()?;
    if chosen.is_some() {
        let reason = "--quick, and they have passed with the same code".to_owned();
        steps.run("tests of unchanged crates", || Ok(Outcome::LeftOut(reason)))?;
    }
    if let Some(reason) = without_external {
        steps.make("doctests and documents", || documents(root))?;
        steps.run("external tests", || Ok(Outcome::LeftOut(reason)))?;
    } else {
        reports.extend(external(&mut steps, root, &program, &toolbox)?);
    }
    eprintln!("{}The steps:\n{}{}", Report::slowest_files(&reports), steps.times(), steps.summary());
    eprintln!("The gates leave long repetitions, older engines and packages to `cargo xtask prove --short`.");
    reports.iter().flat_map(Report::last_lines).for_each(|line| eprintln!("{line}"));
    Ok(())
}

/// Runs the external tests that wait beside those that work. After the former, the documents use the time that the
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
                steps.make("external tests that wait", || Report::of(program.waiting_tests(toolbox)))?;
            steps.make("doctests and documents", || documents(root))?;
            Ok((steps, waiting))
        });
        let working =
            steps.make("external tests that work", || Report::of(program.working_tests(toolbox)))?;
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
        steps.make("waiting for the installation", || match joined(coming) {
            Err(reason) if options.may_skip_external => Ok(Some(reason)),
            provided => provided.map(|()| None),
        })
    })
}

fn joined<T>(thread: ScopedJoinHandle<'_, Result<T, String>>) -> Result<T, String> {
    thread.join().unwrap_or_else(|_| Err("a thread panicked".to_owned()))
}

/// Runs the examples in the comments, and builds the pages of the crates. Both give way to tests beside them.
fn documents(root: &Path) -> Result<(), String> {
    let cargo = || {
        let mut command = tools::command("nice");
        command.current_dir(root).args(["-n", "19"]).arg(tools::cargo(root).get_program());
        command
    };
    // Only a failure is shown, because the lines of other tests may come meanwhile.
    let mut doctests = cargo();
    doctests.args(["test", "--quiet", "--doc"]).args(EVERYTHING);
    let mut printed = Vec::new();
    let ended = tools::run_and_read(doctests, |line| printed.push(line.to_owned()));
    ended.map_err(|reason| format!("{}\n{reason}", printed.join("\n")))?;
    // With the examples, cargo selects the features that it selected for clippy, and need not check the dependencies
    // again.
    let mut command = cargo();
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
