//! A question before a stream loses rows. A person may take long to answer, so the yes counts only for the stream
//! that was there before.

use crate::args::settings::Settings;
use crate::args::stream::ServerArguments;
use crate::commands::stream::client::Client;
use crate::commands::stream::report::Stream;
use crate::process::exit::{Exit, Failure, Outcome};
use crate::process::runtime::runtime;
use crate::terminal::confirm::confirm;

/// Asks whether to do what `action` says about the stream. Returns the stream that the yes is for.
pub(super) fn confirm_for(
    name: &str,
    action: impl FnOnce(&Stream) -> String,
    server: &ServerArguments,
    settings: &Settings,
) -> Outcome<Stream> {
    let look = || runtime()?.block_on(Client::new(server, settings)?.get::<Stream>(&[name]));
    let before = look()?;
    confirm(&action(&before))?;
    if before.id.is_some() && look()?.id != before.id {
        return Err(Failure::new(
            Exit::Error,
            format!("nothing was removed: {name} is another stream by now"),
        ));
    }
    Ok(before)
}
