//! `loghold log backup`: makes a point-in-time copy of a log, even while it is being written, and verifies the copy by
//! reading it back.
//!
//! The target directory must be empty.

use std::path::Path;

use api::reports::path::PathReport;
use cli::process::exit::{CommandError, CommandResult, Exit};
use cli::terminal::meter::{ProgressMeter, run_with_progress};
use cli::terminal::output::{or_none, print_object};
use quantity::show_bytes;
use serde::Serialize;

use crate::standalone::log::{LogContext, check};

/// A summary of the backup.
#[derive(Debug, Serialize)]
struct BackupReport {
    #[serde(flatten)]
    path: PathReport,
    first: Option<u64>,
    last: Option<u64>,
    records: u64,
    files: u64,
    bytes: u64,
}

pub(crate) fn run(context: &LogContext, to: &Path) -> CommandResult<Exit> {
    let reader = context.reader()?;
    let meter = ProgressMeter::new(&context.notes, "copying");

    // If the backup's target directory exists and is empty, give it the log's permissions. A target that the backup
    // creates is already private, and a non-empty one is rejected below and must stay untouched.
    let entries = host::Disk::open_existing(to).and_then(|disk| disk.list(Path::new("")));
    if entries.is_ok_and(|entries| entries.iter().all(|entry| entry.name == "lost+found"))
        && let Err(error) = host::restrict_like(to, context.dir()?)
    {
        context.notes.note(&format!("cannot copy the log's permissions to {}: {error}", to.display()));
    }

    let target = to.to_owned();
    let copied = run_with_progress(meter, || 0, move || reader.backup(target))?;
    let copied = copied.map_err(|error| backup_error(error, to))?;

    let ids = copied.findings.ids;
    let report = BackupReport {
        path: PathReport::new(to),
        first: ids.map(|(first, _)| first.get()),
        last: ids.map(|(_, last)| last.get()),
        records: copied.findings.records,
        files: copied.files,
        bytes: copied.bytes,
    };
    print_object(context.format, &report, || {
        vec![
            ("path", report.path.as_str().to_string()),
            ("first", or_none(report.first)),
            ("last", or_none(report.last)),
            ("records", report.records.to_string()),
            ("files", report.files.to_string()),
            ("bytes", format!("{} ({})", report.bytes, show_bytes(report.bytes))),
        ]
    })?;

    if copied.findings.is_sound() {
        return Ok(Exit::Done);
    }
    check::print_summary(context, &copied.findings);
    Err(CommandError::new(Exit::Corrupt, "the log is corrupt, and so is the backup")
        .hint("run `loghold log check` on both; older backups may be intact"))
}

/// Converts a backup error, and adds a hint to remove a partial copy. Such a copy is never a valid log, because the
/// log's parameters are written last.
fn backup_error(error: rtrans::Error, to: &Path) -> CommandError {
    match error {
        rtrans::Error::Exists { path } => CommandError::usage(format!("{} is not empty", path.display()))
            .hint(
                "a backup needs an empty directory: name another one, or remove the files of an \
                 interrupted backup",
            ),
        rtrans::Error::DiskFull(cause) => CommandError::new(Exit::DiskFull, cause.to_string()).hint(format!(
            "the backup in {} is incomplete: remove it, free some disk space and retry",
            to.display()
        )),
        other => other.into(),
    }
}
