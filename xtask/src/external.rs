//! Runs the tests against other programs and real disks, and passes them the program under test.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::prerequisites::Toolbox;
use crate::rust_tests::FEATURES;
use crate::tools;

/// Tests that need other programs, for pytest.
pub(crate) const EXTERNAL_DIRECTORY: &str = "tests/external";

/// Runs all external tests.
pub(crate) fn run(program: &Program, toolbox: &Toolbox) -> Result<(), String> {
    // Three files at a time, because most tests wait for servers and disks. `conftest.py` sets their order.
    let workers = ["-n", "3", "--dist", "loadfile", "--no-loadscope-reorder"];
    tools::run(program.pytest(toolbox).args(workers).arg(EXTERNAL_DIRECTORY))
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
        tools::run(
            tools::cargo(root)
                .args(["build", "--quiet", "--profile", "test", "--workspace", "--tests"])
                .args(FEATURES),
        )?;
        // A second name, because one test has cargo install another build from the same target directory.
        let (built, binary) = (target.join("debug/loghold"), target.join("tools/loghold-tested"));
        tools::run(Command::new("ln").arg("-f").args([&built, &binary]))?;
        Ok(Program { root: root.to_path_buf(), binary })
    }

    /// Returns the pytest command, without the names of tests.
    pub(crate) fn pytest(&self, toolbox: &Toolbox) -> Command {
        let mut command = self.within(tools::command(toolbox.python()), toolbox);
        command.args(["-m", "pytest", "-q", "-p", "no:cacheprovider"]);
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
