//! Installs old and new releases of query engines, which must all be able to read sealed files. Each release
//! has a folder of its own, because two releases of one engine cannot share one.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::python_packages::Installer;
use crate::{files, tools};

/// One release on each line, with the packages that it needs.
const LIST: &str = "xtask/engines.txt";

/// The line of the list after which the older releases stand.
const OLDER: &str = "[older]";

/// Only `prove` runs Spark, so its newest release is installed with the older ones.
const SPARK: &str = "pyspark==";

/// How many releases are installed at a time. Installing mostly waits for the network, and two large ones can
/// unpack at once.
const LANES: usize = 4;

/// Parts of Spark that reading files does not need, a third of its size: machine learning, clusters, the
/// state of streams, another shell.
const UNUSED_OF_SPARK: [&str; 7] =
    ["breeze", "connect-repl", "kubernetes", "mesos", "rocksdbjni", "spark-mllib_", "spire"];

/// Which release of each engine is meant.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Age {
    Newest,
    Older,
}

/// The releases of one age, and the folder that they are installed into.
#[derive(Debug)]
pub(crate) struct Engines {
    lines: Vec<String>,
    /// The lines of both ages.
    listed: Vec<String>,
    folder: PathBuf,
}

impl Engines {
    /// Reads the list of the project at `root`. The releases are kept below `tools`.
    pub(crate) fn new(root: &Path, tools: &Path, age: Age) -> Engines {
        let text = files::text(&root.join(LIST)).unwrap_or_default();
        let (newest, older) = text.split_once(OLDER).unwrap_or((&text, ""));
        let (spark, others): (Vec<_>, _) =
            lines(newest).into_iter().partition(|line| line.starts_with(SPARK));
        let own = if age == Age::Newest { others } else { [spark, lines(older)].concat() };
        Engines { lines: own, listed: [lines(newest), lines(older)].concat(), folder: tools.join("engines") }
    }

    pub(crate) fn are_there(&self) -> bool {
        !self.lines.is_empty() && self.lines.iter().all(|line| self.folder.join(release(line)).exists())
    }

    /// Installs the missing releases for an interpreter, and removes those that are no longer on the list.
    pub(crate) fn install(&self, installer: &Installer, python: &Path) -> Result<(), String> {
        for old in files::names(&self.folder) {
            if self.listed.iter().all(|line| release(line) != old) {
                files::remove(&self.folder.join(old))?;
            }
        }
        let missing = self.lines.iter().filter(|line| !self.folder.join(release(line)).exists());
        let missing: Vec<&String> = missing.collect();
        std::thread::scope(|scope| {
            let lanes = (0..LANES).map(|lane| {
                let mut lines = missing.iter().skip(lane).step_by(LANES);
                scope.spawn(move || lines.try_for_each(|line| self.install_release(line, installer, python)))
            });
            let lanes: Vec<_> = lanes.collect();
            lanes.into_iter().try_for_each(|lane| {
                lane.join().unwrap_or_else(|_| Err("an installation panicked".to_owned()))
            })
        })
    }

    /// Returns the command that installs them by hand.
    pub(crate) fn advice(&self) -> String {
        let folder = self.folder.display();
        format!("pip install --no-deps --target {folder}/FIRST-WORD LINE, for each line of {LIST}")
    }

    /// The folder gets its final name last, so that an interrupted installation starts again from nothing.
    fn install_release(&self, line: &str, installer: &Installer, python: &Path) -> Result<(), String> {
        let made = self.folder.join(format!("{}.part", release(line)));
        files::make_directory(&made)?;
        if line.starts_with(SPARK) {
            let archive = made.join("spark.tar.gz");
            installer.fetch_source(release(line), &archive)?;
            unpack_spark(&archive, &made)?;
        } else {
            // One package at a time, and the release last: chdb replaces a file of chdb-core, and uv installs the
            // packages of one command in any order.
            for package in line.split_whitespace().rev() {
                let mut command = installer.install_for(python);
                tools::run(command.args(["--no-deps", "--target"]).arg(&made).arg(package))?;
            }
        }
        files::rename(&made, &self.folder.join(release(line)))
    }
}

/// Spark comes as a source archive. pip would pack all of it again to install it, and then unpack it again.
fn unpack_spark(archive: &Path, made: &Path) -> Result<(), String> {
    let mut command = Command::new("tar");
    command.arg("-xzf").arg(archive).arg("-C").arg(made).args(["--strip-components=1", "--wildcards"]);
    // The same layout that pip makes.
    command.arg("--transform=s,^[^/]*/deps/,spark/pyspark/,;s,^[^/]*/lib/,spark/pyspark/python/lib/,");
    command.args(UNUSED_OF_SPARK.map(|name| format!("--exclude=*/{name}*")));
    tools::run(command.args(["*/pyspark/*", "*/deps/jars/*", "*/deps/bin/*", "*/lib/py4j*"]))?;
    files::remove_file(archive)
}

/// Returns the lines that name a release.
fn lines(text: &str) -> Vec<String> {
    let lines = text.lines().filter(|line| !line.trim().is_empty() && !line.starts_with('#'));
    lines.map(str::to_owned).collect()
}

/// Returns the name of a release, such as `duckdb==2.0.1`. Its folder has the same name.
fn release(line: &str) -> &str {
    line.split_whitespace().next().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_release_is_the_first_word_of_a_line_that_is_no_comment() {
        let lines = lines("# Of two years.\n\npolars==2.2.0 polars-runtime-32==2.2.0\nduckdb==1.1.3\n");
        assert_eq!(
            lines.iter().map(|line| release(line)).collect::<Vec<_>>(),
            ["polars==2.2.0", "duckdb==1.1.3"]
        );
    }

    #[test]
    fn each_engine_is_there_in_an_old_and_a_new_release() {
        let listed = Engines::new(&files::root(), Path::new("tools"), Age::Newest).listed;
        let mut engines: Vec<&str> = listed.iter().filter_map(|line| line.split("==").next()).collect();
        engines.sort_unstable();
        let expected = ["chdb", "datafusion", "duckdb", "polars", "pyarrow", "pyspark"].map(|name| [name; 2]);
        assert_eq!(engines, expected.concat());
    }
}
