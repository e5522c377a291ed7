//! `loghold status`: shows whether all is well, and the streams, tables and chunks that there are.

pub(crate) mod seen;
mod text;
pub(crate) mod top;

use crate::args::settings::Settings;
use crate::args::stream::WatchedArguments;
use crate::commands::status::seen::Asked;
use crate::commands::status::text::print_status;
use crate::operations::context::Context;
use crate::operations::looking::Looking;
use crate::process::exit::{Exit, Outcome};

pub(crate) fn run(watched: &WatchedArguments, settings: Settings, is_check: bool) -> Outcome<Exit> {
    let context = Context::new(settings);
    let seen = Asked::of(watched, &context)?.look(&context, &Looking::Through)?;
    let exit = print_status(context.settings.format, &seen, None)?;
    Ok(if is_check && !seen.status.is_well { Exit::Error } else { exit })
}
