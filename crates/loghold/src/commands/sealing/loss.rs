//! `loghold store accept-loss` and `store accept-clock`: let an operator acknowledge data loss in a store, or a forward
//! jump of the clock.

use host::Clock;
use sealer::{Error, Loss, accept_clock, accept_loss};
use serde::Serialize;

use crate::args::settings::Settings;
use crate::process::exit::{Exit, Failure, Outcome};
use crate::process::store_dir::expect_store;
use crate::reports::loss::LossReport;
use crate::terminal::output::print_object;

/// The output of `accept-clock`. The JSON field names are a stable interface.
#[derive(Debug, Serialize)]
struct ClockReport<'a> {
    url: &'a str,
}

pub(super) fn accept(url: &str, settings: &Settings) -> Outcome<Exit> {
    expect_store(url)?;
    let loss = accept_loss(&settings.store(url)?, &Clock::system()).map_err(failure)?;
    LossReport::accepted(loss).print(settings.format)
}

pub(super) fn accept_if_confirmed(url: &str, settings: &Settings) -> Outcome<Exit> {
    expect_store(url)?;
    let find_loss = || Ok(LossReport::found(Loss::of(&settings.store(url)?).map_err(failure)?));
    let report = find_loss()?;
    if report.is_empty() {
        return report.print(settings.format);
    }
    report.confirm(find_loss)?;
    accept(url, settings)
}

fn failure(error: Error) -> Failure {
    match error {
        Error::Damaged { .. } => Failure::from(error).hint(
            "nothing was changed; a list of columns, and the files of the layout sqd, have to come back from a backup",
        ),
        other => other.into(),
    }
}

pub(super) fn trust_clock(url: &str, settings: &Settings) -> Outcome<Exit> {
    expect_store(url)?;
    let store = settings.store(url)?;
    if store.dataset()?.is_none() {
        return Err(Failure::new(Exit::NotFound, format!("nothing is sealed into {url}")));
    }
    accept_clock(&store)?;
    let state = "the rows that are too old by the clock expire within an hour".to_owned();
    print_object(settings.format, &ClockReport { url }, || vec![("accepted", state)])
}
