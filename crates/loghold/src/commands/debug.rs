//! `loghold debug bundle`: prints a diagnostic document for bug reports. It contains no secrets: environment variables
//! appear by name only, and URLs without credentials.

use crate::args::OutputFormat;
use crate::args::settings::Settings;
use crate::args::stream::WatchedArguments;
use crate::commands::status::seen::Asked;
use crate::operations::context::Context;
use crate::process::exit::{Exit, Outcome};
use crate::terminal::output::print_object;

pub(crate) fn bundle(watched: &WatchedArguments, settings: Settings) -> Outcome<Exit> {
    let context = Context::new(settings);
    let bundle = Asked::of(watched, &context)?.gather(&context)?;
    print_object(OutputFormat::Json, &bundle, Vec::new)
}
