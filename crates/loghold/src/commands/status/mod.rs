//! `loghold status`: shows whether the hold is well, which blocks can be read, and what is missing and why.

pub(crate) mod report;
pub(crate) mod top;

use std::time::Duration;

use quantity::{counted, show_bytes, show_duration};
use serde::{Deserialize, Serialize};

use crate::block_range::{show_block_range, show_block_ranges};
use crate::chunk_report::{BlocksReport, ChunkReport};
use crate::commands::chunk::{LOOK_TIME_MAX, LOOKED_AT_MAX, look_through_for};
use crate::commands::status::report::{BlocksHere, StatusReport};
use crate::context::Context;
use crate::exit::{Exit, Outcome};
use crate::operation::{Operation, Rows, Work};
use crate::output::print_object;
use crate::settings::Settings;

/// The most missing chunks that are shown to people.
const MISSING_SHOWN_MAX: usize = 10;

/// How long the command waits until the directories of many chunks are looked through. This is enough if the
/// start has read them anyway, because there was no index.
const LOOK_TIME_MANY_MAX: Duration = Duration::from_millis(100);

pub(crate) fn run(settings: Settings, is_check: bool) -> Outcome<Exit> {
    let context = Context::new(settings);
    let Looked { status, .. } = context.access(Context::look)?.ask(&Looking::Through)?;
    let exit = print_object(context.settings.format, &status, || lines(&status))?;
    Ok(if is_check && !status.is_well { Exit::Error } else { exit })
}

/// How thoroughly the hold is examined.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Looking {
    /// Its directories are looked through first, unless there are many chunks.
    Through,
    /// Only what is already known is reported.
    Quickly,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Looked {
    status: StatusReport,
    fetched_bytes: u64,
}

impl Operation for Looking {
    const NAME: &'static str = "status";
    type Row = ();
    type Report = Looked;

    fn run(&self, work: &Work, _: &mut Rows<'_, ()>) -> Outcome<Looked> {
        if matches!(self, Looking::Through) {
            let has_many = work.hold.totals().ready > LOOKED_AT_MAX as u64;
            look_through_for(work, if has_many { LOOK_TIME_MANY_MAX } else { LOOK_TIME_MAX });
        }
        Ok(Looked {
            status: StatusReport::of(&work.hold, &work.health),
            fetched_bytes: work.hold.totals().fetched_bytes,
        })
    }
}

fn lines(report: &StatusReport) -> Vec<(&'static str, String)> {
    let state = if report.is_well { "well" } else { "needs care" };
    let mut lines = vec![("state", state.to_owned())];
    lines.extend(report.troubles.iter().map(|trouble| ("trouble", trouble.to_string())));
    let chunks = &report.chunks;
    let mut parts = vec![format!("{} ready ({})", chunks.ready, show_bytes(chunks.ready_bytes))];
    let others = [
        (chunks.queued + chunks.staging, "to come"),
        (chunks.failed, "failed"),
        (chunks.away, "away"),
        (chunks.retired + chunks.removing, "going"),
    ];
    parts
        .extend(others.iter().filter(|(count, _)| *count > 0).map(|(count, what)| format!("{count} {what}")));
    if chunks.partial > 0 {
        parts.push(format!("{} partial ({})", chunks.partial, show_bytes(chunks.partial_bytes)));
    }
    lines.push(("chunks", parts.join(", ")));
    lines.extend(report.data_dirs.iter().map(|dir| {
        let (chunks, free) = (show_bytes(dir.ready_bytes), show_bytes(dir.free_bytes));
        let staged = if dir.staged_bytes > 0 {
            format!(" {} staged,", show_bytes(dir.staged_bytes))
        } else {
            String::new()
        };
        ("disk", format!("{}: {chunks} of chunks,{staged} {free} free", dir.path.shown()))
    }));
    lines.extend(report.datasets.iter().map(|dataset| ("dataset", line_of(dataset))));
    lines.extend(report.missing.iter().take(MISSING_SHOWN_MAX).map(|chunk| ("missing", why(chunk))));
    let more = report.missing_chunks.saturating_sub(MISSING_SHOWN_MAX);
    if more > 0 {
        lines.push(("missing", format!("{} more: `loghold chunk ls`", counted(more, "chunk"))));
    }
    lines
}

fn line_of(dataset: &BlocksHere) -> String {
    let ranges: Vec<_> = dataset.blocks.iter().map(BlocksReport::range).collect();
    let name = dataset.dataset_name.as_ref().unwrap_or(&dataset.dataset_id);
    format!("{name}: blocks {}", show_block_ranges(&ranges))
}

fn why(chunk: &ChunkReport) -> String {
    let blocks = show_block_range(&chunk.block_range.range());
    let name = chunk.dataset_name.as_ref().unwrap_or(&chunk.dataset_id);
    let mut text = format!("blocks {blocks} of {name}: {}", chunk.state);
    if let Some(total) = chunk.bytes_total.filter(|_| chunk.bytes > 0) {
        text = format!("{text}, {} of {}", show_bytes(chunk.bytes), show_bytes(total));
    }
    if let Some(error) = &chunk.last_error {
        text = format!("{text}, {error}");
    }
    if let Some(next_try) = chunk.next_try_ms {
        text = format!("{text} (next try in {})", show_duration(Duration::from_millis(next_try)));
    }
    text
}
