//! The reports on a server's streams and tables. The API sends them, and the web page and the commands show them.

use quantity::milliseconds;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use streams::{ConsumerState, NamedStream, Stream, StreamStats, table_of};

/// A server's named streams.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct StreamsReport {
    /// The namespace of their tables.
    pub namespace: String,
    /// The URL of the store that contains their tables.
    pub store: String,
    /// The directory that contains their logs.
    pub dir: String,
    /// The free space on that directory's disk.
    pub free_bytes: Option<u64>,
    /// The address of the Iceberg catalog.
    pub engines: Option<String>,
    /// The Kafka address.
    pub kafka: Option<String>,
    /// The address set by `--postgres`.
    pub postgres: Option<String>,
    /// Whether the catalog requires one of the server's `--keys`.
    pub needs_key: bool,
    /// Whether writes are acknowledged only after they reach the bucket.
    #[serde(default)]
    pub waits_for_bucket: bool,
    /// The replication lag: the age of the oldest change that is not in the bucket. Null if the store is a directory.
    #[serde(default)]
    pub journal_behind_ms: Option<u64>,
    /// Settings that may not do what the operator expects. They do not affect health.
    #[serde(default)]
    pub warnings: Vec<String>,
    pub streams: Vec<StreamRow>,
    /// Whether the token may read only some streams. Omitted if false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_partial: bool,
    /// The views. Omitted if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub views: Vec<crate::reports::views::ViewReport>,
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct StreamRow {
    pub name: String,
    /// The table name, qualified with the namespace.
    pub table: String,
    /// Null until the store has been read, and while the log is unreadable.
    pub rows: Option<u64>,
    /// Records per second over the last minute.
    pub rate: f64,
    /// Records per minute over the last hour, oldest first, since the server started. Returned only on request.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub last_hour: Vec<u64>,
    /// The number of records that are visible in the table but not yet in the store.
    pub unsealed: u64,
    /// The age of the oldest unsealed record.
    pub lag_ms: Option<u64>,
    /// The size of the table's files in the store.
    pub bytes: u64,
    /// The size of the replaced and expired files that wait for deletion. Null if the store is a bucket.
    pub pending_deletion_bytes: Option<u64>,
    /// The number of chunks that contain these files.
    pub(crate) chunks: usize,
    /// The number of values that are stored in `_rest` or `_raw` instead of a column.
    pub misfits: u64,
    /// The number of consumers, excluding the sealer.
    pub consumer_count: usize,
    /// The consumer with the highest lag.
    pub slowest_consumer: Option<ConsumerReport>,
}

#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct ConsumerReport {
    pub name: String,
    /// The last record that the consumer has committed.
    position: Option<u64>,
    /// The number of records after the consumer's position.
    pub lag: u64,
    /// The age of the oldest of these records.
    pub lag_ms: Option<u64>,
}

/// A table that a plan defines for a log.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct PlannedTable {
    /// The table name, qualified with the dataset name.
    pub table: String,
    /// The row count, which may be a few seconds old. Null until the store has been read.
    pub rows: Option<u64>,
    /// The number of the dataset's records that are not yet in the store.
    pub unsealed: u64,
}

impl StreamRow {
    pub fn new(stream: &NamedStream, namespace: &str) -> StreamRow {
        let StreamStats {
            rows,
            rate,
            last_hour,
            unsealed,
            unsealed_age: waits,
            dead_bytes,
            bytes,
            chunks,
            misfits,
            consumers,
            slowest,
            ..
        } = stream.stats();
        StreamRow {
            name: stream.name().to_owned(),
            table: format!("{namespace}.{}", table_of(stream.name())),
            rows,
            rate,
            last_hour,
            unsealed,
            lag_ms: waits.map(milliseconds),
            bytes,
            chunks,
            misfits,
            pending_deletion_bytes: dead_bytes,
            consumer_count: consumers,
            slowest_consumer: slowest.into_iter().next().map(ConsumerReport::from),
        }
    }
}

impl From<ConsumerState> for ConsumerReport {
    fn from(ConsumerState { status, lag_time: waits }: ConsumerState) -> ConsumerReport {
        let position = status.position.map(rtrans::TransId::get);
        ConsumerReport { name: status.name, position, lag: status.lag, lag_ms: waits.map(milliseconds) }
    }
}

impl PlannedTable {
    /// Returns the tables of all plans of a log. Internal tables such as `_rejected` are omitted while they are empty.
    pub fn list(stream: &Stream) -> Vec<PlannedTable> {
        let backlogs = stream.backlogs();
        let mut tables = Vec::new();
        for output in stream.outputs() {
            let Some(plan) = output.known_plan() else { continue };
            let unsealed = backlogs
                .iter()
                .find(|backlog| backlog.dataset == plan.dataset)
                .map_or(0, |backlog| backlog.records);
            let shown = output
                .row_counts()
                .into_iter()
                .filter(|(name, rows)| !name.starts_with('_') || *rows > Some(0));
            tables.extend(shown.map(|(name, rows)| PlannedTable {
                table: format!("{}.{name}", plan.dataset),
                rows,
                unsealed,
            }));
        }
        tables
    }
}
