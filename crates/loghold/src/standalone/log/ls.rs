//! `loghold log ls`: shows a log's parameters, id range and size. `loghold log init` creates a log, and prints the same
//! summary.
//!
//! No records are read: the summary needs only a file listing and the first and last ids.

use std::path::Path;

use api::reports::path::PathReport;
use cli::args::log::ParametersArguments;
use cli::process::exit::{CommandError, CommandResult, Exit};
use cli::terminal::output::{or_none, print_object};
use host::{Disk, Kind};
use quantity::show_bytes;
use rtrans::{Create, Options, Parameters, TransId};
use serde::Serialize;

use crate::standalone::log::LogContext;

/// The output of the command.
#[derive(Debug, Serialize)]
struct Overview {
    #[serde(flatten)]
    path: PathReport,
    first: Option<TransId>,
    last: Option<TransId>,
    /// The id that the next record will get. It is known even if all records were trimmed.
    next: TransId,
    records: u64,
    data_files: u64,
    /// The total length of the data files. In format 2, files are preallocated to their full length.
    bytes: u64,
    #[serde(flatten)]
    parameters: Parameters,
    consumers: usize,
    /// The inclusive id ranges of skipped ids, and of records that a repair has discarded.
    gaps: Vec<(TransId, TransId)>,
}

pub(crate) fn init(context: &LogContext, arguments: &ParametersArguments) -> CommandResult<Exit> {
    let parameters = Some(arguments.resolved());
    context.writer(&Options { parameters, create: Create::New, ..Options::default() })?.close()?;
    run(context)
}

pub(crate) fn run(context: &LogContext) -> CommandResult<Exit> {
    let reader = context.reader()?;
    let disk = context.disk()?;
    let next = reader.next_id();
    let first = reader.first().filter(|first| *first < next);
    let data_files = data_file_stats(&disk).map_err(|error| CommandError::io("listing the log", &error))?;

    let overview = Overview {
        path: PathReport::new(disk.root()),
        first,
        last: first.and(reader.last()),
        next,
        records: reader.count(reader.first_id()..next),
        data_files: data_files.count,
        bytes: data_files.bytes,
        parameters: reader.parameters(),
        consumers: reader.consumers()?.len(),
        gaps: reader.gaps()?,
    };

    print_object(context.format, &overview, || {
        let gaps = overview.gaps.iter().map(|(first, last)| format!("{first}..={last}")).collect::<Vec<_>>();
        let mut parts = vec![
            ("path", overview.path.as_str().to_string()),
            ("first", or_none(overview.first)),
            ("last", or_none(overview.last)),
            ("next", overview.next.to_string()),
            ("records", overview.records.to_string()),
            ("data files", overview.data_files.to_string()),
            ("bytes", format!("{} ({})", overview.bytes, show_bytes(overview.bytes))),
            ("consumers", overview.consumers.to_string()),
            ("gaps", if gaps.is_empty() { "none".to_string() } else { gaps.join(", ") }),
        ];
        parts.extend(parameter_fields(overview.parameters).map(|(name, value)| (name, value.to_string())));
        parts
    })
}

/// Returns the log's parameters under the names that the original `rtrans` program uses.
fn parameter_fields(parameters: Parameters) -> [(&'static str, u64); 7] {
    [
        ("format_version", parameters.format_version.into()),
        ("size_per_index", parameters.size_per_index.into()),
        ("index_num_per_file", parameters.index_num_per_file.into()),
        ("index_file_num_per_dir", parameters.index_file_num_per_dir.into()),
        ("max_size_data_file", parameters.max_size_data_file),
        ("data_blk_size", parameters.data_blk_size.into()),
        ("need_compress", parameters.need_compress.into()),
    ]
}

/// The number and the total length of a log's data files.
#[derive(Default)]
struct DataFileStats {
    count: u64,
    bytes: u64,
}

/// Counts the data files of a log. Files that are deleted concurrently are skipped.
fn data_file_stats(disk: &Disk) -> std::io::Result<DataFileStats> {
    let mut stats = DataFileStats::default();
    for dir in disk.list(Path::new(""))? {
        let is_numbered = dir.name.to_str().is_some_and(|name| name.parse::<u64>().is_ok());
        if dir.kind != Kind::Dir || !is_numbered {
            continue;
        }
        for file in disk.list(Path::new(&dir.name))? {
            let is_data = file.name.to_str().is_some_and(|name| name.starts_with("data."));
            if file.kind == Kind::File
                && is_data
                && let Ok(stat) = disk.stat(&Path::new(&dir.name).join(&file.name))
            {
                stats.count += 1;
                stats.bytes = stats.bytes.saturating_add(stat.len);
            }
        }
    }
    Ok(stats)
}
