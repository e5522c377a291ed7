//! The programs that the tests need besides cargo: how to check for each, and how to install it.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::applications::Application;
use crate::apt::Apt;
use crate::engines::{Age, Engines};
use crate::python_packages::Installer;
use crate::{files, tools};

mod table;

pub(crate) use table::Gate;
use table::{Install, PYTHON, Prerequisite, Probe, TABLE};

/// The Python packages with their versions. The path starts at the root.
const PYTHON_REQUIREMENTS: &str = "xtask/python-requirements.txt";

/// Packages that only some tests may import, and their folders in the virtual environment.
const BESIDE: [(&str, &[&str]); 2] = [
    // The newest `DuckDB` has no packaged clients for S3 and Iceberg.
    (
        "httpfs",
        &[
            "duckdb==2.0.0",
            "duckdb-extension-httpfs==2.0.0",
            "duckdb-extension-avro==2.0.0",
            "duckdb-extension-iceberg==2.0.0",
        ],
    ),
    // `PyArrow` and `DuckDB` import pandas if they find it, which would slow down each of their processes.
    ("pandas", &["pandas==3.1.2"]),
];

const JAVA: &str = "openjdk=25";
const TOOLCHAIN: [&str; 2] = [concat!("rust=", env!("CARGO_PKG_RUST_VERSION")), "rust-src"];

/// The certificates that the system trusts, and the variable that passes them to Node.js.
const AUTHORITIES: &str = "/etc/ssl/certs/ca-certificates.crt";
const AUTHORITIES_OF_NODE: &str = "NODE_EXTRA_CA_CERTS";

/// The directories that tools are installed into.
#[derive(Debug)]
pub(crate) struct Toolbox {
    root: PathBuf,
    tools: PathBuf,
}

impl Toolbox {
    /// Returns the toolbox of the project at `root`, with its tools below `target`.
    pub(crate) fn new(root: &Path, target: &Path) -> Toolbox {
        Toolbox { root: root.to_path_buf(), tools: target.join("tools") }
    }

    /// The folder of the npm packages.
    fn web(&self) -> PathBuf {
        self.tools.join("web")
    }

    /// The folder of the Debian packages that are only unpacked.
    fn unpacked(&self) -> PathBuf {
        self.tools.join("debian")
    }

    /// The folder of the conda packages.
    fn conda(&self) -> PathBuf {
        self.tools.join("conda")
    }

    /// The folder of Java, if the system's is too old. Trino brings an older one into the folder of the conda packages.
    fn java(&self) -> PathBuf {
        self.tools.join("java")
    }

    /// The folder of the toolchain of [`Gate::Toolchain`].
    pub(crate) fn toolchain(&self) -> PathBuf {
        self.tools.join("toolchain")
    }

    /// Returns a command for the cargo wrapper of [`Gate::Zig`].
    pub(crate) fn zigbuild(&self) -> Command {
        let mut command = tools::command(self.tools.join("zig/bin/cargo-zigbuild"));
        command.env("CARGO_ZIGBUILD_PYTHON_PATH", self.tools.join("zig/bin/python"));
        command
    }

    /// The Python interpreter that has the packages of the table.
    pub(crate) fn python(&self) -> PathBuf {
        self.venv().join("bin/python")
    }

    /// The folder for Python's bytecode.
    pub(crate) fn bytecode(&self) -> PathBuf {
        self.tools.join("bytecode")
    }

    /// Returns `PATH` with the project's tools in front. Debian keeps nginx and mkfs in directories that only
    /// root has on its path, so these come last.
    pub(crate) fn path(&self) -> OsString {
        let mut path = OsString::new();
        let web = self.web().join("node_modules/.bin");
        for part in [
            self.venv().join("bin"),
            self.tools.join("bin"),
            self.java().join("bin"),
            self.conda().join("bin"),
            web,
            self.unpacked().join("usr/sbin"),
        ] {
            path.push(part);
            path.push(":");
        }
        path.push(std::env::var_os("PATH").unwrap_or_default());
        path.push(":/usr/sbin");
        path
    }

    /// Installs the programs of [`Gate::Prebuilt`] if that is possible. The steps that miss one report it.
    pub(crate) fn provide_prebuilt(&self, may_install: bool) {
        if tools::succeeds(Command::new("micromamba").arg("--version")) {
            drop(self.provide(Gate::Prebuilt, may_install));
        }
    }

    /// Installs everything that `gate` needs, or returns an error that says what to install.
    pub(crate) fn provide(&self, gate: Gate, may_install: bool) -> Result<(), String> {
        let missing = self.missing(gate);
        if missing.is_empty() {
            return Ok(());
        }
        let by_hand = |rows: &[&Prerequisite]| {
            let lines = rows.iter().map(|row| format!("  {}: {}", row.what, self.advice(row.install)));
            lines.collect::<Vec<_>>().join("\n")
        };
        let installable = plan(&missing, may_install, is_root()).map_err(|refused| {
            format!("missing prerequisites; install them by hand:\n{}", by_hand(&refused))
        })?;
        // Debian packages come first, and in one call: apt reads its lists on each call, and the others need
        // Python.
        let packages: Vec<&str> = installable.iter().flat_map(|install| install.debian()).copied().collect();
        if !packages.is_empty() {
            eprintln!("    installing: apt-get install {}", packages.join(" "));
            Apt::new(&self.tools)?.install(&packages)?;
        }
        for install in installable.into_iter().filter(|install| install.debian().is_empty()) {
            let row = missing.iter().find(|row| row.install == install);
            eprintln!("    installing: {}", row.map_or("", |row| row.what));
            self.install(install)?;
        }
        match self.missing(gate).as_slice() {
            [] => Ok(()),
            still => Err(format!("installed, but still not found:\n{}", by_hand(still))),
        }
    }

    fn missing(&self, gate: Gate) -> Vec<&'static Prerequisite> {
        TABLE.iter().filter(|row| row.gate == gate && !self.is_there(&row.probe)).collect()
    }

    fn is_there(&self, probe: &Probe) -> bool {
        match probe {
            Probe::Succeeds(words) => self.succeeds(words),
            Probe::SucceedsForRoot(words) => !is_root() || self.succeeds(words),
            Probe::PythonPackages => {
                let wanted = files::text(&self.root.join(PYTHON_REQUIREMENTS));
                wanted.is_some()
                    && wanted == files::text(&self.stamp())
                    && tools::succeeds(Command::new(self.python()).arg("--version"))
            }
            Probe::NpmPackage(name) => self.web().join("node_modules").join(name).exists(),
            Probe::Unpacked(file) => self.unpacked().join(file).exists(),
            Probe::Engines(age) => self.engines(*age).are_there(),
            Probe::Application(name) => self.application(name).is_installed(),
            Probe::Toolchain => self.toolchain().join("lib/rustlib/src").exists(),
        }
    }

    fn succeeds(&self, words: &[&str]) -> bool {
        words.split_first().is_some_and(|(program, arguments)| {
            tools::succeeds(Command::new(program).args(arguments).env("PATH", self.path()))
        })
    }

    fn install(&self, install: Install) -> Result<(), String> {
        match install {
            Install::Debian(packages) => Apt::new(&self.tools)?.install(packages),
            Install::Unpacked(packages) => Apt::new(&self.tools)?.unpack(packages, &self.unpacked()),
            Install::PyPi => self.install_python_packages(),
            Install::Engines(age) => {
                let python = if age == Age::Older {
                    self.application("older-engines").python()
                } else {
                    self.python()
                };
                self.engines(age).install(&Installer::of(&self.python())?, &python)
            }
            Install::Application(name) => self.application(name).install(&self.python()),
            Install::Npm(packages) => {
                let mut command = Command::new("npm");
                command.env("PATH", self.path());
                // Node.js has its own list of certificate authorities, but a network may have one that only the
                // system trusts.
                if std::env::var_os(AUTHORITIES_OF_NODE).is_none() && Path::new(AUTHORITIES).exists() {
                    command.env(AUTHORITIES_OF_NODE, AUTHORITIES);
                }
                command.args(["install", "--silent", "--no-audit", "--no-fund", "--prefix"]).arg(self.web());
                tools::run(command.args(packages))
            }
            Install::Conda(package) => tools::run(&mut micromamba(&self.conda(), &[package])),
            Install::Java => tools::run(&mut micromamba(&self.java(), &[JAVA])),
            Install::Toolchain => tools::run(&mut micromamba(&self.toolchain(), &TOOLCHAIN)),
            Install::Cargo { name, version, options } => {
                let build = self.tools.join("build");
                let mut command = tools::cargo(&self.root);
                command.args(["install", "--quiet", "--locked", "--version", version]).args(options);
                command.arg("--root").arg(&self.tools).arg("--target-dir").arg(&build).arg(name);
                tools::run(&mut command)?;
                files::remove(&build)
            }
        }
    }

    /// The stamp is written last, so that an interrupted installation starts again from nothing.
    fn install_python_packages(&self) -> Result<(), String> {
        let requirements = self.root.join(PYTHON_REQUIREMENTS);
        files::remove(&self.venv())?;
        tools::run(Command::new(PYTHON).env("PATH", self.path()).args(["-m", "venv"]).arg(self.venv()))?;
        let installer = Installer::of(&self.python())?;
        tools::run(installer.install_for(&self.python()).arg("--requirement").arg(&requirements))?;
        for (folder, packages) in BESIDE {
            let target = self.venv().join(folder);
            tools::run(
                installer
                    .install_for(&self.python())
                    .args(["--no-deps", "--target"])
                    .arg(target)
                    .args(packages),
            )?;
        }
        let text = files::text(&requirements).ok_or_else(|| format!("cannot read {PYTHON_REQUIREMENTS}"))?;
        files::write(&self.stamp(), &text)
    }

    /// Returns the command that installs it by hand.
    fn advice(&self, install: Install) -> String {
        match install {
            Install::Debian(packages) => format!("apt-get install {}", packages.join(" ")),
            Install::Unpacked(packages) => {
                format!(
                    "apt-get download {}, and dpkg -x each into {}",
                    packages.join(" "),
                    self.unpacked().display()
                )
            }
            Install::PyPi => {
                let venv = self.venv();
                // The copy of the requirements is the stamp.
                let make = format!("{PYTHON} -m venv {0} && {0}/bin/pip install -r", venv.display());
                let beside = BESIDE.map(|(folder, packages)| {
                    format!(
                        "pip install --no-deps --target {}/{folder} {}",
                        venv.display(),
                        packages.join(" ")
                    )
                });
                let beside = beside.join(" && ");
                format!(
                    "{make} {PYTHON_REQUIREMENTS} && {beside} && cp {PYTHON_REQUIREMENTS} {}",
                    venv.display()
                )
            }
            Install::Engines(age) => self.engines(age).advice(),
            Install::Application(name) => self.application(name).advice(),
            Install::Npm(packages) => {
                format!("npm install --prefix {} {}", self.web().display(), packages.join(" "))
            }
            Install::Conda(package) => tools::shown(&micromamba(&self.conda(), &[package])),
            Install::Java => tools::shown(&micromamba(&self.java(), &[JAVA])),
            Install::Toolchain => tools::shown(&micromamba(&self.toolchain(), &TOOLCHAIN)),
            Install::Cargo { name, version, options } => {
                let options = options.join(" ");
                format!("cargo install --locked {name}@{version} {options} --root {}", self.tools.display())
            }
        }
    }

    fn engines(&self, age: Age) -> Engines {
        Engines::new(&self.root, &self.tools, age)
    }

    fn application(&self, name: &str) -> Application {
        Application::new(&self.root, &self.tools, name)
    }

    fn venv(&self) -> PathBuf {
        self.tools.join("venv")
    }

    fn stamp(&self) -> PathBuf {
        self.venv().join("python-requirements.txt")
    }
}

fn micromamba(prefix: &Path, packages: &[&str]) -> Command {
    let verb = if prefix.exists() { "install" } else { "create" };
    let mut command = Command::new("micromamba");
    command
        .args([verb, "--yes", "--quiet", "--channel", "conda-forge", "--prefix"])
        .arg(prefix)
        .args(packages);
    command
}

/// Returns what to install, in order. If anything must be installed by hand, returns those rows instead, so
/// that the run fails at once and not after minutes of installing.
fn plan<'a>(
    missing: &[&'a Prerequisite],
    may_install: bool,
    is_root: bool,
) -> Result<Vec<Install>, Vec<&'a Prerequisite>> {
    let is_refused =
        |row: &Prerequisite| !may_install || (matches!(row.install, Install::Debian(_)) && !is_root);
    let refused: Vec<&Prerequisite> = missing.iter().copied().filter(|row| is_refused(row)).collect();
    if refused.is_empty() { Ok(missing.iter().map(|row| row.install).collect()) } else { Err(refused) }
}

pub(crate) fn is_root() -> bool {
    tools::output(Command::new("id").arg("-u")).is_ok_and(|id| id.trim() == "0")
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    fn all() -> Vec<&'static Prerequisite> {
        TABLE.iter().collect()
    }

    #[test]
    fn root_installs_everything_in_the_order_of_the_table() {
        let planned = plan(&all(), true, true).expect("root may install");
        let expected: Vec<Install> = TABLE.iter().map(|row| row.install).collect();
        assert_eq!(planned, expected);
    }

    #[test]
    fn without_root_debian_packages_are_refused_before_anything_is_installed() {
        let refused = plan(&all(), true, false).expect_err("Debian's packages need root");
        let names: Vec<&str> = refused.iter().map(|row| row.what).collect();
        assert_eq!(
            names,
            [
                "nginx",
                "logrotate",
                "mkfs.ext4",
                "mkfs.xfs",
                "mkfs.btrfs",
                "bindfs",
                "exFAT",
                "rclone",
                "strace",
                "ip",
                "faketime",
                "openssl",
                "ruby",
                "kcat",
                "psql",
                "libxml2",
                "Debian's Python and Java",
                "Chromium's headless shell",
                "curl",
                "qemu"
            ]
        );
    }

    #[test]
    fn without_permission_every_missing_row_is_named() {
        let refused = plan(&all(), false, true).expect_err("nothing may be installed");
        assert_eq!(refused.len(), TABLE.len());
    }

    #[test]
    fn each_application_is_probed_by_its_own_name_and_has_pinned_requirements() {
        for row in TABLE {
            let Install::Application(name) = row.install else { continue };
            assert_matches!(row.probe, Probe::Application(probed) if probed == name, "{name}");
            let text = files::text(&files::root().join(format!("xtask/{name}-requirements.txt"))).unwrap();
            assert!(text.lines().all(|line| line.starts_with('#') || line.contains("==")), "{name}");
        }
    }

    #[test]
    fn python_comes_before_the_packages_that_need_it() {
        let position = |install: fn(&Install) -> bool| TABLE.iter().position(|row| install(&row.install));
        let python = TABLE.iter().position(|row| row.what == PYTHON);
        assert!(python.is_some() && python < position(|install| *install == Install::PyPi));
    }
}
