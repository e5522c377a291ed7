//! `loghold lease`: acquires, lists, renews and breaks leases, which protect local chunks from deletion.
//!
//! Unlike chunk ids, lease names cannot be abbreviated.

use api::chunk_operations::context::Context;
use api::chunk_operations::lease::cells;
use cli::args::lease::LeaseCommand;
use cli::args::settings::Settings;
use cli::process::exit::{CommandResult, Exit};
use cli::terminal::output::print_rows;

const HEADINGS: [&str; 6] = ["NAME", "AGE", "ENDS IN", "CHUNKS", "HOLDS BACK", "OWNER"];

pub(crate) fn run(command: &LeaseCommand, settings: Settings) -> CommandResult<Exit> {
    let context = Context::new(settings);
    let open =
        if matches!(command, LeaseCommand::Ls) { Context::open_for_reading } else { Context::open_manager };
    let reports = context.access(open)?.run(command)?;
    print_rows(context.settings.format, &HEADINGS, &reports, cells)
}
