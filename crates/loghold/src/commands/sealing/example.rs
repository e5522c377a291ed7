//! `loghold seal --example`: prints a plan whose table shapes itself, and how to look at the given log with it.

use std::path::Path;

use rtrans::{Error, Reader, Record};
use sealer::Proposal;
use url::Url;

use crate::process::exit::{Failure, Outcome};

/// A proposal looks at no more records.
const RECORDS_MAX: usize = 4;

/// Returns the text of a plan whose store is a directory in the current one.
pub(super) fn example(log: Option<&Path>) -> Outcome<String> {
    let store = std::path::absolute("store").map_err(|error| Failure::io("the present directory", &error))?;
    let store = Url::from_file_path(store)
        .map_err(|()| Failure::usage("the present directory cannot be written as a URL"))?;
    let records = log.map(first_records).transpose()?.unwrap_or_default();
    let proposal = Proposal::of(&records);
    let (text, blocks) = (proposal.to_toml(store.as_str()), proposal.first_blocks());
    let Some(log) = log.filter(|_| !records.is_empty()) else { return Ok(text) };
    let (first, last, log) = (blocks.start(), blocks.end(), log_option(log));
    Ok(format!(
        "{text}\n# Records to look at before anything is sealed:\n# loghold read --plan plan.toml{log} {first}..={last}\n"
    ))
}

/// Returns the option that the next command needs to find the log, unless the environment names it.
fn log_option(log: &Path) -> String {
    if std::env::var_os("LOGHOLD_LOG").is_some_and(|dir| Path::new(&dir) == log) {
        return String::new();
    }
    let is_plain = |letter: char| letter.is_alphanumeric() || "/._-+=@%".contains(letter);
    let plain = log.to_str().filter(|text| text.chars().all(is_plain));
    format!(" --log {}", plain.unwrap_or("DIR"))
}

/// Returns the first records of a log. Another program may write to the log at the same time.
fn first_records(log: &Path) -> Outcome<Vec<Record>> {
    let reader = match Reader::open(log) {
        // The log does not exist yet.
        Err(Error::NotALog { .. }) => return Ok(Vec::new()),
        reader => reader?,
    };
    // Damaged and trimmed records are left out. Sealing reports them.
    let records = reader.scan(reader.first_id()..).take(RECORDS_MAX);
    let records = records.filter(|record| !matches!(record, Err(Error::Corrupt(_) | Error::Trimmed { .. })));
    Ok(records.collect::<Result<_, _>>()?)
}
