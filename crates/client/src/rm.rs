//! `loghold stream rm`: removes a stream with its records and its table. `loghold stream rm-consumer` removes
//! one of its consumers.

use std::cell::Cell;

use api::reports::protocol::NO_ID;
use api::reports::stream::{Removed, StreamReport};
use cli::args::settings::Settings;
use cli::args::stream::ServerArguments;
use cli::process::exit::{CommandResult, Exit};
use cli::process::runtime::current_thread_runtime;
use cli::terminal::output::print_object;
use quantity::counted;
use reqwest::Method;
use serde_json::{Value, json};

use crate::client::ApiClient;
use crate::confirm::confirm_for_stream;
use crate::dependents::warn_of_broken_views;

pub(crate) fn run(name: &str, server: &ServerArguments, settings: &Settings) -> CommandResult<Exit> {
    remove(name, None, server, settings)
}

/// Removes a stream after the user has confirmed it. Without a terminal, fails and removes nothing.
pub(crate) fn run_if_confirmed(
    name: &str,
    server: &ServerArguments,
    settings: &Settings,
) -> CommandResult<Exit> {
    let action = |StreamReport { row, .. }: &StreamReport| {
        let rows = row.rows.map_or_else(|| "all its rows".to_owned(), |rows| counted(rows, "row"));
        format!("permanently remove the stream {name} and the table {} with {rows}", row.table)
    };
    remove(name, confirm_for_stream(name, action, server, settings)?.id, server, settings)
}

/// Removes the stream with this id, or else the stream that currently has this name. The request carries the id, so a
/// retry cannot remove a newer stream with the same name.
fn remove(
    name: &str,
    id: Option<String>,
    server: &ServerArguments,
    settings: &Settings,
) -> CommandResult<Exit> {
    let client = ApiClient::new(server, settings)?;
    let runtime = current_thread_runtime()?;
    let attempts = Cell::new(0);
    let current_id = runtime.block_on(fetch_stream_id(&client, name))?;
    let id = id.unwrap_or(current_id);
    let request = || {
        attempts.set(attempts.get() + 1);
        client.stream_request(Method::DELETE, &[name], &[("id", &id)])
    };
    let existed = id != NO_ID;
    let removed: Value = match runtime.block_on(client.fetch_json(request)) {
        // "Not found" on a retry means that an earlier attempt removed the stream, and its response was lost.
        Err(error) if error.exit == Exit::NotFound && existed && attempts.get() > 1 => {
            json!({ "removed": name })
        }
        response => response?,
    };
    client
        .notes
        .note("the data remains in backups, and on machines that keep chunks from the stream's store");
    runtime.block_on(warn_of_broken_views(&client, name));
    print_object(settings.format, &removed, || vec![("removed", name.to_owned())])
}

/// Looks up a stream's id with a dry run.
async fn fetch_stream_id(client: &ApiClient, name: &str) -> CommandResult<String> {
    match client
        .fetch_json::<Removed>(|| client.stream_request(Method::DELETE, &[name], &[("dry-run", "true")]))
        .await
    {
        Ok(response) => response.id.ok_or_else(|| client.unexpected_response("a dry run names no id")),
        // Send the real DELETE even if the dry run finds no stream. An earlier removal may not be durable in the bucket
        // yet, so a failover could still undo it, and only the real DELETE waits for that durability before it responds
        // "not found".
        Err(failure) if failure.exit == Exit::NotFound => Ok(NO_ID.to_owned()),
        Err(failure) => Err(failure),
    }
}

pub(crate) fn remove_consumer(
    stream: &str,
    name: &str,
    server: &ServerArguments,
    settings: &Settings,
) -> CommandResult<Exit> {
    let client = ApiClient::new(server, settings)?;
    let request = || client.stream_request(Method::DELETE, &[stream, "consumers", name], &[]);
    let result: CommandResult<Value> = current_thread_runtime()?.block_on(client.fetch_json(request));
    if let Err(failure) = &result
        && failure.exit == Exit::NotFound
    {
        client.warn_if_retried("removed the consumer");
    }
    print_object(settings.format, &result?, || vec![("removed", format!("the consumer {name} of {stream}"))])
}
