//! `loghold stream show`: prints a stream's statistics, settings and columns, with notes on renamed columns, widened
//! types and misfits (type mismatches).

use api::reports::settings::SettingReport;
use api::reports::stream::{ColumnReport, StreamReport};
use cli::args::OutputFormat;
use cli::args::settings::Settings;
use cli::args::stream::{DEFAULT_SERVER, ServerArguments};
use cli::process::exit::{CommandResult, Exit};
use cli::process::runtime::current_thread_runtime;
use cli::terminal::output::{escape_control, print, print_object, print_rows};
use quantity::{counted, shell_word};
use streams::SEALER;

use crate::client::ApiClient;
use crate::list::cells;
use crate::report::WithJson;

pub(crate) fn run(name: &str, server: &ServerArguments, settings: &Settings) -> CommandResult<Exit> {
    let report = current_thread_runtime()?.block_on(ApiClient::new(server, settings)?.get_stream(name))?;
    print_report(&report, server, settings.format)
}

pub(crate) fn print_report(
    report: &WithJson<StreamReport>,
    server: &ServerArguments,
    format: OutputFormat,
) -> CommandResult<Exit> {
    let stream = &report.parsed;
    print_object(format, report, || summary_lines(stream))?;
    if format != OutputFormat::Table {
        return Ok(Exit::Done);
    }
    print(|out| writeln!(out))?;
    let columns: Vec<Vec<String>> = stream.columns.iter().map(column_cells).collect();
    print_rows(format, &["COLUMN", "TYPE", "SINCE", "MISFITS", "CONVERTED"], &columns, Clone::clone)?;
    let address = server.server.as_str().trim_end_matches('/');
    let option =
        if address == DEFAULT_SERVER { String::new() } else { format!(" --server {}", shell_word(address)) };
    // Print the notes last, so that a long column list cannot push them off the screen.
    let remarks = stream.columns.iter().flat_map(|column| column_remarks(&stream.row.name, column, &option));
    let remarks: Vec<String> =
        remarks.chain(stream.notes.iter().map(|note| format!("note: {note}"))).collect();
    print(|out| {
        out.write_all(if remarks.is_empty() { b"" } else { b"\n" })?;
        remarks.iter().try_for_each(|remark| writeln!(out, "{}", escape_control(remark)))
    })
}

fn summary_lines(stream: &StreamReport) -> Vec<(&'static str, String)> {
    let labels = ["stream", "table", "rows", "rate", "unsealed", "lag", "size"];
    let mut lines: Vec<_> = labels.into_iter().zip(cells(&stream.row)).collect();
    lines.push(("log", stream.log.path.as_str().to_owned()));
    lines.push(("store", stream.store.clone()));
    if let Some(id) = &stream.id {
        lines.push(("id", id.clone()));
    }
    if !stream.expire.is_empty() {
        lines.push(("expire", stream.expire.join(", ")));
    }
    lines.extend(stream.settings.iter().map(SettingReport::line));

    // The list of columns shows the other pins.
    for (label, pins) in [("pin", &stream.pins), ("format", &stream.guesses)] {
        for pin in pins.iter().filter(|pin| pin.has_format()) {
            let version = if pin.version == Some(1) { " (version 1)" } else { "" };
            lines.push((label, format!("{} as {}{version}", pin.path, pin.kind)));
        }
    }

    if let Some(erasing) = &stream.erasing {
        let mut progress = erasing.pending_lines();
        if let Some(reason) = &erasing.failure {
            progress.push(format!("failing: {reason}"));
        }
        lines.extend(progress.into_iter().map(|line| ("erasing", line)));
    }
    // The sealer's consumer is omitted, because the `unsealed` and `lag` lines already show its progress.
    for consumer in stream.log.consumers.iter().filter(|consumer| consumer.name != SEALER) {
        lines.push(("consumer", format!("{}, {} behind", consumer.name, counted(consumer.lag, "record"))));
    }
    lines
}

fn column_cells(column: &ColumnReport) -> Vec<String> {
    let kind = format!("{}{}", column.kind, if column.is_pinned { " (pinned)" } else { "" });
    let count = |count: u64| if count == 0 { "-".to_owned() } else { count.to_string() };
    vec![
        column.name.clone(),
        kind,
        column.since.to_string(),
        count(column.misfits),
        count(column.conversions),
    ]
}

fn column_remarks(stream: &str, column: &ColumnReport, option: &str) -> Vec<String> {
    let ColumnReport { path, name, kind, .. } = column;
    let mut lines = Vec::new();
    if column.is_renamed {
        lines.push(format!("renamed: the key {path} is the column {name}"));
    }
    if let Some(record) = column.widened_at {
        lines.push(format!("widened: {name} became {kind} at record {record}"));
    }

    if column.misfits > 0 {
        let first = column.first_misfit.map_or_default(|record| format!(", first in record {record}"));
        let values = counted(column.misfits, "value");
        lines.push(format!("misfits: {name} has type {kind}, with {values} of another type in _rest{first}"));
        if kind == "time" && matches!(column.suggested_pin.as_deref(), Some("long" | "double")) {
            lines.push("  a number is read as a timestamp only within the years 2001 to 2099".to_owned());
        }
    }

    if let Some(pin_type) = &column.suggested_pin
        && (column.misfits > 0 || column.widened_at.is_some())
    {
        // An argument that starts with a dash needs `--` before it, or it would be parsed as an option.
        let arguments = format!("{} {} {}", shell_word(stream), shell_word(path), shell_word(pin_type));
        let has_dash = stream.starts_with('-') || path.starts_with('-');
        let arguments =
            if has_dash { format!("{option} -- {arguments}") } else { format!(" {arguments}{option}") };
        lines.push(format!("  to fix it: loghold stream pin{arguments}"));
        if pin_type == "text" && kind != "bool" {
            lines.push(format!("  SQL must then use TRY_CAST to calculate with {name}"));
        }
        match (kind.as_str(), pin_type.as_str()) {
            ("time", "long") => lines.push("  earlier values with a fraction then move to _rest".to_owned()),
            ("time", "double") => lines.push("  earlier values beyond 2^53 are then rounded".to_owned()),
            _ => {}
        }
    }
    lines
}
