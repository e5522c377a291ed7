//! `loghold store accept-loss` and `store accept-clock`: let an operator acknowledge data loss in a store, or a forward
//! jump of the clock.

use api::chunk_operations::store_dir::ensure_store_exists;
use api::reports::loss::LossReport;
use cli::args::settings::Settings;
use cli::process::exit::{CommandError, CommandResult, Exit};
use cli::terminal::output::print_object;
use host::Clock;
use sealer::{Error, Loss, accept_clock, accept_loss};
use serde::Serialize;

use crate::standalone::sealing::note_if_no_table;

/// The output of `accept-clock`. The JSON field names are a stable interface.
#[derive(Debug, Serialize)]
struct ClockReport<'a> {
    url: &'a str,
}

pub(super) fn accept(url: &str, settings: &Settings) -> CommandResult<Exit> {
    ensure_store_exists(url)?;
    let store = settings.open_store(url)?;
    let gaps = streams::journal_gaps(&store)?;
    if !gaps.is_empty() {
        gaps.iter().try_for_each(|gaps| gaps.accept(&store))?;
        return LossReport::from_journals(&gaps).into_accepted().print(settings.format);
    }
    let loss = accept_loss(&store, &Clock::system()).map_err(loss_error)?;
    note_if_no_table(&store, url, settings);
    LossReport::accepted(loss).print(settings.format)
}

pub(super) fn accept_if_confirmed(url: &str, settings: &Settings) -> CommandResult<Exit> {
    ensure_store_exists(url)?;
    let find_loss = || {
        let store = settings.open_store(url)?;
        let gaps = streams::journal_gaps(&store)?;
        if !gaps.is_empty() {
            return Ok(LossReport::from_journals(&gaps));
        }
        Ok(LossReport::from_store(Loss::of(&store).map_err(loss_error)?))
    };
    let report = find_loss()?;
    if report.is_empty() {
        note_if_no_table(&settings.open_store(url)?, url, settings);
        return report.print(settings.format);
    }
    report.confirm(find_loss)?;
    accept(url, settings)
}

fn loss_error(error: Error) -> CommandError {
    match error {
        Error::Damaged { .. } => CommandError::from(error).hint(
            "nothing was changed; a column list, and the files of the sqd layout, must be restored from a \
             backup",
        ),
        other => other.into(),
    }
}

pub(super) fn run_accept_clock(url: &str, settings: &Settings) -> CommandResult<Exit> {
    ensure_store_exists(url)?;
    let store = settings.open_store(url)?;
    if store.dataset()?.is_none() {
        return Err(CommandError::new(Exit::NotFound, format!("nothing is sealed into {url}")));
    }
    accept_clock(&store)?;
    let state = "rows past their retention by the current clock expire within an hour".to_owned();
    print_object(settings.format, &ClockReport { url }, || vec![("accepted", state)])
}
