//! The report of `--dry-run`.

use cli::args::OutputFormat;
use cli::process::exit::{CommandResult, Exit};
use cli::terminal::output::{self, escape_control, print_object, print_rows};
use host::locked;
use quantity::counted;
use sealer::ShapedColumn;
use serde::Serialize;

use crate::load::findings::refusal;
use crate::load::prepared::Load;
use crate::load::step::Step;
use crate::load::trial::Trial;

/// The output of `--dry-run`. The JSON field names are a stable interface.
#[derive(Debug, Serialize)]
struct PlanReport<'a> {
    stream: &'a str,
    /// The records that would be sent.
    records: u64,
    /// The values that would be in `_rest` or `_raw`, and in no column.
    misfits: u64,
    files: Vec<FileReport>,
    columns: Vec<ColumnReport>,
    notes: Vec<String>,
}

#[derive(Debug, Serialize)]
struct FileReport {
    path: String,
    /// Null if the file is not parsed.
    format: Option<String>,
    records: u64,
    skipped: u64,
    action: &'static str,
    reason: Option<String>,
}

#[derive(Debug, Serialize)]
struct ColumnReport {
    path: String,
    name: String,
    /// Null for a column without a value and a type.
    #[serde(rename = "type")]
    kind: Option<String>,
    /// Null for a new column.
    type_before: Option<String>,
    misfits: u64,
    first_misfit: Option<String>,
}

pub(super) fn print(trial: &Trial, load: &Load, format: OutputFormat) -> CommandResult<Exit> {
    let files = file_reports(load);
    let report = PlanReport {
        stream: &load.options.stream,
        records: files.iter().map(|file| file.records).sum(),
        misfits: trial.after.misfits(),
        files,
        columns: column_reports(trial, load),
        notes: trial.notes(load),
    };
    if format != OutputFormat::Table {
        return print_object(format, &report, Vec::new);
    }

    let or_dash = |text: &Option<String>| text.clone().unwrap_or_else(|| "-".to_owned());
    print_rows(format, &["FILE", "FORMAT", "TO SEND", "SKIPPED", "ACTION"], &report.files, |file| {
        let counts = [file.records, file.skipped].map(|count| count.to_string());
        [[file.path.clone(), or_dash(&file.format)].as_slice(), &counts, &[file.action.to_owned()]].concat()
    })?;

    output::print(|out| writeln!(out))?;
    print_rows(
        format,
        &["COLUMN", "TYPE", "CHANGE", "MISFITS", "FIRST MISFIT"],
        &report.columns,
        |column| {
            let change = match &column.type_before {
                None => "new".to_owned(),
                Some(before) if column.kind.as_ref() != Some(before) => format!("widened from {before}"),
                Some(_) => "-".to_owned(),
            };
            vec![
                column.name.clone(),
                or_dash(&column.kind),
                change,
                column.misfits.to_string(),
                or_dash(&column.first_misfit),
            ]
        },
    )?;

    output::print(|out| {
        writeln!(out)?;
        for note in &report.notes {
            writeln!(out, "{}", escape_control(note))?;
        }
        let records = counted(report.records, "record");
        let misfits = counted(report.misfits, "value");
        writeln!(out, "would append {records} to {}; {misfits} would not fit", escape_control(report.stream))
    })
}

fn column_reports(trial: &Trial, load: &Load) -> Vec<ColumnReport> {
    let before = trial.before.columns();
    let report = |column: ShapedColumn| ColumnReport {
        type_before: before.iter().find(|old| old.path == column.path).map(|old| old.kind.to_string()),
        first_misfit: column.first_misfit.and_then(|record| trial.place_of(load, record)),
        kind: Some(column.kind.to_string()),
        misfits: column.misfits,
        path: column.path,
        name: column.name,
    };
    let mut reports: Vec<ColumnReport> = trial.after.columns().into_iter().map(report).collect();
    for column in locked(&load.columns).plan.new_columns() {
        if reports.iter().all(|report| report.path != column.path) {
            let path = column.path.clone();
            let kind = column.kind.clone();
            reports.push(ColumnReport {
                name: path.clone(),
                path,
                kind,
                type_before: None,
                misfits: 0,
                first_misfit: None,
            });
        }
    }
    reports
}

fn file_reports(load: &Load) -> Vec<FileReport> {
    let mut reports = Vec::new();
    for (input, step) in &load.planned {
        let parsed = input.parsed.as_ref();
        let (records, skipped, action) = match step {
            Step::Untracked => (parsed.map_or(0, |parsed| parsed.records), 0, "append"),
            Step::Send { numbers, .. } if numbers.is_empty() => (0, numbers.start, "skip"),
            Step::Send { numbers, .. } => (
                numbers.end - numbers.start,
                numbers.start,
                if numbers.start > 0 { "resume" } else { "append" },
            ),
            Step::Nothing | Step::Duplicate => (0, 0, "skip"),
            Step::Wait => (0, 0, "wait"),
            Step::Doubtful(..) | Step::Invalid(_) => (0, 0, "refuse"),
        };
        let reason = refusal(input, step, &load.options).map(|failure| failure.message);
        let format = parsed.map(|parsed| parsed.format_name.to_lowercase());
        reports.push(FileReport { path: input.name(), format, records, skipped, action, reason });
    }
    reports
}
