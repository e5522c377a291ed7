//! `loghold log ls`: shows what a log is, and how much it holds. `loghold log init` creates a log, and shows
//! the same.
//!
//! This reads no records. It only lists files, and looks up where the log begins and ends.

use std::path::Path;

use host::{Disk, Kind};
use rtrans::{Create, Options, Parameters, TransId};
use serde::Serialize;

use crate::args::log::ParametersArguments;
use crate::commands::log::Context;
use crate::process::exit::{Exit, Failure, Outcome};
use crate::reports::path::PathReport;
use crate::terminal::output::{or_none, print_object};
use quantity::show_bytes;

/// The output of the command.
#[derive(Debug, Serialize)]
struct Overview {
    #[serde(flatten)]
    path: PathReport,
    first: Option<TransId>,
    last: Option<TransId>,
    /// The id of the next record. A log has one even if all its records were trimmed.
    next: TransId,
    records: u64,
    data_files: u64,
    /// The length of all data files. Files of format 2 have their full length from the start.
    bytes: u64,
    #[serde(flatten)]
    parameters: Parameters,
    consumers: usize,
    /// Records that a repair has given up: the first and the last of each range.
    gaps: Vec<(TransId, TransId)>,
}

pub(crate) fn init(context: &Context, arguments: &ParametersArguments) -> Outcome<Exit> {
    let parameters = Some(arguments.resolved());
    context.writer(&Options { parameters, create: Create::New, ..Options::default() })?.close()?;
    run(context)
}

pub(crate) fn run(context: &Context) -> Outcome<Exit> {
    let (reader, disk) = (context.reader()?, context.disk()?);
    let next = reader.next_id();
    let first = reader.first().filter(|first| *first < next);
    let (data_files, bytes) = data_files(&disk).map_err(|error| Failure::io("listing the log", &error))?;
    let overview = Overview {
        path: PathReport::new(disk.root()),
        first,
        last: first.and(next.previous()),
        next,
        records: first.map_or(0, |first| next.get() - first.get()),
        data_files,
        bytes,
        parameters: reader.parameters(),
        consumers: reader.consumers()?.len(),
        gaps: reader.gaps()?,
    };
    print_object(context.format, &overview, || {
        let gaps = overview.gaps.iter().map(|(first, last)| format!("{first}..={last}")).collect::<Vec<_>>();
        let mut parts = vec![
            ("path", overview.path.shown().to_string()),
            ("first", or_none(overview.first)),
            ("last", or_none(overview.last)),
            ("next", overview.next.to_string()),
            ("records", overview.records.to_string()),
            ("data files", overview.data_files.to_string()),
            ("bytes", format!("{} ({})", overview.bytes, show_bytes(overview.bytes))),
            ("consumers", overview.consumers.to_string()),
            ("gaps", if gaps.is_empty() { "none".to_string() } else { gaps.join(", ") }),
        ];
        parts.extend(named(overview.parameters).map(|(name, value)| (name, value.to_string())));
        parts
    })
}

/// Returns the parameters with the names that they have in the original program.
fn named(parameters: Parameters) -> [(&'static str, u64); 7] {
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

/// Returns the number of data files, and their total length. Files that are removed in the meantime do not
/// count.
fn data_files(disk: &Disk) -> std::io::Result<(u64, u64)> {
    let (mut files, mut bytes) = (0u64, 0u64);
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
                files += 1;
                bytes = bytes.saturating_add(stat.len);
            }
        }
    }
    Ok((files, bytes))
}
