//! `loghold debug bundle`: prints a diagnostic document for bug reports. It contains no secrets: environment variables
//! appear by name only, and URLs without credentials.

use api::chunk_operations::context::Context;
use cli::args::OutputFormat;
use cli::args::settings::Settings;
use cli::args::stream::WatchedArguments;
use cli::process::exit::{CommandResult, Exit};
use cli::terminal::output::print_object;

use crate::commands::status::source::StatusSource;

pub(crate) fn bundle(watched: &WatchedArguments, settings: Settings) -> CommandResult<Exit> {
    let context = Context::new(settings);
    let bundle = StatusSource::from_arguments(watched, &context)?.fetch_bundle(&context)?;
    print_object(OutputFormat::Json, &bundle, Vec::new)
}
