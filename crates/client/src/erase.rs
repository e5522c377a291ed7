//! `loghold stream erase`: erases selected records, and waits until their rows are deleted from the table.

use api::reports::erasure::{ErasingReport, REVERTED_KEYS_HINT, reverted_keys};
use api::reports::stream::StreamReport;
use cli::args::settings::Settings;
use cli::args::stream::EraseArguments;
use cli::process::exit::{CommandError, CommandResult, Exit};
use cli::process::runtime::current_thread_runtime;
use cli::terminal::confirm::{confirm, confirm_after_input};
use cli::terminal::meter::ProgressMeter;
use cli::terminal::output::{print_message, print_object};
use quantity::{counted, shell_word};
use reqwest::Method;
use reqwest::header::CONTENT_TYPE;
use rtrans::Place;
use serde::de::DeserializeOwned;
use streams::ERASED_MAX;

use crate::client::{ApiClient, RETRY_DELAY};
use crate::erase_selection::{self, Preview};
use crate::record_set::RecordSet;
use crate::report::WithJson;

pub(crate) fn run(arguments: &EraseArguments, settings: &Settings) -> CommandResult<Exit> {
    let EraseArguments { stream, condition, yes, dry_run, server } = arguments;
    let name = stream.name.as_str();
    // The confirmation prompt or stdin may block for minutes, so each step of the erasure uses a new API client with
    // new connections.
    let connect = || ApiClient::new(server, settings);

    // A failover or rollback can reassign record ids. So that the server detects this, erasure requests carry the log
    // position (a `Place`) as of which their ids are valid: `before`, read before the ids are selected, for the dry
    // runs, and `as_of`, which the dry runs return, for the real erasure.
    let before = current_thread_runtime()?.block_on(last_place(&connect()?, name))?;
    let records = match condition {
        Some(condition) => {
            current_thread_runtime()?.block_on(erase_selection::by_condition(&connect()?, name, condition))?
        }
        None => erase_selection::from_stdin()?,
    };
    let as_of = current_thread_runtime()?.block_on(validate_ids(&connect()?, name, &records, before))?;

    // With `--yes`, skip the preview of the rows to erase, because the output of a script may be logged.
    if *dry_run || !yes {
        let preview = current_thread_runtime()?.block_on(Preview::fetch(
            &connect()?,
            name,
            &records,
            condition.as_deref().unwrap_or_default(),
        ))?;
        if *dry_run {
            return print_object(settings.format, &preview, || preview.lines());
        }
        for (label, value) in preview.lines() {
            print_message(&format!("{label:9} {value}"));
        }
        let action = format!(
            "permanently erase {} from the table {}",
            counted(records.len(), "record"),
            preview.table
        );
        if condition.is_some() { confirm(&action) } else { confirm_after_input(&action) }?;
    }

    let report = current_thread_runtime()?.block_on(erase(&connect()?, name, &records, as_of))?;
    print_report(name, &records, &report, settings)
}

/// Returns the position as of which the ids are valid that are selected next.
pub(crate) async fn last_place(client: &ApiClient, name: &str) -> CommandResult<Option<Place>> {
    Ok(dry_run_erasure(client, name, &[], None).await?.as_of_position())
}

/// Validates the record ids to erase with dry runs. Returns the log position
/// as of which the ids are valid.
pub(crate) async fn validate_ids(
    client: &ApiClient,
    name: &str,
    records: &RecordSet,
    before: Option<Place>,
) -> CommandResult<Option<Place>> {
    let mut as_of = before;
    let mut keys_reverted = 0;
    let mut are_keys_checked = true;
    for batch in records.batches(ERASED_MAX) {
        let response = dry_run_erasure(client, name, &batch, before).await?;
        as_of = response.as_of_position().or(before);
        keys_reverted += response.keys_reverted.unwrap_or(0);
        are_keys_checked &= response.keys_reverted.is_some();
    }

    // The server detects reassigned record ids only up to `before`, the log's end before the records to erase were
    // selected. If a failover or rollback has since started a new timeline (a branch of the log's history), higher ids
    // may name other records.
    if let Some((before, after)) = before.zip(as_of)
        && before.timeline() != after.timeline()
        && records.last() > Some(before.id.get())
    {
        let message = format!(
            "the newest records of {name} may have been renumbered in the meantime: select them again"
        );
        return Err(CommandError::new(Exit::Error, message));
    }
    if let Some(last) = as_of.map(|place| place.id.get())
        && let Some(unknown_id) = records.first_outside(last)
    {
        return Err(CommandError::usage(format!(
            "the stream {name} has no record {unknown_id}: its last one is {last}"
        )));
    }

    // The dry run of a later batch does not know that the earlier ones erase a key's older records.
    if keys_reverted > 0 && records.len() <= ERASED_MAX as u64 {
        return Err(CommandError::usage(reverted_keys(name, keys_reverted)).hint(REVERTED_KEYS_HINT));
    }
    if keys_reverted > 0 {
        print_message("warning: the erasure stops early if it would make an older value of a key the latest");
    }
    if !are_keys_checked {
        client.notes.note("the server could not check whether an older record of a key becomes the latest");
    }
    Ok(as_of)
}

/// Posts record ids to the stream's `erasures` route.
async fn post_erasure<T: DeserializeOwned>(
    client: &ApiClient,
    name: &str,
    records: &[u64],
    as_of: Option<Place>,
    flags: &[(&str, &str)],
) -> CommandResult<T> {
    let body = serde_json::to_vec(records).unwrap_or_default();
    let as_of = as_of.map(|place| place.to_string());
    let mut query = Vec::new();
    if let Some(as_of) = &as_of {
        query.push(("as-of", as_of.as_str()));
    }
    query.extend_from_slice(flags);
    let request = || client.stream_request(Method::POST, &[name, "erasures"], &query);
    client.fetch_json(|| request().header(CONTENT_TYPE, "application/json").body(body.clone())).await
}

/// Requests a dry run of erasing `records`.
async fn dry_run_erasure(
    client: &ApiClient,
    name: &str,
    records: &[u64],
    as_of: Option<Place>,
) -> CommandResult<ErasingReport> {
    post_erasure(client, name, records, as_of, &[("dry-run", "true")]).await
}

/// Erases the records batch by batch, and stops at the first batch that fails.
pub(crate) async fn erase(
    client: &ApiClient,
    name: &str,
    records: &RecordSet,
    as_of: Option<Place>,
) -> CommandResult<WithJson<ErasingReport>> {
    let mut batches = records.batches(ERASED_MAX);
    let mut report = erase_batch(client, name, &batches.next().unwrap_or_default(), as_of, &[]).await?;
    for batch in batches {
        if let Some(reason) = &report.parsed.failure {
            let message = format!("only some of the rows were erased: {reason}");
            return Err(
                CommandError::new(Exit::Incomplete, message).hint("fix the cause, and run the command again")
            );
        }
        report = erase_batch(client, name, &batch, as_of, &[]).await.map_err(|failure| {
            let first = batch.first().copied().unwrap_or_default();
            let message = format!(
                "only the rows before record {first} were erased; from there on, {}",
                failure.message
            );
            CommandError { exit: Exit::Incomplete, message, ..failure }
        })?;
    }
    note_widened_columns(client, name, records).await;
    Ok(report)
}

/// Names the columns whose type an erased record has decided. Later rows may need that type too, so it stays.
async fn note_widened_columns(client: &ApiClient, name: &str, records: &RecordSet) {
    // The token may lack the scope to read, and the erasure has succeeded anyway.
    let Ok(stream) = client.get::<StreamReport>(&[name]).await else { return };
    for column in stream.columns {
        if !column.is_pinned && column.widened_at.is_some_and(|record| records.contains(record)) {
            client.notes.note(&format!(
                "an erased record has widened the column {} to double; if the other rows have only integers, \
                 `loghold stream pin {} {} long` undoes that",
                column.name,
                shell_word(name),
                shell_word(&column.path)
            ));
        }
    }
}

/// Returns once the records have left table and log, unless something prevents that.
pub(crate) async fn erase_batch(
    client: &ApiClient,
    name: &str,
    records: &[u64],
    as_of: Option<Place>,
    flags: &[(&str, &str)],
) -> CommandResult<WithJson<ErasingReport>> {
    let mut meter = ProgressMeter::new(&client.notes, "erasing");
    loop {
        let mut report: WithJson<ErasingReport> = post_erasure(client, name, records, as_of, flags).await?;
        let opened_ms = report.parsed.opened_ms;
        // Poll until the erased records have left the table and also the log, which usually drops them right
        // afterwards.
        while report.parsed.failure.is_none()
            && (report.parsed.in_table > 0 || report.parsed.is_leaving_log())
        {
            meter.show(0, None, String::new);
            tokio::time::sleep(RETRY_DELAY).await;
            report = client.get(&[name, "erasures"]).await?;
        }
        // A changed `opened_ms` means a restart or failover. The new server may never have received this erasure, and
        // would then also report no pending rows, so the loop submits the erasure again.
        if report.parsed.opened_ms == opened_ms || report.parsed.in_table > 0 {
            return Ok(report);
        }
    }
}

fn print_report(
    name: &str,
    records: &RecordSet,
    report: &WithJson<ErasingReport>,
    settings: &Settings,
) -> CommandResult<Exit> {
    let status = &report.parsed;
    let exit = print_object(settings.format, report, || {
        let mut lines = Vec::new();
        if status.in_table == 0 {
            lines.push(("erased", format!("{} from the table", counted(records.len(), "record"))));
        }
        lines.extend(status.pending_lines().into_iter().map(|pending| ("waiting", pending)));
        lines.extend(status.beyond_reach.iter().map(|location| ("not reached", location.clone())));
        lines
    })?;
    if let Some(reason) = &status.failure {
        return Err(CommandError::new(Exit::Incomplete, format!("the erasure is not finished: {reason}"))
            .hint(format!(
                "the server has recorded the erasure, and keeps retrying; `loghold stream show {name}` \
                 shows the progress"
            )));
    }
    Ok(exit)
}
