//! `loghold stream show`: prints a stream's columns, and what its owner should know about them.

use quantity::{counted, shell_word};
use streams::SEALER;

use crate::args::OutputFormat;
use crate::args::settings::Settings;
use crate::args::stream::{SERVER, ServerArguments};
use crate::commands::stream::client::Client;
use crate::commands::stream::list::cells;
use crate::commands::stream::report::{Column, Stream, Whole};
use crate::process::exit::{Exit, Outcome};
use crate::process::runtime::runtime;
use crate::reports::settings::SettingReport;
use crate::terminal::output::{plain, print, print_object, print_rows};

pub(super) fn run(name: &str, server: &ServerArguments, settings: &Settings) -> Outcome<Exit> {
    let report = runtime()?.block_on(Client::new(server, settings)?.get(&[name]))?;
    print_report(&report, server, settings.format)
}

pub(super) fn print_report(
    report: &Whole<Stream>,
    server: &ServerArguments,
    format: OutputFormat,
) -> Outcome<Exit> {
    let stream = &report.known;
    print_object(format, report, || {
        let names = ["stream", "table", "rows", "rate", "unsealed", "lag", "size"];
        // The lines about unsealed records say how far the sealer is.
        let consumers = stream.consumers.iter().filter(|consumer| consumer.name != SEALER).map(|consumer| {
            ("consumer", format!("{}, {} behind", consumer.name, counted(consumer.lag, "record")))
        });
        let expire = (!stream.expire.is_empty()).then(|| ("expire", stream.expire.join(", ")));
        let erasing = stream.erasing.iter().flat_map(|erasing| {
            erasing
                .sentences()
                .into_iter()
                .chain(erasing.failure.iter().map(|why| format!("it fails: {why}")))
        });
        names
            .into_iter()
            .zip(cells(&stream.row))
            .chain(stream.path.clone().map(|path| ("log", path)))
            .chain([("store", stream.store.clone())])
            .chain(stream.id.clone().map(|id| ("id", id)))
            .chain(expire)
            .chain(stream.settings.iter().map(SettingReport::line))
            .chain(erasing.map(|what| ("erasing", what)))
            .chain(consumers)
            .collect()
    })?;
    if format != OutputFormat::Table {
        return Ok(Exit::Done);
    }
    print(|out| writeln!(out))?;
    let columns: Vec<Vec<String>> = stream.columns.iter().map(column_cells).collect();
    print_rows(format, &["COLUMN", "TYPE", "SINCE", "MISFITS", "CONVERTED"], &columns, Clone::clone)?;
    let address = server.server.as_str().trim_end_matches('/');
    let option = if address == SERVER { String::new() } else { format!(" --server {}", shell_word(address)) };
    // These come last, where a long list of columns cannot push them off the screen.
    let remarks = stream.columns.iter().flat_map(|column| remarks(&stream.row.name, column, &option));
    let remarks: Vec<String> =
        remarks.chain(stream.notes.iter().map(|note| format!("note: {note}"))).collect();
    print(|out| {
        out.write_all(if remarks.is_empty() { b"" } else { b"\n" })?;
        remarks.iter().try_for_each(|remark| writeln!(out, "{}", plain(remark)))
    })
}

fn column_cells(column: &Column) -> Vec<String> {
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

fn remarks(stream: &str, column: &Column, option: &str) -> Vec<String> {
    let Column { path, name, kind, .. } = column;
    let mut lines = Vec::new();
    if column.is_renamed {
        lines.push(format!("renamed: the key {path} is the column {name}"));
    }
    if let Some(record) = column.widened_at {
        lines.push(format!("widened: {name} became {kind} at record {record}"));
    }
    if column.misfits > 0 {
        let first =
            column.first_misfit.map(|record| format!(", first in record {record}")).unwrap_or_default();
        let values = counted(column.misfits, "value");
        lines.push(format!("misfits: {name} is {kind}, so it left {values} in _rest{first}"));
        if kind == "time" && matches!(column.mend.as_deref(), Some("long" | "double")) {
            lines.push("  a number counts as a time only within the years 2001 to 2099".to_owned());
        }
    }
    if let Some(mend) = column.mend.as_ref().filter(|_| column.misfits > 0 || column.widened_at.is_some()) {
        // A word that begins with a dash would be taken for an option.
        let words = format!("{} {} {}", shell_word(stream), shell_word(path), shell_word(mend));
        let has_dash = stream.starts_with('-') || path.starts_with('-');
        let words = if has_dash { format!("{option} -- {words}") } else { format!(" {words}{option}") };
        lines.push(format!("  to mend it: loghold stream pin{words}"));
        if mend == "text" && kind != "bool" {
            lines.push(format!("  SQL then has to cast {name} to calculate with it"));
        }
    }
    lines
}
