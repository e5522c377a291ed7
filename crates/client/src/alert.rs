//! `loghold alert test`: has the server send a test message to the receivers of a rule.

use api::reports::alerts::TestReport;
use cli::args::alert::AlertCommand;
use cli::args::settings::Settings;
use cli::process::exit::{CommandError, CommandResult, Exit};
use cli::process::runtime::current_thread_runtime;
use cli::terminal::output::print_rows;
use reqwest::Method;

use crate::client::{ApiClient, RESPONSE_TIMEOUT};

/// Runs a subcommand of `loghold alert`.
pub fn run(command: &AlertCommand, settings: &Settings) -> CommandResult<Exit> {
    let AlertCommand::Test { name, server } = command;
    let client = ApiClient::new(server, settings)?;
    let request =
        || client.api_request(Method::POST, &["alerts", name, "test"], &[]).timeout(RESPONSE_TIMEOUT);
    let TestReport { deliveries } = current_thread_runtime()?.block_on(client.fetch_json(request))?;

    print_rows(settings.format, &["RECEIVER", "RESULT"], &deliveries, |delivery| {
        vec![delivery.receiver.clone(), delivery.error.clone().unwrap_or_else(|| "accepted".to_owned())]
    })?;
    if deliveries.iter().any(|delivery| delivery.error.is_some()) {
        return Err(CommandError::new(Exit::Error, "the test message was not delivered")
            .hint("check the URL; for a webhook, also the rule's format: json, text, discord or teams"));
    }
    client.notes.note("look for the message in its channel: Teams also accepts what it cannot show");
    Ok(Exit::Done)
}
