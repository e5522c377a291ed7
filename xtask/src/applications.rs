//! Installs Python applications for `prove` and `package`. They may need other releases of several packages than
//! the tests do, so each has a virtual environment of its own.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::python_packages::Installer;
use crate::{files, tools};

/// The applications that need Debian's Python. Their requirements say why.
const ON_DEBIAN_PYTHON: [&str; 2] = ["older-engines", "superset"];
pub(crate) const DEBIAN_PYTHON: &str = "/usr/bin/python3";

/// An application's virtual environment, which may not exist yet.
#[derive(Debug)]
pub(crate) struct Application {
    /// The application and its dependencies, with their versions.
    requirements: PathBuf,
    venv: PathBuf,
    /// A copy of the requirements, in the environment.
    stamp: PathBuf,
    needs_debian_python: bool,
}

impl Application {
    /// The environment is the folder `name` below `tools`, and has the packages of `xtask/NAME-requirements.txt`.
    pub(crate) fn new(root: &Path, tools: &Path, name: &str) -> Application {
        let file = format!("{name}-requirements.txt");
        let venv = tools.join(name);
        let needs_debian_python = ON_DEBIAN_PYTHON.contains(&name);
        Application {
            needs_debian_python,
            requirements: root.join("xtask").join(&file),
            stamp: venv.join(file),
            venv,
        }
    }

    /// The interpreter of the environment.
    pub(crate) fn python(&self) -> PathBuf {
        self.venv.join("bin/python")
    }

    /// Whether the environment was created from the current requirements.
    pub(crate) fn is_installed(&self) -> bool {
        let wanted = files::text(&self.requirements);
        wanted.is_some() && wanted == files::text(&self.stamp)
    }

    /// `python` is the interpreter of the tests, which may not be installed. The stamp is written last, so that an
    /// interrupted installation starts again from nothing.
    pub(crate) fn install(&self, python: &Path) -> Result<(), String> {
        let text = files::text(&self.requirements)
            .ok_or_else(|| format!("cannot read {}", self.requirements.display()))?;
        files::remove(&self.venv)?;
        let mut command;
        if python.exists() {
            let base = if self.needs_debian_python { Path::new(DEBIAN_PYTHON) } else { python };
            tools::run(Command::new(base).args(["-m", "venv", "--without-pip"]).arg(&self.venv))?;
            command = Installer::of(python)?.install_for(&self.python());
        } else {
            tools::run(Command::new("python3").args(["-m", "venv"]).arg(&self.venv))?;
            command = Command::new(self.venv.join("bin/pip"));
            command.args(["install", "--quiet"]);
        }
        tools::run(command.arg("--requirement").arg(&self.requirements))?;
        files::write(&self.stamp, &text)
    }

    /// Returns the command that installs it by hand.
    pub(crate) fn advice(&self) -> String {
        let venv = self.venv.display();
        let list = self.requirements.display();
        let python = if self.needs_debian_python { DEBIAN_PYTHON } else { "python3" };
        format!("{python} -m venv {venv} && {venv}/bin/pip install -r {list} && cp {list} {venv}")
    }
}
