//! The status report of the data manager: its health conditions, chunks, data directories and sources.

use data_manager::DataManagerImpl;
use data_manager::data_chunk::hex_id;
use data_manager::status::{ChunkState, ChunkStatus, DataDirStatus, SourceStatus, Totals};
use quantity::milliseconds;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::health::Health;
use crate::health::condition::HealthCondition;
use crate::reports::chunk::{BlocksReport, ChunkReport, sort_key};
use crate::reports::path::PathReport;

/// The maximum length of each list in `StatusReport`. The count beside a list includes the omitted rows.
const ROWS_MAX: usize = 1000;

/// The state of the chunks, disks and sources. Later versions may add fields, and keep the meaning of these.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[expect(missing_docs, reason = "doc comments are part of the OpenAPI document")]
pub struct StatusReport {
    pub is_well: bool,
    pub troubles: Vec<HealthCondition>,
    /// The facilities that the server's system lacks, such as a sandbox for queries. They do not affect health.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    pub chunks: ChunkCounts,
    pub data_dirs: Vec<DataDirReport>,
    pub datasets: Vec<DatasetCoverage>,
    /// The first chunks that are wanted, but not here, in the order of dataset and block.
    pub missing: Vec<ChunkReport>,
    pub missing_chunks: usize,
    pub sources: Vec<SourceReport>,
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "Counts")]
#[expect(missing_docs, reason = "doc comments are part of the OpenAPI document")]
pub struct ChunkCounts {
    pub ready: u64,
    pub ready_bytes: u64,
    pub queued: u64,
    pub staging: u64,
    pub failed: u64,
    pub away: u64,
    pub retired: u64,
    pub removing: u64,
    /// Chunks of which an earlier download has left parts, and the bytes that have arrived of them.
    #[serde(default)]
    pub partial: u64,
    #[serde(default)]
    pub partial_bytes: u64,
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[expect(missing_docs, reason = "doc comments are part of the OpenAPI document")]
pub struct DataDirReport {
    #[serde(flatten)]
    pub path: PathReport,
    pub ready_bytes: u64,
    pub staged_bytes: u64,
    pub free_bytes: u64,
    /// Why downloads into it are paused, if they are.
    pub(crate) paused: Option<String>,
    pub(crate) until_restart: bool,
}

/// The blocks of a dataset that can be read.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "BlocksHere")]
#[expect(missing_docs, reason = "doc comments are part of the OpenAPI document")]
pub struct DatasetCoverage {
    pub dataset_id: String,
    pub dataset_name: Option<String>,
    /// The first ranges of blocks.
    pub blocks: Vec<BlocksReport>,
    /// The number of all ranges.
    pub(crate) ranges: usize,
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[expect(missing_docs, reason = "doc comments are part of the OpenAPI document")]
pub struct SourceReport {
    source: String,
    successes: u64,
    failures: u64,
    last_error: Option<String>,
    /// How long no more requests are sent to it, after failures.
    closed_for_ms: Option<u64>,
    connections: u32,
    answered_ago_ms: Option<u64>,
}

impl StatusReport {
    /// Builds the report from the current state of the data manager.
    pub fn collect(manager: &DataManagerImpl, health: &Health) -> StatusReport {
        let totals = manager.totals();
        let data_dirs = manager.data_dirs();
        let sources = manager.sources();
        let conditions = health.conditions(manager);
        let mut missing: Vec<ChunkStatus> = manager.statuses_unready();
        missing.retain(is_missing);
        missing.sort_by_key(sort_key);
        StatusReport {
            is_well: conditions.is_empty(),
            troubles: conditions,
            warnings: health.components().map_or_default(|components| components.warnings()),
            chunks: ChunkCounts::new(&totals, &manager.partial_chunks()),
            data_dirs: data_dirs.iter().map(DataDirReport::new).collect(),
            datasets: manager.datasets().iter().map(|id| DatasetCoverage::new(manager, id)).collect(),
            missing_chunks: missing.len(),
            missing: missing.iter().take(ROWS_MAX).map(ChunkReport::new).collect(),
            sources: sources.into_iter().map(SourceReport::new).collect(),
        }
    }
}

/// For a chunk that is not ready, returns whether the status report lists it as missing: the hold wants to download it,
/// or it was downloaded and its files are now unreachable.
pub fn is_missing(status: &ChunkStatus) -> bool {
    status.is_wanted || status.state == ChunkState::Away
}

impl ChunkCounts {
    fn new(totals: &Totals, partial: &[ChunkStatus]) -> ChunkCounts {
        let Totals { ready, ready_bytes, queued, staging, failed, away, retired, removing, .. } = *totals;
        let partial_bytes = partial.iter().map(|status| status.bytes_done).fold(0, u64::saturating_add);
        let partial = partial.len() as u64;
        ChunkCounts {
            ready,
            ready_bytes,
            queued,
            staging,
            failed,
            away,
            retired,
            removing,
            partial,
            partial_bytes,
        }
    }
}

impl DataDirReport {
    fn new(status: &DataDirStatus) -> DataDirReport {
        DataDirReport {
            path: PathReport::new(&status.path),
            ready_bytes: status.ready_bytes,
            staged_bytes: status.staged_bytes,
            free_bytes: status.free_bytes,
            paused: status.paused.clone(),
            until_restart: status.until_restart,
        }
    }
}

impl DatasetCoverage {
    /// Reports the locally available block ranges of the dataset with this id.
    pub fn new(manager: &DataManagerImpl, dataset: &[u8; 32]) -> DatasetCoverage {
        let ranges = manager.coverage(*dataset);
        DatasetCoverage {
            dataset_id: hex_id(dataset),
            dataset_name: manager.dataset_name(*dataset),
            blocks: ranges.iter().take(ROWS_MAX).map(BlocksReport::from).collect(),
            ranges: ranges.len(),
        }
    }
}

impl SourceReport {
    fn new(status: SourceStatus) -> SourceReport {
        SourceReport {
            source: status.source,
            successes: status.successes,
            failures: status.failures,
            last_error: status.last_error,
            closed_for_ms: status.closed_for.map(milliseconds),
            connections: status.connections,
            answered_ago_ms: status.answered_ago.map(milliseconds),
        }
    }
}
