//! `loghold status`: shows the overall health, and the streams, tables and chunks.

pub(crate) mod source;
mod text;
pub(crate) mod top;

use api::chunk_operations::context::Context;
use api::chunk_operations::inspect::StatusOperation;
use cli::args::settings::Settings;
use cli::args::stream::WatchedArguments;
use cli::process::exit::{CommandResult, Exit};

use crate::commands::status::source::StatusSource;
use crate::commands::status::text::print_status;

pub(crate) fn run(watched: &WatchedArguments, settings: Settings, is_check: bool) -> CommandResult<Exit> {
    let context = Context::new(settings);
    let snapshot =
        StatusSource::from_arguments(watched, &context)?.fetch_status(&context, &StatusOperation::Through)?;
    let exit = print_status(context.settings.format, &snapshot, None)?;
    Ok(if is_check && !snapshot.status.is_well { Exit::Error } else { exit })
}
