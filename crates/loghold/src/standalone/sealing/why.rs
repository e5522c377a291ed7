//! `loghold seal --why`: shows the progress of sealing, and what it is waiting for.
//!
//! It is safe to run while a sealer is running.

use std::path::Path;

use api::plans::progress::{SealProgressReport, seal_progress};
use cli::args::settings::Settings;
use cli::process::exit::{CommandResult, Exit};
use cli::terminal::output::print_rows;
use rtrans::Reader;
use sealer::Plan;

use crate::standalone::sealing::open_store_to_read;

const HEADINGS: [&str; 6] = ["STATE", "SEALED TO BLOCK", "RECORD", "UNSEALED", "FINAL", "REASON"];

pub(super) fn run(plan: &Plan, log: &Path, settings: &Settings) -> CommandResult<Exit> {
    let log = Reader::open(log).map_err(sealer::Error::from)?;
    let report = seal_progress(plan, &log, &open_store_to_read(&plan.store, settings)?)?;
    print_rows(settings.format, &HEADINGS, &[report], SealProgressReport::cells)
}
