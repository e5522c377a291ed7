//! `loghold stream drop-column`: removes a column's old and future values from a stream's table.

use api::reports::dropped::DropReport;
use api::reports::stream::StreamReport;
use cli::args::settings::Settings;
use cli::args::stream::ServerArguments;
use cli::process::exit::{CommandResult, Exit};
use cli::process::runtime::current_thread_runtime;
use cli::terminal::output::print_object;
use reqwest::Method;

use crate::client::ApiClient;
use crate::confirm::confirm_for_stream;
use crate::dependents::{warn_of_affected, warn_of_broken_views};
use crate::pin::with_progress;

pub(crate) fn run(
    name: &str,
    column: &str,
    purge_log: bool,
    yes: bool,
    server: &ServerArguments,
    settings: &Settings,
) -> CommandResult<Exit> {
    let client = ApiClient::new(server, settings)?;
    let runtime = current_thread_runtime()?;
    let request = |column: &str, flag: &str| {
        let mut query = vec![("column", column), (flag, "true")];
        if purge_log {
            query.push(("purge-log", "true"));
        }
        client.stream_request(Method::DELETE, &[name, "columns"], &query)
    };

    let preview: DropReport = runtime.block_on(client.fetch_json(|| request(column, "dry-run")))?;
    // The request names the column by its keys, because its SQL name would mean nothing to a retry.
    let path = &preview.dropped;
    // A key can be dropped before its first value, so an unknown column is no error. A repeated drop is no typo.
    if !preview.had_column
        && let Ok(stream) = runtime.block_on(client.get::<StreamReport>(&[name]))
        && stream.pins.iter().chain(&stream.guesses).all(|pin| pin.path != *path)
    {
        client.notes.note(&stream.unknown_column_note(path));
    }

    warn_of_affected(&preview.affected);
    if !yes {
        client.notes.note(&format!("old values: {}", preview.old_values));
        for place in &preview.beyond_reach {
            client.notes.note(&format!("not reached: {place}"));
        }
        client.notes.note(&preview.log_line());
        let action =
            format!("permanently remove all existing and future values of {path} from the table of {name}");
        confirm_for_stream(name, |_| action, server, settings)?;
    }

    let report: DropReport =
        runtime.block_on(with_progress(&client, client.fetch_json(|| request(path, "yes"))))?;
    // After a retry, the response describes a table that has already lost the column.
    let report = DropReport {
        had_column: preview.had_column,
        old_values: preview.old_values.clone(),
        affected: preview.affected.clone(),
        ..report
    };
    for note in &report.notes {
        client.notes.note(note);
    }
    runtime.block_on(warn_of_broken_views(&client, name));

    print_object(settings.format, &report, || {
        let mut lines = vec![
            ("old values", report.old_values.clone()),
            ("new values", format!("the table omits {path} from now on")),
            ("log", report.log_line()),
            ("store", report.files_line()),
        ];
        lines.extend(report.beyond_reach.iter().map(|place| ("not reached", place.clone())));
        lines
    })
}
