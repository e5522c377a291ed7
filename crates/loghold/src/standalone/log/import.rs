//! `loghold log import`: appends the records of another log, in any format, to this one.

use std::io;
use std::path::Path;

use cli::args::log::ImportLogArguments;
use cli::process::exit::{CommandError, CommandResult, Exit};
use cli::process::input::read_if_exists;
use cli::process::stop::StopFlag;
use cli::terminal::meter::{ProgressMeter, run_with_progress};
use cli::terminal::output::{or_none, print_object};
use host::Disk;
use quantity::counted;
use rtrans::{Error, Log, Reader, TransId, resume_import};
use serde::Serialize;

use crate::standalone::log::{LogContext, open_options};

/// The name of the marker file in the target log's directory. It exists while an import is unfinished.
const MARKER_FILE: &str = "importing";

/// The size limit of the file that marks an unfinished import. It holds only a path and a record id.
const MARKER_BYTES_MAX: usize = 64 << 10;

/// A summary of the import.
#[derive(Debug, Serialize)]
struct ImportReport {
    records: u64,
    /// Records that an interrupted earlier run had already copied.
    found: u64,
    /// The first and the last id of the imported records in the target log.
    first: Option<u64>,
    last: Option<u64>,
    /// The number of records of the source log that could not be read.
    lost: u64,
}

pub(crate) fn run(context: &LogContext, arguments: &ImportLogArguments) -> CommandResult<Exit> {
    // Open the source log first, so that a wrong path does not leave an empty target log behind.
    let from = Reader::open(&arguments.from).map_err(|error| match error {
        Error::NotALog { path } => {
            CommandError::new(Exit::NotFound, format!("{} contains no log", path.display()))
                .hint("name the directory of the log to import")
        }
        other => other.into(),
    })?;
    if is_same_dir(&arguments.from, context.dir()?) {
        return Err(CommandError::usage("cannot import a log into itself"));
    }

    let options = open_options(arguments.create, &arguments.parameters)?;
    options.scheduling.apply_here();
    let log = context.writer(&options)?;
    let meter = ProgressMeter::new(&context.notes, "imported");
    let disk = context.disk()?;

    let marker = resume_or_new_marker(context, &log, &disk, &arguments.from)?;
    marker.write(&disk)?;

    let to = log.clone();
    let log_to_close = log.clone();
    // On a signal, close the log. Further appends then fail, which aborts the import.
    let stop = StopFlag::listen(move |_| drop(log_to_close.close()))?;
    let after = TransId::new(marker.after);
    let work = move || resume_import(&from, &to, after);
    let imported = run_with_progress(meter, || log.metrics().bytes, work)?;
    let last_id = log.next_id().previous();
    let closed = log.close();
    let imported = match (imported, closed) {
        (Ok(imported), Ok(())) => imported,
        (Err(error), _) | (_, Err(error)) => return Err(import_error(error, stop.exit(), &marker, last_id)),
    };

    // All imported records are synced, so remove the marker file from which an interrupted import would resume.
    ImportMarker::remove(&disk)?;

    let report = ImportReport {
        records: imported.records,
        found: imported.found,
        first: imported.ids.map(|(first, _)| first.get()),
        last: imported.ids.map(|(_, last)| last.get()),
        lost: imported.lost,
    };
    print_object(context.format, &report, || {
        vec![
            ("records", report.records.to_string()),
            ("there already", report.found.to_string()),
            ("first", or_none(report.first)),
            ("last", or_none(report.last)),
            ("lost", report.lost.to_string()),
        ]
    })?;

    if imported.lost == 0 && imported.damaged.is_empty() {
        return Ok(Exit::Done);
    }
    for damage in imported.damaged.iter().take(10) {
        context.notes.note(&format!("corrupt: {damage}"));
    }
    let lost = counted(imported.lost, "record");
    Err(CommandError::new(
        Exit::Corrupt,
        format!("{lost} of the source log could not be read, and were not imported"),
    ))
}

/// Returns the marker that records where this import begins in the target log. If an earlier import was interrupted and
/// some of its records are still in the log, returns that import's marker, so that it is resumed.
fn resume_or_new_marker(
    context: &LogContext,
    log: &Log,
    disk: &Disk,
    from: &Path,
) -> CommandResult<ImportMarker> {
    let last = log.next_id().previous().map_or(0, TransId::get);
    if let Some(marker) = ImportMarker::read(disk)?.filter(|marker| marker.after < last) {
        let message =
            format!("continuing an import from {} that began after record {}", marker.from, marker.after);
        context.notes.note(&message);
        return Ok(marker);
    }
    let from = from.canonicalize().unwrap_or_else(|_| from.to_owned());
    if last > 0 {
        let message = format!(
            "importing all of {} after record {last}, including any records that an earlier, completed \
             import copied",
            from.display()
        );
        context.notes.note(&message);
    }
    Ok(ImportMarker { after: last, from: from.to_string_lossy().into_owned() })
}

/// Converts an import error, with a hint on how many records were copied and how to resume or undo the import.
fn import_error(
    error: Error,
    signal: Option<Exit>,
    marker: &ImportMarker,
    last: Option<TransId>,
) -> CommandError {
    if let Error::Unsupported { .. } = error {
        return CommandError::usage(format!(
            "an import from {} was interrupted, and the records after {} are not all from the log given now",
            marker.from, marker.after
        ))
        .hint(format!(
            "name that log to resume the import, or remove the records after {0} with `loghold log \
             truncate --after {0}`; to keep those records, remove the file {MARKER_FILE} from the log's \
             directory",
            marker.after
        ));
    }
    let failure = CommandError::from(error);
    if failure.exit == Exit::Usage {
        return failure;
    }
    let failure = signal.map_or(failure, |exit| CommandError::new(exit, "stopped"));
    match last.map_or(0, TransId::get).saturating_sub(marker.after) {
        0 => failure,
        count => failure.hint(format!(
            "{} of the source log were copied: run the same command to resume, or `loghold log truncate \
             --after {}` to undo the import",
            counted(count, "record"),
            marker.after
        )),
    }
}

/// Returns whether two paths resolve to the same directory. Returns `false` if either does not exist.
fn is_same_dir(left: &Path, right: &Path) -> bool {
    left.canonicalize().is_ok_and(|left| right.canonicalize().is_ok_and(|right| left == right))
}

/// Records where an unfinished import began. If the import is killed, the next run resumes it, and checks the records
/// that were already copied against the source.
#[derive(Debug, Clone, PartialEq, Eq)]
struct ImportMarker {
    /// The last record id of the target log when the import began, or 0 if there was none.
    after: u64,
    /// The source log's directory.
    from: String,
}

impl ImportMarker {
    /// Reads the marker file of an unfinished import, if there is one.
    fn read(disk: &Disk) -> CommandResult<Option<ImportMarker>> {
        let bytes = read_if_exists(disk, Path::new(MARKER_FILE), MARKER_BYTES_MAX)
            .map_err(|error| marker_io_error(&error))?;
        let Some(bytes) = bytes else { return Ok(None) };
        let marker = String::from_utf8(bytes).ok().and_then(|text| ImportMarker::parse(&text));
        let damaged = || {
            CommandError::usage(format!(
                "the file `{MARKER_FILE}` in the log's directory is not a valid import marker"
            ))
            .hint("remove the file, unless an import into this log was interrupted")
        };
        marker.ok_or_else(damaged).map(Some)
    }

    fn parse(text: &str) -> Option<ImportMarker> {
        let (after, from) = text.strip_suffix('\n')?.strip_prefix("after ")?.split_once("\nfrom ")?;
        Some(ImportMarker { after: after.parse().ok()?, from: from.to_owned() })
    }

    /// Durably writes the file that marks an unfinished import, so that a later run can resume it. Must be called
    /// before the first record is appended.
    fn write(&self, disk: &Disk) -> CommandResult<()> {
        let text = format!("after {}\nfrom {}\n", self.after, self.from);
        disk.publish_file(Path::new(MARKER_FILE), text.as_bytes()).map_err(|error| Error::from(error).into())
    }

    /// Removes the marker file after a complete import. The removal is not synced: if a power failure brings the file
    /// back, the next import finds that all records are already there.
    fn remove(disk: &Disk) -> CommandResult<()> {
        disk.remove_file(Path::new(MARKER_FILE)).map_err(|error| marker_io_error(&error))
    }
}

fn marker_io_error(error: &io::Error) -> CommandError {
    CommandError::io(format!("accessing the import marker `{MARKER_FILE}`"), error)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_marker_is_read_back_whatever_the_path() {
        for from in ["/logs/old", "", "a\nfrom b", "after 7"] {
            let marker = ImportMarker { after: 7, from: from.to_owned() };
            assert_eq!(ImportMarker::parse(&format!("after 7\nfrom {from}\n")), Some(marker));
        }
        for text in ["", "after 7", "after x\nfrom y\n", "after 7\nfrom y"] {
            assert_eq!(ImportMarker::parse(text), None, "{text:?}");
        }
    }
}
