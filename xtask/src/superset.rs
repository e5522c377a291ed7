//! Installs Superset. It needs older releases of several packages than the tests do, so it has a virtual
//! environment of its own.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::python_packages::Installer;
use crate::{files, tools};

/// Superset and its dependencies, with their versions. The path starts at the root.
const REQUIREMENTS: &str = "xtask/superset-requirements.txt";

/// Superset's virtual environment, which may not exist yet.
#[derive(Debug)]
pub(crate) struct Superset {
    requirements: PathBuf,
    venv: PathBuf,
}

impl Superset {
    pub(crate) fn new(root: &Path, tools: &Path) -> Superset {
        Superset { requirements: root.join(REQUIREMENTS), venv: tools.join("superset") }
    }

    /// Whether the environment was created from the current requirements.
    pub(crate) fn is_installed(&self) -> bool {
        let wanted = files::text(&self.requirements);
        wanted.is_some() && wanted == files::text(&self.stamp())
    }

    /// `python` is the interpreter of the tests. The stamp is written last, so that an interrupted installation
    /// starts again from nothing.
    pub(crate) fn install(&self, python: &Path) -> Result<(), String> {
        files::remove(&self.venv)?;
        tools::run(Command::new(python).args(["-m", "venv", "--without-pip"]).arg(&self.venv))?;
        let mut command = Installer::of(python)?.install_for(&self.venv.join("bin/python"));
        tools::run(command.arg("--requirement").arg(&self.requirements))?;
        let text = files::text(&self.requirements).ok_or_else(|| format!("{REQUIREMENTS} is gone"))?;
        files::write(&self.stamp(), &text)
    }

    /// Returns the command that installs it by hand.
    pub(crate) fn advice(&self) -> String {
        let venv = self.venv.display();
        format!(
            "python3 -m venv {venv} && {venv}/bin/pip install -r {REQUIREMENTS} && cp {REQUIREMENTS} {venv}"
        )
    }

    /// A copy of the requirements.
    fn stamp(&self) -> PathBuf {
        self.venv.join("superset-requirements.txt")
    }
}
