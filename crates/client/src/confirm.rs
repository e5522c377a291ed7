//! The confirmation prompt before a stream loses rows. The user may take long to reply, so the confirmation is void if
//! the stream was replaced by another one with the same name in the meantime.

use api::reports::stream::StreamReport;
use cli::args::settings::Settings;
use cli::args::stream::ServerArguments;
use cli::process::exit::{CommandError, CommandResult, Exit};
use cli::process::runtime::current_thread_runtime;
use cli::terminal::confirm::confirm;

use crate::client::ApiClient;

/// Asks the user to confirm the operation on a stream that `action` describes, and returns the stream's details. Fails
/// if another stream took its name while the prompt was open.
pub(crate) fn confirm_for_stream(
    name: &str,
    action: impl FnOnce(&StreamReport) -> String,
    server: &ServerArguments,
    settings: &Settings,
) -> CommandResult<StreamReport> {
    let fetch_stream =
        || current_thread_runtime()?.block_on(ApiClient::new(server, settings)?.get::<StreamReport>(&[name]));
    let before = fetch_stream()?;
    confirm(&action(&before))?;
    if before.id.is_some() && fetch_stream()?.id != before.id {
        return Err(CommandError::new(
            Exit::Error,
            format!("nothing was removed: the stream {name} was recreated in the meantime"),
        ));
    }
    Ok(before)
}
