//! Installs Python packages with uv, which takes a fifth of pip's CPU time.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::{files, tools};

/// The uv that pip installs into the virtual environment.
const UV: &str = "uv==0.14.1";

/// Prints the index that pip uses, which may be a mirror. uv does not read pip's settings.
const INDEX_OF_PIP: &str =
    "from pip._internal.commands import create_command as c; print(c('install').parse_args([])[0].index_url)";

/// Installs packages for one interpreter, from the index that its pip uses.
#[derive(Debug)]
pub(crate) struct Installer {
    python: PathBuf,
    index: String,
}

impl Installer {
    /// Installs uv for this interpreter, if it is missing.
    pub(crate) fn of(python: &Path) -> Result<Installer, String> {
        if !python.with_file_name("uv").exists() {
            let pip = ["-m", "pip", "install", "--quiet", "--no-compile", "--disable-pip-version-check", UV];
            tools::run(Command::new(python).args(pip))?;
        }
        let index = tools::output(Command::new(python).args(["-c", INDEX_OF_PIP]))?.trim().to_owned();
        Ok(Installer { python: python.to_owned(), index })
    }

    /// Returns the command that installs the packages that are added to it, for the interpreter of any virtual
    /// environment.
    pub(crate) fn install_for(&self, python: &Path) -> Command {
        let mut command = Command::new(self.python.with_file_name("uv"));
        // A cache would keep a second copy of each package. A network may have a certificate authority that only the
        // system trusts.
        command.args(["pip", "install", "--quiet", "--no-cache", "--system-certs", "--python"]).arg(python);
        command.env("UV_DEFAULT_INDEX", &self.index);
        command
    }

    /// Downloads the source archive of a release, such as `pyspark==4.3.0`.
    pub(crate) fn fetch_source(&self, release: &str, to: &Path) -> Result<(), String> {
        let mut command = Command::new(&self.python);
        command.arg(files::root().join("xtask/fetch_source.py")).arg(release).arg(to);
        tools::run(command.env("UV_DEFAULT_INDEX", &self.index))
    }
}
