//! Runs the tests against other programs and real disks, and passes them the program under test.

use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::prerequisites::{Toolbox, is_root};
use crate::{files, tools};

/// Tests that need other programs, for pytest.
pub(crate) const EXTERNAL_DIRECTORY: &str = "tests/external";

/// The arguments that make Python run pytest, and print the time of each test. A mistyped mark is an error.
const PYTEST: [&str; 8] = [
    "-m",
    "pytest",
    "-q",
    "-p",
    "no:cacheprovider",
    "--strict-markers",
    "--durations=0",
    "--durations-min=0",
];

/// pytest's arguments for the CPU-bound tests: four files at a time, because even these often wait for servers and
/// disks. `conftest.py` sets their order.
pub(crate) const WORKING: [&str; 5] = ["-n", "4", "--dist", "loadfile", "--no-loadscope-reorder"];

/// pytest's arguments for the tests that mostly wait. They share no expensive fixtures, so they are distributed one
/// by one.
const WAITING: [&str; 6] = ["-n", "3", "--dist", "load", "--maxschedchunk", "1"];

/// Returns the files with tests that the suite shortens.
pub(crate) fn repeating_files(root: &Path) -> Result<Vec<String>, String> {
    let tree = files::Tree::load(root)?;
    let tests =
        tree.texts().filter(|(path, _)| path.starts_with(EXTERNAL_DIRECTORY) && path.contains("/test_"));
    Ok(tests.filter(|(_, code)| code.contains("repetitions(")).map(|(path, _)| path.to_owned()).collect())
}

/// The options of `unshare` that let a user without root create network namespaces and mount a tmpfs.
const USER_NAMESPACE: [&str; 3] = ["--map-root-user", "--net", "--mount"];

/// Fails unless the tests can create network namespaces. Without one, a misconfigured client would contact the cloud.
pub(crate) fn ensure_network_isolation() -> Result<(), String> {
    let options: &[&str] = if is_root() { &["--net"] } else { &USER_NAMESPACE };
    tools::run(Command::new("unshare").args(options).arg("true")).map_err(|reason| {
        format!(
            "error: the external tests need a network namespace, and {reason}\n\
             hint: allow user namespaces (sysctl user.max_user_namespaces, and on Ubuntu \
             kernel.apparmor_restrict_unprivileged_userns), or run as root with CAP_SYS_ADMIN. \
             `cargo test` needs neither."
        )
    })
}

/// Returns a command that may create network namespaces.
fn privileged(program: impl AsRef<OsStr>) -> Command {
    if is_root() {
        return tools::command(program);
    }
    let mut command = tools::command("unshare");
    command.args(USER_NAMESPACE).arg(program);
    command
}

/// The program under test, built.
#[derive(Debug)]
pub(crate) struct Program {
    root: PathBuf,
    binary: PathBuf,
}

impl Program {
    /// Builds the program with debug assertions, together with the tests of the workspace. Built alone, it and
    /// its dependencies would have other features.
    pub(crate) fn build(root: &Path, target: &Path) -> Result<Program, String> {
        tools::run(tools::cargo(root).args([
            "build",
            "--quiet",
            "--profile",
            "test",
            "--tests",
            "--workspace",
        ]))?;
        // A second name, because one test has cargo install another build from the same target directory.
        let built = target.join("debug/loghold");
        let binary = target.join("tools/loghold-tested");
        files::make_directory(&target.join("tools"))?;
        tools::run(Command::new("ln").arg("-f").args([&built, &binary]))?;
        Ok(Program { root: root.to_path_buf(), binary })
    }

    /// Returns the command for the tests that mostly wait for a timer.
    pub(crate) fn waiting_tests(&self, toolbox: &Toolbox) -> Command {
        let mut command = self.pytest(toolbox);
        command.args(WAITING).args(["-m", "waits and not alone and not prove", EXTERNAL_DIRECTORY]);
        command
    }

    /// Returns the command for the CPU-bound tests. They have a lower priority than those that wait.
    pub(crate) fn working_tests(&self, toolbox: &Toolbox) -> Command {
        let mut command = self.within(privileged("nice"), toolbox);
        command.args(["-n", "3"]).arg(toolbox.python()).args(PYTEST).args(WORKING);
        command.args(["-m", "not waits and not alone and not prove", EXTERNAL_DIRECTORY]);
        command
    }

    /// Returns the command for the tests that bound wall time. Nothing may run beside it.
    pub(crate) fn timed_tests(&self, toolbox: &Toolbox) -> Command {
        let mut command = self.pytest(toolbox);
        command.args(["-m", "alone and not prove", EXTERNAL_DIRECTORY]);
        command
    }

    /// Returns the pytest command for tests in which cargo needs its registry.
    pub(crate) fn pytest_online(&self, toolbox: &Toolbox) -> Command {
        let mut command = self.within(tools::command(toolbox.python()), toolbox);
        command.args(PYTEST);
        command
    }

    /// Returns the pytest command, without the names of tests.
    pub(crate) fn pytest(&self, toolbox: &Toolbox) -> Command {
        let mut command = self.within(privileged(toolbox.python()), toolbox);
        command.args(PYTEST);
        command
    }

    /// Each test finds the program in `LOGHOLD_BINARY`, and the servers and Python packages on `PATH`.
    fn within(&self, mut command: Command, toolbox: &Toolbox) -> Command {
        command.current_dir(&self.root).env("PATH", toolbox.path()).env("LOGHOLD_BINARY", &self.binary);
        // Keeps bytecode out of the tree, where tidy and git would see it. It has to be written, even if the
        // user forbids that elsewhere: each process would compile all its modules again, for seconds.
        command.env("PYTHONPYCACHEPREFIX", toolbox.bytecode()).env_remove("PYTHONDONTWRITEBYTECODE");
        command
    }
}
