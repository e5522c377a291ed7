//! `loghold seal`, `find`, `read` and `store`: make chunks from a log, and read both as one sequence.

mod example;
pub(crate) mod find;
pub(crate) mod loss;
pub(crate) mod read;
pub(crate) mod seal;
pub(crate) mod store;
pub(crate) mod upkeep;
pub(crate) mod why;

use crate::args::settings::Settings;
use crate::plans::file::log_of_environment;
use crate::process::exit::{Failure, Outcome};
use chunk_store::missing_dir;
use rtrans::Reader;
use sealer::{Error, Plan, Store};
use std::path::PathBuf;

/// Opens the log that the chunks come from: the one that is named, or, if there is a plan, the one in the
/// environment.
pub(crate) fn log_behind(named: Option<&PathBuf>, plan: Option<&Plan>) -> Outcome<Option<Reader>> {
    let dir = named.cloned().or_else(|| plan.and_then(|_| log_of_environment()));
    Ok(dir.map(Reader::open).transpose().map_err(Error::from)?)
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
