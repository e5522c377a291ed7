//! `loghold debug bundle`: prints a diagnostic document for bug reports. It contains no secrets: environment variables
//! appear by name only, and URLs without credentials.

use crate::args::OutputFormat;
use crate::args::settings::Settings;
use crate::args::stream::WatchedArguments;
use crate::commands::status::source::StatusSource;
use crate::operations::context::Context;
use crate::process::exit::{CommandResult, Exit};
use crate::terminal::output::print_object;

pub(crate) fn bundle(watched: &WatchedArguments, settings: Settings) -> CommandResult<Exit> {
    let context = Context::new(settings);
    let bundle = StatusSource::from_arguments(watched, &context)?.fetch_bundle(&context)?;
    print_object(OutputFormat::Json, &bundle, Vec::new)
}
