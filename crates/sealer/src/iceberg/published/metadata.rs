//! `TableMetadata`: Iceberg's table metadata, as Loghold writes it into a store and reads it back. Pure.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::iceberg::published::history::{Operation, Position};
use crate::iceberg::schema::Schema;

/// The table property that has the [`Position`] as JSON. Metadata without it is another program's, or that of an
/// earlier version.
const POSITION: &str = "loghold.position";

/// Each reader parses all snapshots.
const SNAPSHOTS_MAX: usize = 2000;

/// The default of Iceberg's `write.metadata.previous-versions-max`.
const LOGGED_VERSIONS_MAX: usize = 100;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) struct TableMetadata {
    pub(super) table_uuid: String,
    pub(super) location: String,
    pub(super) last_sequence_number: u64,
    pub(super) last_updated_ms: u64,
    last_column_id: u32,
    current_schema_id: u32,
    schemas: Vec<Value>,
    properties: BTreeMap<String, String>,
    /// Each is the parent of the next, and the last one is current.
    pub(super) snapshots: Vec<Snapshot>,
    metadata_log: Vec<LoggedVersion>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) struct Snapshot {
    #[serde(rename = "snapshot-id")]
    pub(super) id: u64,
    #[serde(rename = "parent-snapshot-id", default, skip_serializing_if = "Option::is_none")]
    pub(super) parent: Option<u64>,
    pub(super) sequence_number: u64,
    pub(super) timestamp_ms: u64,
    pub(super) manifest_list: String,
    pub(super) schema_id: u32,
    pub(super) summary: BTreeMap<String, String>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
struct LoggedVersion {
    timestamp_ms: u64,
    metadata_file: String,
}

/// A number of data files, with their rows and bytes.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Totals {
    pub(super) files: u64,
    pub(super) rows: u64,
    pub(super) bytes: u64,
}

impl Totals {
    fn by_key(self) -> [(&'static str, u64); 3] {
        [("data-files", self.files), ("records", self.rows), ("files-size", self.bytes)]
    }
}

/// Returns the summary of a snapshot that adds `added` to `parent`, and then has `total`.
pub(super) fn summary(
    operation: Operation,
    parent: Totals,
    added: Totals,
    total: Totals,
) -> BTreeMap<String, String> {
    let mut summary = BTreeMap::from([("operation".to_owned(), operation.name().to_owned())]);
    for (((key, total), (_, added)), (_, before)) in
        total.by_key().into_iter().zip(added.by_key()).zip(parent.by_key())
    {
        summary.insert(format!("total-{key}"), total.to_string());
        summary.insert(format!("added-{key}"), added.to_string());
        let verb = if key == "files-size" { "removed" } else { "deleted" };
        summary.insert(format!("{verb}-{key}"), (before + added).saturating_sub(total).to_string());
    }
    for key in ["delete-files", "position-deletes", "equality-deletes"] {
        summary.insert(format!("total-{key}"), "0".to_owned());
    }
    summary
}

impl TableMetadata {
    /// Returns `None` unless it has a [`Position`].
    pub(super) fn decode(bytes: &[u8]) -> Option<TableMetadata> {
        serde_json::from_slice::<TableMetadata>(bytes).ok().filter(|metadata| metadata.position().is_some())
    }

    pub(super) fn position(&self) -> Option<Position> {
        serde_json::from_str(self.properties.get(POSITION)?).ok()
    }

    pub(super) fn set_position(&mut self, position: &Position) {
        self.properties.insert(POSITION.to_owned(), json!(position).to_string());
        // No engine may delete a file, even with credentials that allow it.
        self.properties.insert("gc.enabled".to_owned(), "false".to_owned());
    }

    /// Returns the totals of the current snapshot.
    pub(super) fn totals(&self) -> Totals {
        let count = |key: &str| self.snapshots.last()?.summary.get(&format!("total-{key}"))?.parse().ok();
        let [files, rows, bytes] = Totals::default().by_key().map(|(key, _)| count(key).unwrap_or(0));
        Totals { files, rows, bytes }
    }

    /// Makes `schema` the current one. It gets the next id, unless it has the same fields, and returns with its id.
    pub(super) fn adopt_schema(&mut self, mut schema: Schema) -> Schema {
        let is_same = self.schemas.last().is_some_and(|last| last.get("fields") == schema.json.get("fields"));
        self.current_schema_id += u32::from(!is_same && !self.schemas.is_empty());
        schema.id = self.current_schema_id;
        if let Some(id) = schema.json.get_mut("schema-id") {
            *id = schema.id.into();
        }
        if !is_same {
            self.schemas.push(schema.json.clone());
        }
        self.last_column_id = self.last_column_id.max(schema.last_column);
        if let Some(names) = &schema.name_mapping {
            self.properties.insert("schema.name-mapping.default".to_owned(), names.clone());
        }
        schema
    }

    /// Notes that the next version replaces this one, which is stored at `url`.
    pub(super) fn log_version(&mut self, url: String) {
        self.metadata_log.push(LoggedVersion { timestamp_ms: self.last_updated_ms, metadata_file: url });
    }

    /// Removes the snapshots before the one that was current at the sequence number `sequence`, and what only they need.
    pub(super) fn expire_before(&mut self, sequence: u64) {
        let expired =
            self.snapshots.partition_point(|snapshot| snapshot.sequence_number <= sequence).saturating_sub(1);
        self.snapshots.drain(..expired.max(self.snapshots.len().saturating_sub(SNAPSHOTS_MAX)));

        let Some(oldest) = self.snapshots.first() else { return };
        let is_used =
            |schema: &Value| schema.get("schema-id").and_then(Value::as_u64) >= Some(oldest.schema_id.into());
        self.schemas.retain(is_used);
        self.metadata_log.retain(|version| version.timestamp_ms >= oldest.timestamp_ms);
        self.metadata_log.drain(..self.metadata_log.len().saturating_sub(LOGGED_VERSIONS_MAX));
    }

    /// Removes the versions that are to be deleted from the log, by their URLs.
    pub(super) fn forget_versions(&mut self, is_deleted: impl Fn(&str) -> bool) {
        self.metadata_log.retain(|version| !is_deleted(&version.metadata_file));
    }

    /// Returns the metadata with the fields that follow from the others.
    pub(super) fn encode(&self) -> Vec<u8> {
        let current = self.snapshots.last().map(|snapshot| snapshot.id);
        let entry =
            |snapshot: &Snapshot| json!({"snapshot-id": snapshot.id, "timestamp-ms": snapshot.timestamp_ms});
        let derived = json!({
            "format-version": 2,
            "default-spec-id": 0,
            "partition-specs": [{"spec-id": 0, "fields": []}],
            "last-partition-id": 999,
            "default-sort-order-id": 0,
            "sort-orders": [{"order-id": 0, "fields": []}],
            "current-snapshot-id": current,
            "snapshot-log": self.snapshots.iter().map(entry).collect::<Value>(),
            "refs": {"main": {"snapshot-id": current, "type": "branch"}}
        });
        let mut json = json!(self);
        if let (Value::Object(fields), Value::Object(derived)) = (&mut json, derived) {
            fields.extend(derived);
        }
        json.to_string().into_bytes()
    }
}
