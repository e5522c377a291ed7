//! `loghold debug bundle`: prints one document for a bug report. It contains no secrets: only the names of
//! variables, and URLs without credentials.

use crate::args::OutputFormat;
use crate::args::settings::Settings;
use crate::operations::bundle::Gathering;
use crate::operations::context::Context;
use crate::process::exit::{Exit, Outcome};
use crate::terminal::output::print_object;

pub(crate) fn bundle(settings: Settings) -> Outcome<Exit> {
    let bundle = Context::new(settings).access(Context::look)?.ask(&Gathering)?;
    print_object(OutputFormat::Json, &bundle, Vec::new)
}
