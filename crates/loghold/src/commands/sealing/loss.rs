//! `loghold store accept-loss` and `store accept-clock`: a person says that what has happened to a store is to stand.

use host::Clock;
use sealer::{Error, Loss, accept_clock, accept_loss};
use serde::Serialize;

use crate::args::settings::Settings;
use crate::process::exit::{Exit, Failure, Outcome};
use crate::process::store_dir::expect_store;
use crate::reports::loss::LossReport;
use crate::terminal::output::print_object;

/// Its fields are an interface.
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
    let look = || Ok(LossReport::found(Loss::of(&settings.store(url)?).map_err(failure)?));
    let found = look()?;
    if found.is_empty() {
        return found.print(settings.format);
    }
    found.confirm(look).and_then(|()| accept(url, settings))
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
    store.dataset()?.ok_or_else(|| Failure::new(Exit::NotFound, format!("nothing is sealed into {url}")))?;
    accept_clock(&store)?;
    let state = "the rows that are too old by the clock expire within an hour".to_owned();
    print_object(settings.format, &ClockReport { url }, || vec![("accepted", state)])
}
