//! `loghold seal`, `find`, `read` and `store`: make chunks from a log, and read both as one sequence.

mod example;
pub(crate) mod find;
pub(crate) mod loss;
pub(crate) mod read;
pub(crate) mod seal;
pub(crate) mod store;
pub(crate) mod upkeep;
pub(crate) mod why;

use std::path::{Path, PathBuf};

use chunk_store::{missing_dir, slowest_relay};
use quantity::counted;
use rtrans::Reader;
use sealer::{Error, FIRST_CHUNK, FileKind, Halt, Manifest, Plan, Store, Upkeep};
use serde::Serialize;

use crate::exit::{Exit, Failure, Outcome};
use crate::input::read_text;
use crate::settings::Settings;

/// A plan only lists some tables and their columns, so a longer file is not a plan.
const PLAN_BYTES_MAX: usize = 1 << 20;

pub(crate) fn read_plan(path: &Path) -> Outcome<Plan> {
    read_plan_with_upkeep(path).map(|(plan, _)| plan)
}

pub(crate) fn read_plan_with_upkeep(path: &Path) -> Outcome<(Plan, Option<Upkeep>)> {
    let bytes = read_text(path, PLAN_BYTES_MAX)?;
    let text = String::from_utf8(bytes).map_err(|_| Failure::usage("the plan is not UTF-8 text"))?;
    Ok(Plan::parse_with_upkeep(&text)?)
}

/// Opens the log that the chunks come from: the one that is named, or, if there is a plan, the one in the
/// environment.
pub(crate) fn log_behind(named: Option<&PathBuf>, plan: Option<&Plan>) -> Outcome<Option<Reader>> {
    let dir = named.cloned().or_else(|| plan.and_then(|_| log_of_environment()));
    Ok(dir.map(Reader::open).transpose().map_err(Error::from)?)
}

pub(crate) fn log_of_environment() -> Option<PathBuf> {
    std::env::var_os("LOGHOLD_LOG").filter(|dir| !dir.is_empty()).map(PathBuf::from)
}

/// Returns a sentence about the records that may not be sealed yet, because a relay has not confirmed them.
fn unconfirmed(log: &Reader) -> Result<Option<String>, Error> {
    Ok(slowest_relay(log)?.filter(|relay| relay.lag > 0).map(|relay| {
        let (name, records) = (relay.name, counted(relay.lag, "record"));
        format!(
            "the relay {name} has not confirmed {records} yet, and only confirmed records are sealed: keep \
             `loghold log relay` running, or remove its consumer"
        )
    }))
}

/// Opens the store at a URL. If it is a directory that does not exist, it counts as empty, and is not
/// created.
fn store_to_read(url: &str, settings: &Settings) -> Result<Store, Error> {
    if missing_dir(url).is_some() { Store::open_to_read(url) } else { settings.store(url) }
}

/// Returns the URL of the store, and the last word. The words are `URL WORD`, or only `WORD` if a plan names
/// the store.
fn named<'a>(words: &'a [String], plan: Option<&'a Plan>, word: &str) -> Outcome<(&'a str, &'a str)> {
    match (words, plan) {
        ([last], Some(plan)) => Ok((&plan.store, last)),
        ([url, last], None) => Ok((url, last)),
        ([], Some(_)) => Err(Failure::usage(format!("{word} is missing: the plan names the store alone"))),
        ([_, _], Some(_)) => Err(Failure::usage("a URL and --plan: the plan names the store already")),
        _ => Err(Failure::usage(format!("name the store: URL {word}, or --plan FILE {word}"))),
    }
}

/// A chunk that was sealed. Its fields are an interface.
#[derive(Debug, Serialize)]
struct ChunkReport {
    sequence: u64,
    chunk: String,
    first_block: u64,
    last_block: u64,
    first_transid: u64,
    last_transid: u64,
    files: usize,
    bytes: u64,
    rejected: u64,
    path: String,
}

const CHUNK_HEADINGS: [&str; 6] = ["SEQUENCE", "BLOCKS", "RECORDS", "BYTES", "REJECTED", "PATH"];

impl ChunkReport {
    fn new(chunk: &Manifest) -> ChunkReport {
        let rejected = chunk.files.values().filter(|file| file.kind == FileKind::Rejected);
        ChunkReport {
            sequence: chunk.sequence,
            chunk: format!("0x{}", chunk.chunk),
            first_block: chunk.first_block,
            last_block: chunk.last_block,
            first_transid: chunk.first_transid,
            last_transid: chunk.last_transid,
            files: chunk.files.len(),
            bytes: chunk.files.values().fold(0, |sum, file| sum.saturating_add(file.bytes)),
            rejected: rejected.fold(0, |sum, file| sum.saturating_add(file.rows)),
            path: chunk.path.clone(),
        }
    }

    fn cells(&self) -> Vec<String> {
        vec![
            self.sequence.to_string(),
            format!("{}..={}", self.first_block, self.last_block),
            format!("{}..={}", self.first_transid, self.last_transid),
            self.bytes.to_string(),
            self.rejected.to_string(),
            self.path.clone(),
        ]
    }
}

/// Describes an error. It says "the store" instead of the plan's key, because not every command with a store
/// has a plan.
pub(crate) fn shown(error: &Error) -> String {
    match error {
        Error::Plan { key, what } if key == "store" => format!("the store: {what}"),
        other => other.to_string(),
    }
}

/// Returns a hint for a first chunk that looks wrong.
fn first_chunk_hint(doubt: &str) -> &'static str {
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
