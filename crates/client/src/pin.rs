//! `loghold stream pin`: sets a pin (a type override) for a column, and waits until the table has the new type. It can
//! also cancel a pin in progress.

use std::time::Duration;

use api::reports::stream::StreamReport;
use cli::args::OutputFormat;
use cli::args::settings::Settings;
use cli::args::stream::ServerArguments;
use cli::process::exit::{CommandError, CommandResult, Exit};
use cli::process::runtime::current_thread_runtime;
use cli::terminal::meter::ProgressMeter;
use cli::terminal::output::print_object;
use reqwest::Method;
use serde::Deserialize;

use crate::client::ApiClient;
use crate::dependents::{warn_of_affected, warn_of_broken_views};
use crate::parsed_rows::NewestRows;
use crate::report::WithJson;
use crate::show::print_report;

/// How often the progress line is updated while the request is pending.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(500);

/// Type names of other systems that the server rejects, each group with the type to use.
const FOREIGN_TYPES: [(&[&str], &str); 4] = [
    (&["int", "integer", "smallint", "tinyint", "int2", "int4", "int8", "int32", "int64", "i64"], "long"),
    (&["float", "real", "float4", "float8", "float32", "float64", "f64", "double precision"], "double"),
    (&["decimal", "numeric"], "decimal(P,S), such as 'decimal(18,2)'"),
    (&["datetime"], "time (a timestamp with time zone) or local_time (without one)"),
];

pub(crate) fn run(
    name: &str,
    column: &str,
    kind: &str,
    server: &ServerArguments,
    settings: &Settings,
) -> CommandResult<Exit> {
    let client = ApiClient::new(server, settings)?;
    let request =
        || client.stream_request(Method::PUT, &[name, "pins"], &[("column", column), ("type", kind)]);
    let runtime = current_thread_runtime()?;
    let report: WithJson<StreamReport> = runtime
        .block_on(with_progress(&client, client.fetch_json(request)))
        .map_err(|failure| with_type_hint(failure, kind))?;
    // Pinning a column's type creates the stream if it does not exist. Point out a stream without records, because its
    // name may be mistyped.
    if report.parsed.log.next == 1 {
        client.notes.note(&format!(
            "the stream {name} has no records yet, so the pin takes effect with the first one"
        ));
    } else if !report.parsed.has_column(column) && expects_column(column, kind) {
        client.notes.note(&report.parsed.unknown_column_note(column));
    }
    warn_of_affected(&report.parsed.affected);
    runtime.block_on(warn_of_broken_views(&client, name));
    let exit = print_report(&report, server, settings.format)?;
    if settings.format == OutputFormat::Table
        && (kind.to_lowercase().starts_with("fields") || kind.contains(" in "))
        && let Some(rows) = runtime.block_on(NewestRows::fetch(&client, name))
    {
        return rows.print(&report.parsed, column);
    }
    Ok(exit)
}

/// Returns whether the table should have the column after this pin. `auto` may re-enable a dropped column, which has no
/// values yet, and parsing `_text` replaces that column.
fn expects_column(column: &str, kind: &str) -> bool {
    column != "_text" && !["auto", "dropped"].contains(&kind.to_lowercase().as_str())
}

fn with_type_hint(failure: CommandError, kind: &str) -> CommandError {
    let kind = kind.to_lowercase();
    match FOREIGN_TYPES.iter().find(|(names, _)| names.contains(&kind.as_str())) {
        Some((_, ours)) if failure.exit == Exit::Usage => {
            failure.hint(format!("instead of {kind}, use {ours}"))
        }
        _ => failure,
    }
}

/// Awaits a request that rewrites a table, and shows meanwhile that it is running.
pub(crate) async fn with_progress<T>(client: &ApiClient, response: impl Future<Output = T>) -> T {
    let mut meter = ProgressMeter::new(&client.notes, "rewriting the rows");
    let mut response = Box::pin(response);
    loop {
        match tokio::time::timeout(PROGRESS_INTERVAL, &mut response).await {
            Ok(report) => return report,
            Err(_) => meter.show(0, None, String::new),
        }
    }
}

/// The response to a request that cancels pins.
#[derive(Debug, Deserialize)]
struct Cancelled {
    cancelled: Vec<String>,
}

pub(crate) fn cancel(name: &str, server: &ServerArguments, settings: &Settings) -> CommandResult<Exit> {
    let client = ApiClient::new(server, settings)?;
    let report: WithJson<Cancelled> = current_thread_runtime()?
        .block_on(client.fetch_json(|| client.stream_request(Method::DELETE, &[name, "pins"], &[])))?;
    let paths = &report.parsed.cancelled;
    if paths.is_empty() {
        client.notes.note("no pin was in progress; to undo a completed pin, pin the previous type, or auto");
        client.warn_if_retried("cancelled one");
    }
    print_object(settings.format, &report, || {
        paths.iter().map(|path| ("cancelled", format!("the pin of {path}"))).collect()
    })
}
