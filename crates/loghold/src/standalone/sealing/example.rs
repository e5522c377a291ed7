//! `loghold seal --example`: prints an example plan (the file that defines a log's tables) that uses schema inference,
//! and the command to preview the given log with it.

use std::path::Path;

use cli::process::exit::{CommandError, CommandResult};
use rtrans::{Error, Reader, Record};
use sealer::Proposal;
use url::Url;

/// How many of the log's records are sampled to propose a sealing plan.
const SAMPLE_RECORDS: usize = 4;

/// Returns an example plan as TOML. Its store is the directory `store` in the working directory.
pub(super) fn example_plan(log: Option<&Path>) -> CommandResult<String> {
    let store = std::path::absolute("store")
        .map_err(|error| CommandError::io("resolving the current directory", &error))?;
    let store = Url::from_file_path(store)
        .map_err(|()| CommandError::usage("the current directory cannot be written as a URL"))?;
    let records = match log {
        Some(log) => first_records(log)?,
        None => Vec::new(),
    };
    let proposal = Proposal::of(&records);
    let text = proposal.to_toml(store.as_str());
    let blocks = proposal.first_blocks();
    let Some(log) = log else { return Ok(text) };
    if records.is_empty() {
        return Ok(text);
    }
    let first = blocks.start();
    let last = blocks.end();
    let log = log_option(log);
    Ok(format!(
        "{text}\n# Preview the records before sealing:\n# loghold read --plan plan.toml{log} \
         {first}..={last}\n"
    ))
}

/// Returns the `--log` option for the suggested command, or an empty string if `LOGHOLD_LOG` already names the log.
fn log_option(log: &Path) -> String {
    if std::env::var_os("LOGHOLD_LOG").is_some_and(|dir| Path::new(&dir) == log) {
        return String::new();
    }
    let is_shell_safe = |letter: char| letter.is_alphanumeric() || "/._-+=@%".contains(letter);
    let safe_path = log.to_str().filter(|text| text.chars().all(is_shell_safe));
    format!(" --log {}", safe_path.unwrap_or("DIR"))
}

/// Returns the first records of a log. Another program may write to the log at the same time.
fn first_records(log: &Path) -> CommandResult<Vec<Record>> {
    let reader = match Reader::open(log) {
        // The log does not exist yet.
        Err(Error::NotALog { .. }) => return Ok(Vec::new()),
        reader => reader?,
    };
    // Leave corrupt and trimmed records out of the sample. The sealer reports them when it runs.
    let records = reader.scan(reader.first_id()..).take(SAMPLE_RECORDS);
    let records = records.filter(|record| !matches!(record, Err(Error::Corrupt(_) | Error::Trimmed { .. })));
    Ok(records.collect::<Result<_, _>>()?)
}
