//! Runs the tests of the workspace in two parts. The long proofs only compute, so they run at the lowest
//! priority beside the later steps, which often wait for servers and disks.

use std::path::Path;
use std::process::Command;

use crate::prerequisites::Toolbox;
use crate::tools::{self, Stream};

/// Features that the project's own programs do not use, but that are tested.
pub(crate) const FEATURES: [&str; 2] =
    ["--features", "data-manager/serde,rtrans/async,rtrans/serde,sealer/serde"];

/// The long proofs. Their disks and clocks are simulated, so they do not notice how slowly they run.
const PROOFS: &str = "(package(rtrans) & test(/^proof::(crashes|damage|faults|full|model|processes)::/)) \
                      | (package(data-manager) & test(/^model::[^:]+$/)) | binary(joint)";

/// Many other tests wait for time limits, so this many more of them run at a time than there are cores.
const WAITING_TESTS: usize = 2;

/// The variable with which the crash proofs try only a quarter of their seeds.
const TURN: &str = "LOGHOLD_TURN";

/// How the tests are run.
#[derive(Debug)]
pub(crate) struct Runner<'a> {
    root: &'a Path,
    toolbox: &'a Toolbox,
    /// Without nextest, `cargo test` runs all tests in one part.
    has_nextest: bool,
    turn: String,
}

impl<'a> Runner<'a> {
    pub(crate) fn new(root: &'a Path, toolbox: &'a Toolbox) -> Runner<'a> {
        let has_nextest =
            tools::succeeds(tools::cargo(root).env("PATH", toolbox.path()).args(["nextest", "--version"]));
        // The commit decides, so that a failure comes again, and later commits try the other seeds.
        let commit = tools::output(Command::new("git").current_dir(root).args(["rev-parse", "HEAD"]));
        let digit = commit.ok().and_then(|commit| commit.chars().next()?.to_digit(16));
        let turn = std::env::var(TURN).unwrap_or_else(|_| digit.unwrap_or(0).to_string());
        Runner { root, toolbox, has_nextest, turn }
    }

    /// Runs all tests but the long proofs. Returns nextest's summary.
    pub(crate) fn others(&self) -> Result<Option<String>, String> {
        eprintln!("    {TURN}={}", self.turn);
        if !self.has_nextest {
            let mut command = self.cargo(&["test", "--quiet", "--workspace", "--all-targets"]);
            return tools::run(&mut command).map(|()| None);
        }
        let threads = std::thread::available_parallelism().map_or(1, usize::from) + WAITING_TESTS;
        let mut command = self.nextest(&format!("not ({PROOFS})"));
        command.arg(format!("--test-threads={threads}"));
        let (outcome, summary) = tools::run_and_keep(&mut command, Stream::Stderr, is_summary);
        outcome.map(|()| summary)
    }

    /// Runs the long proofs, and prints nothing. Returns nextest's summary, or all of its output as the error.
    pub(crate) fn proofs(&self) -> Result<Option<String>, String> {
        if !self.has_nextest {
            return Ok(None);
        }
        let mut command = self.nextest(PROOFS);
        // Only the tests get the low priority: cargo holds a lock that the other steps need.
        command.args(["--config", "target.'cfg(unix)'.runner='nice -n 19'"]);
        let ended = command.output().map_err(|error| format!("nextest cannot be run: {error}"))?;
        let printed = String::from_utf8_lossy(&ended.stderr);
        tools::passed(&command, Ok(ended.status)).map_err(|reason| format!("{printed}\n{reason}"))?;
        Ok(printed.lines().rfind(|line| is_summary(line)).map(|line| line.trim().to_owned()))
    }

    fn nextest(&self, filter: &str) -> Command {
        let mut command = self.cargo(&["nextest", "run", "--workspace", "--cargo-quiet", "-E", filter]);
        if std::env::var_os("CI").is_some() {
            command.args(["--profile", "ci"]);
        }
        command
    }

    fn cargo(&self, words: &[&str]) -> Command {
        let mut command = tools::cargo(self.root);
        command.args(words).args(FEATURES).env("PATH", self.toolbox.path()).env(TURN, &self.turn);
        command
    }
}

fn is_summary(line: &str) -> bool {
    line.trim_start().starts_with("Summary [")
}
