//! Maps each error of the sealer to an exit code and a hint.

use crate::process::exit::{CommandError, Exit};
use sealer::{Error, Halt};

/// Formats a sealer error. For an invalid store, the message says "the store" instead of naming the plan file's
/// setting, because some commands have a store but no plan.
pub(crate) fn sealing_error_message(error: &Error) -> String {
    match error {
        Error::Plan { key, what } if key == "store" => format!("the store: {what}"),
        other => other.to_string(),
    }
}

/// Returns the hint for a first chunk that was not sealed because its records do not match the plan.
fn first_chunk_hint(has_invalid_json: bool) -> &'static str {
    if has_invalid_json {
        "nothing was sealed. Columns are extracted from JSON records: for CSV, append the output of: \
         duckdb -c \"COPY (FROM 'x.csv') TO '/dev/stdout' (FORMAT json)\". A table with columns = \"raw\" \
         accepts any record"
    } else {
        "nothing was sealed. Fix the plan, and test it with `loghold seal --why` until the records match; \
         --force seals them as they are"
    }
}

impl From<Error> for CommandError {
    fn from(error: Error) -> CommandError {
        let (exit, hint) = match &error {
            Error::FirstChunk { has_invalid_json, .. } => {
                (Exit::Usage, Some(first_chunk_hint(*has_invalid_json)))
            }
            Error::Plan { .. } => (Exit::Usage, None),
            Error::Store { .. } => (Exit::SourceFails, None),
            Error::StoreRefused { .. } => {
                (Exit::SourceFails, Some("test another store with `loghold store check URL`"))
            }
            Error::Damaged { .. } => {
                (Exit::Corrupt, Some("`loghold store check URL` lists all problems in a store"))
            }
            Error::NewerFormat { .. } | Error::Log(rtrans::Error::NewerFormat { .. }) => {
                (Exit::Error, Some("update loghold"))
            }
            Error::Log(rtrans::Error::Corrupt(_)) => (Exit::Corrupt, None),
            Error::Log(rtrans::Error::Locked { .. }) => (
                Exit::Locked,
                Some(
                    "a plan with finality \"mark\" or retain \"unsealed\" needs exclusive access to the log",
                ),
            ),
            Error::Log(rtrans::Error::NotALog { .. }) => (Exit::NotFound, None),
            Error::Log(rtrans::Error::DiskFull(_)) => (Exit::DiskFull, None),
            Error::Halted(Halt::StoreBehind { sealed: None, .. }) => (
                Exit::Error,
                Some(
                    "if the store had chunks, restore it from a backup. To seal this log into a second \
                     dataset, give the plan another `consumer`, such as consumer = \"sealer-2\"",
                ),
            ),
            Error::Halted(Halt::StoreBehind { .. }) => (
                Exit::Error,
                Some(
                    "restore the missing manifests, or run `loghold store continue --force` to seal their \
                     records again",
                ),
            ),
            Error::Halted(Halt::LogDiffers { .. }) => (
                Exit::Error,
                Some(
                    "sealed chunks are kept. Name the log that was sealed, or continue with this one: \
                     loghold store continue --plan PLAN --log DIR",
                ),
            ),
            Error::Halted(Halt::NumberFell { .. }) => (
                Exit::Error,
                Some("late = \"reject\" in the plan sets such records aside, and sealing continues"),
            ),
            Error::Halted(_) => (
                Exit::Error,
                Some(
                    "sealed chunks are kept; run the same command after the log is repaired (`--why` shows \
                     the state)",
                ),
            ),
            _ => (Exit::Error, None),
        };
        CommandError {
            hint: hint.map(str::to_owned),
            ..CommandError::new(exit, sealing_error_message(&error))
        }
    }
}
