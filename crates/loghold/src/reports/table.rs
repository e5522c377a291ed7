//! The reports on a server's streams and tables. The API sends them, and the web page and the commands show them.

use quantity::milliseconds;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use streams::{ConsumerState, NamedStream, Stream, StreamStats, table_of};

/// The named streams of a daemon.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub(crate) struct StreamsReport {
    /// The namespace of their tables.
    pub(crate) namespace: String,
    /// The URL of the store that has their tables.
    pub(crate) store: String,
    /// The directory that has their logs.
    pub(crate) dir: String,
    /// The room on the disk of that directory.
    pub(crate) free_bytes: Option<u64>,
    /// The address of the Iceberg catalog.
    pub(crate) engines: Option<String>,
    /// The address for Kafka's clients.
    pub(crate) kafka: Option<String>,
    /// The address of the port of `--postgres`.
    pub(crate) postgres: Option<String>,
    /// Whether the catalog asks for one of the daemon's `--keys`.
    pub(crate) needs_key: bool,
    /// Whether answers wait for the bucket.
    #[serde(default)]
    pub(crate) waits_for_bucket: bool,
    /// How long the oldest change has waited that is not in the bucket. Null if the store is a directory.
    #[serde(default)]
    pub(crate) journal_behind_ms: Option<u64>,
    /// Settings that may not do what the operator expects. They do not affect health.
    #[serde(default)]
    pub(crate) warnings: Vec<String>,
    pub(crate) streams: Vec<StreamRow>,
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub(crate) struct StreamRow {
    pub(crate) name: String,
    /// Its table, with the namespace.
    pub(crate) table: String,
    /// Null while the store was not read, and while the log cannot be read.
    pub(crate) rows: Option<u64>,
    /// The records a second in the last minute.
    pub(crate) rate: f64,
    /// The records of each minute of the last hour, oldest first, since the daemon's start. It is only sent on request.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) last_hour: Vec<u64>,
    /// The records that are in the table, but not in the store yet.
    pub(crate) unsealed: u64,
    /// How long the first of them has waited.
    pub(crate) lag_ms: Option<u64>,
    /// The size of its files in the store.
    pub(crate) bytes: u64,
    /// The size of the replaced and expired files that wait for deletion. Null if the store is a bucket.
    pub(crate) pending_deletion_bytes: Option<u64>,
    /// How many chunks these files are in.
    pub(crate) chunks: usize,
    /// How many values are in no column, but in `_rest` or `_raw`.
    pub(crate) misfits: u64,
    /// How many consumers it has, besides its sealer.
    pub(crate) consumer_count: usize,
    /// The consumer for which the most records wait.
    pub(crate) slowest_consumer: Option<ConsumerReport>,
}

#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
pub(crate) struct ConsumerReport {
    pub(crate) name: String,
    /// The last record that the consumer no longer needs.
    position: Option<u64>,
    /// The number of records that wait for the consumer.
    pub(crate) lag: u64,
    /// How long the first of them has waited.
    pub(crate) lag_ms: Option<u64>,
}

/// A table that a plan makes of a log.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub(crate) struct PlannedTable {
    /// Its name, after that of its dataset.
    pub(crate) table: String,
    /// Its rows as they were some seconds ago. Null while the store was not read.
    pub(crate) rows: Option<u64>,
    /// The records of its dataset that are not in the store yet.
    pub(crate) unsealed: u64,
}

impl StreamRow {
    pub(crate) fn new(stream: &NamedStream, namespace: &str) -> StreamRow {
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
    pub(crate) fn list(stream: &Stream) -> Vec<PlannedTable> {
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
