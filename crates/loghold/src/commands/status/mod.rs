//! `loghold status`: shows whether all is well, and the streams, tables and chunks that there are.

pub(crate) mod report;
pub(crate) mod seen;
mod text;
pub(crate) mod top;

use crate::args::stream::WatchedArguments;
use crate::commands::status::seen::{Asked, Looking};
use crate::commands::status::text::print_status;
use crate::context::Context;
use crate::exit::{Exit, Outcome};
use crate::settings::Settings;

pub(crate) fn run(watched: &WatchedArguments, settings: Settings, is_check: bool) -> Outcome<Exit> {
    let context = Context::new(settings);
    let seen = Asked::of(watched, &context)?.look(&context, &Looking::Through)?;
    let exit = print_status(context.settings.format, &seen, None)?;
    Ok(if is_check && !seen.status.is_well { Exit::Error } else { exit })
}
