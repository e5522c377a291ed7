//! `TableMetadata`: Iceberg's table metadata, of both a live table and a table in the store. Pure.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::iceberg::schema::Schema;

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
    pub(super) properties: BTreeMap<String, String>,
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

/// What a snapshot has done to its parent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Operation {
    /// A chunk was sealed.
    Append,
    /// Chunks were compacted.
    Replace,
    /// Rows were erased, or rewritten for a pin. No earlier snapshot may stay.
    Overwrite,
    /// Chunks have expired, or were lost.
    Delete,
}

/// A number of data files, with their rows and bytes.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Totals {
    pub(super) files: u64,
    pub(super) rows: u64,
    pub(super) bytes: u64,
}

impl Operation {
    fn name(self) -> &'static str {
        match self {
            Operation::Append => "append",
            Operation::Replace => "replace",
            Operation::Overwrite => "overwrite",
            Operation::Delete => "delete",
        }
    }
}

impl std::iter::Sum for Totals {
    fn sum<I: Iterator<Item = Totals>>(all: I) -> Totals {
        all.fold(Totals::default(), |sum, next| Totals {
            files: sum.files + next.files,
            rows: sum.rows + next.rows,
            bytes: sum.bytes + next.bytes,
        })
    }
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
    /// Returns the totals of the current snapshot.
    pub(super) fn totals(&self) -> Totals {
        let count = |key: &str| self.snapshots.last()?.summary.get(&format!("total-{key}"))?.parse().ok();
        let [files, rows, bytes] = Totals::default().by_key().map(|(key, _)| count(key).unwrap_or(0));
        Totals { files, rows, bytes }
    }

    /// Makes `schema` the current one. It gets the next id, unless it has the same fields, and returns with its id.
    pub(super) fn adopt_schema(&mut self, mut schema: Schema) -> Schema {
        let is_same = self.schemas.last().is_some_and(|last| last.get("fields") == schema.json.get("fields"));
        schema.id = self.current_schema_id + u32::from(!is_same && !self.schemas.is_empty());
        if let Some(id) = schema.json.get_mut("schema-id") {
            *id = schema.id.into();
        }
        if is_same {
            self.schemas.pop();
        }
        self.add_schema(&schema);
        schema
    }

    /// Makes `schema` the current one, with its own id.
    pub(super) fn add_schema(&mut self, schema: &Schema) {
        self.current_schema_id = schema.id;
        self.schemas.push(schema.json.clone());
        self.last_column_id = self.last_column_id.max(schema.last_column);
        if let Some(names) = &schema.name_mapping {
            self.properties.insert("schema.name-mapping.default".to_owned(), names.clone());
        }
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

    /// Returns the metadata of a table whose snapshots are all open to time travel.
    pub(super) fn encode(&self) -> Vec<u8> {
        self.to_json(self.snapshots.last().map(|current| current.id), &self.snapshots)
            .to_string()
            .into_bytes()
    }

    /// Returns the metadata of a table on which time travel fails. Most engines look for an earlier time in the snapshot
    /// log, which is empty. `DuckDB` looks among all snapshots, and finds `placeholder`.
    pub(super) fn without_history(mut self, placeholder: Snapshot) -> Value {
        let current = self.snapshots.last().map(|current| current.id);
        self.snapshots.reverse();
        self.snapshots.push(placeholder);
        self.to_json(current, &[])
    }

    /// Adds the fields that are constant, or follow from the snapshots.
    fn to_json(&self, current: Option<u64>, snapshot_log: &[Snapshot]) -> Value {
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
            "snapshot-log": snapshot_log.iter().map(entry).collect::<Value>(),
            "refs": {"main": {"snapshot-id": current, "type": "branch"}}
        });
        let mut json = json!(self);
        if let (Value::Object(fields), Value::Object(derived)) = (&mut json, derived) {
            fields.extend(derived);
        }
        json
    }
}
