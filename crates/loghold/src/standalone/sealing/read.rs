//! `loghold read`: prints the records of the chunks, and then those of the log that are not sealed yet.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use api::chunk_operations::context::ensure_data_dirs;
use api::chunk_operations::store_dir::ensure_store_exists;
use api::plans::file::read_plan;
use chunk_worker::LocalCopies;
use cli::args::OutputFormat;
use cli::args::sealing::ReadLineArguments;
use cli::args::settings::Settings;
use cli::process::exit::{CommandError, CommandResult, Exit};
use cli::process::stop::StopFlag;
use cli::terminal::notes::Notes;
use cli::terminal::output::OutputWriter;
use cli::text::block_range::{format_block_ranges, parse_open_block_range};
use data_manager::DataManagerImpl;
use sealer::{Covered, Line, Reading, Store};
use serde_json::{Value, json};

use crate::standalone::sealing::{open_source_log, open_store_to_read, split_positionals};

/// The longest that a read blocks before the command checks for a stop signal. A new record ends the wait immediately.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

pub(crate) fn run(arguments: &ReadLineArguments, settings: &Settings) -> CommandResult<Exit> {
    let (mut reading, blocks) = open(arguments, settings)?;
    let format = settings.format;
    let mut out = OutputWriter::new(if format == OutputFormat::Table { OutputFormat::Jsonl } else { format });
    let stop = StopFlag::listen_with_stdout(|_| {})?;
    while stop.exit().is_none() {
        // Read available records without blocking, and flush the output before waiting for more.
        let line = match reading.next_within(Duration::ZERO)? {
            Some(line) => Some(line),
            None if arguments.follow && !reading.is_done() => {
                out.flush()?;
                reading.next_within(POLL_INTERVAL)?
            }
            None => break,
        };
        if let Some(line) = line {
            print_line(&mut out, &line)?;
        }
    }
    out.finish()?;
    let covered = report_coverage(&reading, &blocks, &Notes::new(settings));
    Ok(stop.exit().unwrap_or(covered))
}

fn open(arguments: &ReadLineArguments, settings: &Settings) -> CommandResult<(Reading, Range<u64>)> {
    let plan = match &arguments.unsealed.plan {
        Some(path) => Some(read_plan(path)?),
        None => None,
    };
    let (url, range) = split_positionals(&arguments.words, plan.as_ref(), "RANGE")?;
    let blocks = parse_open_block_range(range).map_err(CommandError::usage)?;
    if plan.is_none() {
        ensure_store_exists(url)?;
    }
    // With `--follow`, open the store even if its directory does not exist yet, because chunks may still be sealed
    // there.
    let store = if arguments.follow { settings.open_store(url) } else { open_store_to_read(url, settings) }?;
    let store = with_chunk_cache(store, settings);
    let log = open_source_log(arguments.unsealed.log.as_ref(), plan.as_ref())?;
    if arguments.follow && log.is_none() {
        return Err(CommandError::usage("--follow needs the log: name it with --log")
            .hint("give --log DIR, or set LOGHOLD_LOG"));
    }
    Ok((Reading::new(&store, plan.zip(log), blocks.clone()), blocks))
}

/// Makes the store read chunks from the data manager, if one is configured, to save requests. The store has every
/// chunk, so a missing or unreadable data directory is not an error.
fn with_chunk_cache(store: Store, settings: &Settings) -> Store {
    if settings.data_dirs().is_empty() {
        return store;
    }
    match ensure_data_dirs(settings).and_then(|()| Ok(DataManagerImpl::look(settings.manager_options()?)?)) {
        Ok(manager) => store.with_copies(Arc::new(LocalCopies(manager))),
        Err(failure) => {
            let notes = Notes::new(settings);
            if notes.is_verbose() {
                notes.note(&format!("cannot use the local chunks: {}", failure.message));
            }
            store
        }
    }
}

/// Reports which blocks were printed. Returns [`Exit::Incomplete`] if these are fewer than requested.
fn report_coverage(reading: &Reading, blocks: &Range<u64>, notes: &Notes) -> Exit {
    let Covered { first, last, lines, gaps, lost } = reading.covered();
    let is_complete =
        reading.is_done() || blocks.end == u64::MAX || last.is_some_and(|last| last + 1 >= blocks.end);
    let summary = match (first, last) {
        (Some(first), Some(last)) => format!("{lines} lines of blocks {first}..={last}"),
        _ => "no lines".to_string(),
    };
    let missing =
        if gaps.is_empty() { String::new() } else { format!("; missing: {}", format_block_ranges(gaps)) };
    if !notes.is_quiet() && (!is_complete || !gaps.is_empty() || notes.is_verbose()) {
        notes.note(&format!("{summary}{missing}"));
    }
    for (first, last) in lost {
        notes.note(&format!("records {first}..={last} are not in any chunk, and no longer in the log"));
    }
    if is_complete && lost.is_empty() { Exit::Done } else { Exit::Incomplete }
}

/// Prints a record, row or rollback as JSON. The raw format prints only a record's value.
fn print_line(out: &mut OutputWriter, line: &Line) -> CommandResult<()> {
    let bytes = match line {
        Line::Record { record, .. } => sealer::Envelope::value_of(record.type_no, &record.bytes),
        _ if out.format == OutputFormat::Raw => {
            let message = "-o raw prints only records, but this output has rows or a rollback";
            return Err(CommandError::usage(message).hint("use -o jsonl"));
        }
        _ => b"",
    };
    out.write(|| line_to_json(line), |out, _| out.write_all(bytes).and_then(|()| out.write_all(b"\n")))
}

/// Converts a record, row or rollback to JSON. The field names are a stable interface.
fn line_to_json(line: &Line) -> Value {
    match line {
        Line::Record { block, record } => {
            let mut report = json!(api::reports::record::report(record));
            if let Some(fields) = report.as_object_mut() {
                fields.remove("bytes");
                fields.insert("block".to_owned(), json!(block));
            }
            report
        }
        Line::Row { block, id, table, values } => {
            json!({"block": block, "id": id.get(), "table": table, "row": values})
        }
        Line::RolledBack { after } => json!({"rolled_back_after": after.map_or(0, rtrans::TransId::get)}),
    }
}
