//! `loghold status`: shows the overall health, and the streams, tables and chunks.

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
    let snapshot = Asked::of(watched, &context)?.look(&context, &Looking::Through)?;
    let exit = print_status(context.settings.format, &snapshot, None)?;
    Ok(if is_check && !snapshot.status.is_well { Exit::Error } else { exit })
}
