//! The confirmation prompt before a stream loses rows. The user may take long to reply, so the confirmation is void if
//! the stream was replaced by another one with the same name in the meantime.

use crate::args::settings::Settings;
use crate::args::stream::ServerArguments;
use crate::commands::stream::client::Client;
use crate::commands::stream::report::Stream;
use crate::process::exit::{Exit, Failure, Outcome};
use crate::process::runtime::runtime;
use crate::terminal::confirm::confirm;

/// Asks the user to confirm the operation that `action` describes. Returns the stream that was confirmed.
pub(super) fn confirm_for(
    name: &str,
    action: impl FnOnce(&Stream) -> String,
    server: &ServerArguments,
    settings: &Settings,
) -> Outcome<Stream> {
    let fetch_stream = || runtime()?.block_on(Client::new(server, settings)?.get::<Stream>(&[name]));
    let before = fetch_stream()?;
    confirm(&action(&before))?;
    if before.id.is_some() && fetch_stream()?.id != before.id {
        return Err(Failure::new(
            Exit::Error,
            format!("nothing was removed: {name} is another stream by now"),
        ));
    }
    Ok(before)
}
