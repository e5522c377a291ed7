//! The exit code and the hint for each error of sealing.

use crate::process::exit::{Exit, Failure};
use sealer::{Error, FIRST_CHUNK, Halt};

/// Describes an error. It says "the store" instead of the plan's key, because not every command with a store
/// has a plan.
pub(crate) fn shown(error: &Error) -> String {
    match error {
        Error::Plan { key, what } if key == "store" => format!("the store: {what}"),
        other => other.to_string(),
    }
}

/// Returns a hint for a first chunk that looks wrong.
pub(crate) fn first_chunk_hint(doubt: &str) -> &'static str {
    if doubt.contains("no JSON") {
        "nothing was sealed. Columns are made from JSON records: for CSV, append what this prints: duckdb -c \"COPY (FROM 'x.csv') TO \
         '/dev/stdout' (FORMAT json)\". A table with columns = \"raw\" takes any record"
    } else {
        "nothing was sealed. Mend the plan, and try it with `loghold seal --why` until the records fit; --force seals them as they are"
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Failure {
        let (exit, hint) = match &error {
            Error::Plan { key, what } if key == FIRST_CHUNK => (Exit::Usage, first_chunk_hint(what)),
            Error::Plan { .. } => (Exit::Usage, ""),
            Error::Store { .. } => (Exit::SourceFails, ""),
            Error::StoreRefused { .. } => (Exit::SourceFails, "try another with `loghold store check URL`"),
            Error::Damaged { .. } => {
                (Exit::Corrupt, "`loghold store check URL` names all that is wrong with a store")
            }
            Error::Log(rtrans::Error::Corrupt(_)) => (Exit::Corrupt, ""),
            Error::Log(rtrans::Error::Locked { .. }) => (
                Exit::Locked,
                "a plan with finality \"mark\" or retain \"unsealed\" needs the log for itself",
            ),
            Error::Log(rtrans::Error::NotALog { .. }) => (Exit::NotFound, ""),
            Error::Log(rtrans::Error::DiskFull(_)) => (Exit::DiskFull, ""),
            Error::Halted(Halt::StoreBehind { sealed: None, .. }) => (
                Exit::Error,
                "if the store had chunks, put it back from a backup. To seal this log into a second dataset, give the plan another `consumer`, such as consumer = \"sealer-2\"",
            ),
            Error::Halted(Halt::StoreBehind { .. }) => (
                Exit::Error,
                "put the missing manifests back, or let `loghold store continue --force` seal their records again",
            ),
            Error::Halted(Halt::LogDiffers { .. }) => (
                Exit::Error,
                "sealed chunks stay. Name the log that was sealed, or let this one go on: loghold store continue --plan PLAN --log DIR",
            ),
            Error::Halted(Halt::NumberFell { .. }) => {
                (Exit::Error, "late = \"reject\" in the plan sets such records aside, and sealing continues")
            }
            Error::Halted(_) => (
                Exit::Error,
                "sealed chunks stay; the same command continues when the log is repaired (`--why` shows the state)",
            ),
            _ => (Exit::Error, ""),
        };
        let failure = Failure::new(exit, shown(&error));
        if hint.is_empty() { failure } else { failure.hint(hint) }
    }
}
