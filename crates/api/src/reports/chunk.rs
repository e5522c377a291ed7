//! `ChunkReport`, which describes a chunk of the data manager in all JSON output, and the names of chunk states.

use std::borrow::Cow;

use cli::args::OutputFormat;
use cli::process::exit::{CommandResult, Exit};
use cli::terminal::output::print_rows;
use cli::text::block_range::format_block_range;
use cli::text::id_prefix::short_id;
use data_manager::data_chunk::hex_id;
use data_manager::status::{ChunkState, ChunkStatus, FailureKind};
use quantity::{milliseconds, show_bytes};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::reports::path::PathReport;

/// A block range that excludes `end`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BlocksReport {
    pub(crate) start: u64,
    pub(crate) end: u64,
}

impl BlocksReport {
    pub fn range(&self) -> std::ops::Range<u64> {
        self.start..self.end
    }
}

impl From<&std::ops::Range<u64>> for BlocksReport {
    fn from(range: &std::ops::Range<u64>) -> BlocksReport {
        BlocksReport { start: range.start, end: range.end }
    }
}

/// The state of a chunk. Later versions may add fields, but do not change existing ones.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ChunkReport {
    pub id: String,
    pub dataset_id: String,
    /// The name of the dataset, if it is known.
    pub dataset_name: Option<String>,
    pub block_range: BlocksReport,
    pub state: Cow<'static, str>,
    pub is_wanted: bool,
    pub bytes: u64,
    pub bytes_total: Option<u64>,
    pub(crate) priority: i32,
    pub failed_tries: u32,
    pub last_error: Option<String>,
    pub(crate) last_failure: Option<Cow<'static, str>>,
    pub next_try_ms: Option<u64>,
    pub source: Option<String>,
    pub pins: usize,
    pub pinned_for_ms: Option<u64>,
    #[serde(flatten)]
    pub path: PathReport,
    /// The names of the leases that protect it.
    pub leases: Vec<String>,
}

impl ChunkReport {
    pub fn new(status: &ChunkStatus) -> ChunkReport {
        ChunkReport {
            id: hex_id(&status.id),
            dataset_id: hex_id(&status.dataset_id),
            dataset_name: status.dataset_name.clone(),
            block_range: BlocksReport::from(&status.block_range),
            state: state_name(status.state).into(),
            is_wanted: status.is_wanted,
            bytes: status.bytes_done,
            bytes_total: status.bytes_total,
            priority: status.priority.0,
            failed_tries: status.attempts,
            last_error: status.last_error.clone(),
            last_failure: status.last_failure.map(|kind| failure_name(kind).into()),
            next_try_ms: status.next_try_in.map(milliseconds),
            source: status.source.clone(),
            pins: status.pins,
            pinned_for_ms: status.pinned_for.map(milliseconds),
            path: status.path.as_deref().map_or_default(PathReport::new),
            leases: status.leases.clone(),
        }
    }
}

pub(crate) fn is_reachable(status: &ChunkStatus) -> bool {
    status.state != ChunkState::Away
}

/// Returns the sort key of a chunk in lists: dataset, block range, id.
pub fn sort_key(status: &ChunkStatus) -> ([u8; 32], u64, u64, [u8; 32]) {
    (status.dataset_id, status.block_range.start, status.block_range.end, status.id)
}

pub fn print_chunks(format: OutputFormat, reports: &[ChunkReport]) -> CommandResult<Exit> {
    print_rows(format, &["CHUNK", "DATASET", "BLOCKS", "STATE", "SIZE", "ERROR"], reports, cells)
}

fn cells(report: &ChunkReport) -> Vec<String> {
    let short =
        |id: &str| data_manager::data_chunk::parse_hex_id(id).map_or_else(String::new, |id| short_id(&id));
    let size = match report.bytes_total {
        Some(total) if total != report.bytes => {
            format!("{} of {}", show_bytes(report.bytes), show_bytes(total))
        }
        _ => show_bytes(report.bytes),
    };
    vec![
        short(&report.id),
        report.dataset_name.clone().unwrap_or_else(|| short(&report.dataset_id)),
        format_block_range(&report.block_range.range()),
        report.state.to_string(),
        size,
        report.last_error.clone().unwrap_or_default(),
    ]
}

/// Returns the name of a state, as [`StateName`](cli::args::StateName) parses it.
pub(crate) fn state_name(state: ChunkState) -> &'static str {
    match state {
        ChunkState::Queued => "queued",
        ChunkState::Failed => "failed",
        ChunkState::Staging => "staging",
        ChunkState::Ready => "ready",
        ChunkState::Retired => "retired",
        ChunkState::Removing => "removing",
        ChunkState::Away => "away",
        ChunkState::Partial => "partial",
        _ => "unknown",
    }
}

/// Returns the JSON name of a kind of download failure.
fn failure_name(kind: FailureKind) -> &'static str {
    match kind {
        FailureKind::Missing => "missing",
        FailureKind::Refused => "refused",
        FailureKind::Damaged => "damaged",
        FailureKind::NoRoom => DISK_FULL_FAILURE,
        FailureKind::Disk => "disk",
        FailureKind::Panicked => "panic",
        _ => "source",
    }
}

/// The JSON name of a download failure due to a full disk.
pub(crate) const DISK_FULL_FAILURE: &str = "no_room";
