//! `loghold seal`, `find`, `read` and `store`: seal a log into chunks, and read chunks and log as one sequence.

mod example;
pub(crate) mod find;
pub(crate) mod loss;
pub(crate) mod maintenance;
pub(crate) mod read;
pub(crate) mod seal;
pub(crate) mod store;
pub(crate) mod why;

use std::path::PathBuf;

use api::plans::file::log_dir_from_env;
use chunk_store::missing_dir;
use cli::args::settings::Settings;
use cli::process::exit::{CommandError, CommandResult};
use cli::terminal::notes::Notes;
use rtrans::Reader;
use sealer::{Error, Plan, Store};

/// Opens the log that the chunks are sealed from: the one in `--log`, or else the one in `LOGHOLD_LOG` if there is a
/// plan.
pub(crate) fn open_source_log(
    log_option: Option<&PathBuf>,
    plan: Option<&Plan>,
) -> CommandResult<Option<Reader>> {
    let dir = match log_option {
        Some(dir) => Some(dir.clone()),
        None if plan.is_some() => log_dir_from_env(),
        None => None,
    };
    let Some(dir) = dir else { return Ok(None) };
    Ok(Some(Reader::open(dir).map_err(Error::from)?))
}

/// Opens the store at a URL for reading. A local directory that does not exist counts as empty, and is not created.
fn open_store_to_read(url: &str, settings: &Settings) -> Result<Store, Error> {
    if missing_dir(url).is_some() { Store::open_to_read(url) } else { settings.open_store(url) }
}

/// Call this before reporting that a table needs no repair, because that is also the result at a URL without a table.
fn note_if_no_table(store: &Store, url: &str, settings: &Settings) {
    if matches!(store.dataset(), Ok(None)) {
        Notes::new(settings).note(&format!(
            "there is no table directly at {url}: `loghold stream show NAME` prints the store of a stream's table"
        ));
    }
}

/// Splits the positional arguments into the store's URL and the operand. They are `URL OPERAND`, or only `OPERAND` if a
/// plan names the store. `operand_name` is used in error messages.
fn split_positionals<'a>(
    positionals: &'a [String],
    plan: Option<&'a Plan>,
    operand_name: &str,
) -> CommandResult<(&'a str, &'a str)> {
    match (positionals, plan) {
        ([operand], Some(plan)) => Ok((&plan.store, operand)),
        ([url, operand], None) => Ok((url, operand)),
        ([], Some(_)) => {
            Err(CommandError::usage(format!("{operand_name} is missing: the plan names only the store")))
        }
        ([_, _], Some(_)) => {
            Err(CommandError::usage("give either a URL or --plan: the plan already names the store"))
        }
        _ => Err(CommandError::usage(format!(
            "name the store: URL {operand_name}, or --plan FILE {operand_name}"
        ))),
    }
}
