//! Runs all checks and tests with one command, the same here and everywhere else. The last lines say what was
//! skipped.

use std::path::Path;
use std::thread::ScopedJoinHandle;

use crate::args::TestOptions;
use crate::external::{self, Program};
use crate::prerequisites::{Gate, Toolbox};
use crate::report::Report;
use crate::steps::{Outcome, Steps};
use crate::{lint, rust_tests, tools};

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
    if !options.skips_cargo_test {
        steps.make("cargo test", || tools::run(tools::cargo(root).args(["test", "--quiet"])))?;
    }
    let mut reports = Vec::new();
    if !options.is_quick {
        toolbox.provide(Gate::Runner, !options.is_install_forbidden)?;
        reports.push(steps.make("tests of the tools", || Report::of(rust_tests::of_tools(root, &toolbox)))?);
        reports.push(steps.make("ignored Rust tests", || Report::of(rust_tests::ignored(root, &toolbox)))?);
    }
    if let Some(reason) = without_external {
        steps.run("external tests", || Ok(Outcome::LeftOut(reason)))?;
    } else {
        let program = Program::build(root, &target)?;
        reports.extend(external(&mut steps, &program, &toolbox)?);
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

/// Runs the steps that precede all tests.
pub(crate) fn lint(root: &Path) -> Result<(), String> {
    let toolbox = Toolbox::new(root, &tools::target_directory(&tools::metadata(root)?)?);
    let mut steps = Steps::start();
    lint_and_install(&mut steps, &TestOptions::default(), root, &toolbox)?;
    eprintln!("{}", steps.times());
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

/// Runs the external tests that wait beside those that work.
fn external(steps: &mut Steps, program: &Program, toolbox: &Toolbox) -> Result<[Report; 2], String> {
    std::thread::scope(|scope| {
        let beside = scope.spawn(|| {
            let mut steps = Steps::start();
            let waiting =
                steps.make("external tests (timers)", || Report::of(program.waiting_tests(toolbox)))?;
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
        if !options.skips_lint {
            lint::rust(steps, root, toolbox)?;
        }
        let Some(coming) = coming else { return Ok(Some("--quick".to_owned())) };
        let without_external = steps.make("waiting for the installation", || {
            match joined(coming).and_then(|()| external::ensure_network_isolation()) {
                Err(reason) if options.may_skip_external => Ok(Some(reason)),
                provided => provided.map(|()| None),
            }
        })?;
        if without_external.is_none() && !options.skips_lint {
            lint::other_languages(steps, root, toolbox)?;
        }
        Ok(without_external)
    })
}

fn joined<T>(thread: ScopedJoinHandle<'_, Result<T, String>>) -> Result<T, String> {
    thread.join().unwrap_or_else(|_| Err("a thread panicked".to_owned()))
}
