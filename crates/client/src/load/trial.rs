//! What the table would make of a load: the report of `--dry-run`, the check of `--strict`, and which columns to widen.

use std::cell::Cell;
use std::collections::BTreeSet;

use cli::args::OutputFormat;
use cli::process::exit::{CommandError, CommandResult, Exit};
use cli::terminal::output::{escape_control, print, print_object, print_rows};
use host::locked;
use quantity::counted;
use sealer::{DryRun, Kind, Pin, Shape, ShapedColumn};
use serde::Serialize;

use crate::load::Load;
use crate::load::findings::refusal;
use crate::load::progress::Step;
use crate::parquet::listed;

#[derive(Debug)]
pub(super) struct Trial {
    /// The table's columns before the load, and after it.
    before: Shape,
    after: Shape,
    /// The columns that need a wider type for the load.
    pub(super) widenings: Vec<(String, Kind)>,
    /// For each input, how many records of the load precede it, and how many of its own are skipped.
    starts: Vec<(u64, u64)>,
}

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

impl Trial {
    /// Applies the table's rule to all records that the load would send. `keys` has the top-level keys of its JSON, in
    /// quotes. Returns `None` if the server is too old.
    pub(super) fn run(load: &Load, keys: &BTreeSet<Vec<u8>>) -> CommandResult<Option<Trial>> {
        let columns = locked(&load.columns);
        let keys = keys.iter().filter_map(|key| serde_json::from_slice(key).ok());
        let Some(before) = columns.schema(keys)? else { return Ok(None) };
        let new =
            columns.plan.new_columns().iter().filter(|column| {
                columns.plan.get(&column.path).is_some_and(|found| found.obstacle.is_none())
            });
        let mut pins: Vec<Pin> =
            new.filter_map(|column| Pin::guess(&column.path, column.kind.as_deref(), None).ok()).collect();
        before.position_guesses(&[], &mut pins);
        pins.extend(load.line_pin.clone());
        let mut widenings = columns.plan.widenings().to_vec();
        drop(columns);

        let (mut after, starts) = fold(load, &before, &pins)?;
        let misfits = |shape: &Shape, path: &str| {
            shape.columns().iter().find(|column| column.path == path).map_or(0, |column| column.misfits)
        };
        widenings.retain(|(path, _)| misfits(&after, path) > 0);
        // Each round drops the widenings that gain nothing, so that the result is that of the others.
        while !widenings.is_empty() {
            let wider = widenings
                .iter()
                .filter_map(|(path, kind)| Pin::guess(path, Some(&kind.to_string()), None).ok());
            let widened = fold(load, &before, &pins.iter().cloned().chain(wider).collect::<Vec<_>>())?.0;
            let count = widenings.len();
            widenings.retain(|(path, _)| misfits(&widened, path) < misfits(&after, path));
            if widenings.len() == count {
                after = widened;
                break;
            }
        }
        Ok(Some(Trial { before, after, widenings, starts }))
    }

    /// Fails if a value would be in no column.
    pub(super) fn ensure_all_fit(&self, load: &Load) -> CommandResult<()> {
        let misfits = self.after.misfits();
        if misfits == 0 {
            return self.rounding(load).map_or(Ok(()), |reason| {
                Err(CommandError::usage(reason)
                    .hint("pin its column as a decimal or as text, or as a double to accept that"))
            });
        }
        let describe = |column: ShapedColumn| {
            let first = self.place_of(load, column.first_misfit?)?;
            Some(format!(
                "{} is {} ({}, the first in {first})",
                column.path,
                column.kind,
                counted(column.misfits, "value")
            ))
        };
        let mut reasons: Vec<String> = self.after.columns().into_iter().filter_map(describe).collect();
        reasons.extend(self.notes(load));
        Err(CommandError::usage(format!("{} would not fit the table: {}", counted(misfits, "value"), listed(reasons)))
            .hint("correct the input, or change a column's type with `loghold stream pin`; without --strict, such values go to _rest"))
    }

    /// Returns the notes on records and keys that would get no column. They count the records of the load.
    fn notes(&self, load: &Load) -> Vec<String> {
        let mut notes = self.after.notes_on_values(&load.options.stream);
        notes.extend(self.rounding(load));
        notes
    }

    fn rounding(&self, load: &Load) -> Option<String> {
        let place = self.place_of(load, self.after.first_rounded()?)?;
        Some(format!("{place} is the first with a large number that a column of doubles would round"))
    }

    /// Returns the file of a record of the load, and its number there.
    fn place_of(&self, load: &Load, record: u64) -> Option<String> {
        let index = self.starts.partition_point(|(before, _)| *before < record).checked_sub(1)?;
        let (before, skipped) = self.starts.get(index)?;
        let (input, _) = load.planned.get(index)?;
        Some(format!("record {} of {}", record - before + skipped, input.name()))
    }

    pub(super) fn print(&self, load: &Load, format: OutputFormat) -> CommandResult<Exit> {
        let files = file_reports(load);
        let report = PlanReport {
            stream: &load.options.stream,
            records: files.iter().map(|file| file.records).sum(),
            misfits: self.after.misfits(),
            files,
            columns: self.column_reports(load),
            notes: self.notes(load),
        };
        if format != OutputFormat::Table {
            return print_object(format, &report, Vec::new);
        }

        let or_dash = |text: &Option<String>| text.clone().unwrap_or_else(|| "-".to_owned());
        print_rows(format, &["FILE", "FORMAT", "TO SEND", "SKIPPED", "ACTION"], &report.files, |file| {
            let counts = [file.records, file.skipped].map(|count| count.to_string());
            [[file.path.clone(), or_dash(&file.format)].as_slice(), &counts, &[file.action.to_owned()]]
                .concat()
        })?;

        print(|out| writeln!(out))?;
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

        print(|out| {
            writeln!(out)?;
            for note in &report.notes {
                writeln!(out, "{}", escape_control(note))?;
            }
            let records = counted(report.records, "record");
            let misfits = counted(report.misfits, "value");
            writeln!(
                out,
                "would append {records} to {}; {misfits} would not fit",
                escape_control(report.stream)
            )
        })
    }

    fn column_reports(&self, load: &Load) -> Vec<ColumnReport> {
        let before = self.before.columns();
        let report = |column: ShapedColumn| ColumnReport {
            type_before: before.iter().find(|old| old.path == column.path).map(|old| old.kind.to_string()),
            first_misfit: column.first_misfit.and_then(|record| self.place_of(load, record)),
            kind: Some(column.kind.to_string()),
            misfits: column.misfits,
            path: column.path,
            name: column.name,
        };
        let mut reports: Vec<ColumnReport> = self.after.columns().into_iter().map(report).collect();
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
}

fn fold(load: &Load, shape: &Shape, pins: &[Pin]) -> CommandResult<(Shape, Vec<(u64, u64)>)> {
    let mut run = DryRun::new(shape.clone(), pins);
    let mut records = 0;
    let mut starts = Vec::new();
    for (input, step) in &load.planned {
        starts.push((records, if let Step::Send { numbers, .. } = step { numbers.start } else { 0 }));
        // A pipe is read only when it is sent.
        if input.file.is_some() {
            load.read(input, step, &Cell::new(0), |record, _| {
                run.add(record);
                records += 1;
            })?;
        }
    }
    Ok((run.finish(), starts))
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
            Step::Doubtful { .. } | Step::Invalid(_) => (0, 0, "refuse"),
        };
        let reason = refusal(input, step, &load.options).map(|failure| failure.message);
        let format = parsed.map(|parsed| parsed.format_name.to_lowercase());
        reports.push(FileReport { path: input.name(), format, records, skipped, action, reason });
    }
    reports
}
