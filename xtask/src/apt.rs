//! `Apt`: installs or unpacks packages of Debian.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::{files, tools};

/// apt waits this many seconds for another process that installs packages, which is enough for the upgrade of
/// a new machine.
const DPKG_LOCK_WAIT: &str = "DPkg::Lock::Timeout=300";

/// Another apt may run at the same time, for example on a machine that has just started. apt can wait for dpkg's lock, but
/// not for the locks of its package lists and archives. So this one has lists and archives of its own, in this folder.
#[derive(Debug)]
pub(crate) struct Apt(PathBuf);

impl Apt {
    /// Fetches the lists of packages.
    pub(crate) fn new(tools: &Path) -> Result<Apt, String> {
        let apt = Apt(tools.join("apt"));
        for directory in ["lists/partial", "cache/archives/partial"] {
            files::make_directory(&apt.0.join(directory))?;
        }
        tools::run(&mut apt.get(&["update"])).map(|()| apt)
    }

    pub(crate) fn install(self, packages: &[&str]) -> Result<(), String> {
        tools::run(self.get(&["install", "-y", "--no-install-recommends"]).args(packages))?;
        files::remove(&self.0)
    }

    /// Puts the files of some packages below a folder, in their order. None of their scripts runs.
    pub(crate) fn unpack(self, packages: &[&str], to: &Path) -> Result<(), String> {
        for package in packages {
            let own = self.0.join(package);
            files::make_directory(&own)?;
            tools::run(self.get(&["download", "-o", "APT::Sandbox::User=root", package]).current_dir(&own))?;
            tools::run(Command::new("sh").args(["-c", r#"dpkg -x ./*.deb "$0""#]).arg(to).current_dir(&own))?;
        }
        files::remove(&self.0)
    }

    fn get(&self, words: &[&str]) -> Command {
        let mut command = Command::new("apt-get");
        command.args(words).args(["-qq", "-o", DPKG_LOCK_WAIT]);
        command.arg("-o").arg(setting("Dir::State::lists", &self.0.join("lists")));
        command.arg("-o").arg(setting("Dir::Cache", &self.0.join("cache")));
        command.env("DEBIAN_FRONTEND", "noninteractive");
        command
    }
}

fn setting(name: &str, directory: &Path) -> OsString {
    let mut setting = OsString::from(format!("{name}="));
    setting.push(directory);
    setting
}
