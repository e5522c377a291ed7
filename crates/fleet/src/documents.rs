//! The JSON documents through which a fleet coordinates, under `fleet/` in its store. Each worker writes a
//! `Heartbeat`. A *planner* reads those, and writes a `Plan`, which assigns each worker its `Share` of the chunks. A
//! *copy* is one replica of a chunk on one worker.
//!
//! Other programs read the documents too, so their keys are a stable interface. Unknown keys are ignored, which
//! allows rolling upgrades of a fleet.

use std::collections::BTreeMap;

use chunk_store::Error;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use versioned::Format;

use crate::ranges::Ranges;

/// All documents share one version.
const FORMAT: Format = Format::new("fleet document", 1);

/// A worker's heartbeat. Only the worker itself writes it, and overwrites it periodically.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Heartbeat {
    /// The version of the format: 1.
    pub version: u32,
    /// The worker's name, which is also the name of the heartbeat object.
    pub name: String,
    /// Identifies the worker's local chunk store, so that two workers with the same name can be told apart.
    pub home: String,
    /// Changes with every heartbeat. Liveness is detected from this change, so no clocks are compared.
    #[serde(rename = "beat")]
    pub sequence: u64,
    /// When the heartbeat was written, by the worker's clock. For display only.
    pub unix_time: u64,
    /// How many bytes of chunks the worker may store.
    pub capacity: u64,
    /// The worker's failure domain. Workers in the same rack may fail together.
    pub rack: Option<String>,
    /// The URL at which the worker serves its chunks to query engines.
    pub address: Option<String>,
    /// The number of the plan that the worker follows, or 0 before its first plan.
    pub plan: u64,
    /// The manifest numbers of the worker's local chunks, by store URL.
    pub holds: BTreeMap<String, Ranges>,
    /// The total size of the local chunks in bytes, including partial downloads. Older workers omit this field and
    /// the following ones.
    #[serde(default)]
    pub stored: u64,
    /// The disk space that is still available for chunks, in bytes.
    #[serde(default)]
    pub free: Option<u64>,
    /// The codes of the worker's active health conditions.
    #[serde(default)]
    pub conditions: Vec<String>,
    /// The code of the condition that stops all of the worker's downloads, such as a full disk.
    #[serde(default)]
    pub halted_by: Option<String>,
    /// The manifest numbers of assigned chunks whose downloads have failed repeatedly, by store URL.
    #[serde(default)]
    pub failing: BTreeMap<String, Ranges>,
}

/// A summary of the fleet, which a planner publishes after each poll. With several planners, the last writer wins.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlannerStatus {
    /// The version of the format: 1.
    pub version: u32,
    /// Changes with every poll. A running planner is detected from this change, so no clocks are compared.
    #[serde(rename = "look")]
    pub poll_id: u64,
    /// The planner's poll interval, in milliseconds.
    pub every_ms: u64,
    /// The heartbeat timeout after which a worker counts as silent, in milliseconds.
    pub silent_after_ms: u64,
    /// The heartbeat timeout after which a worker's chunks are reassigned, in milliseconds.
    pub lost_after_ms: u64,
    /// The number of the plan that was in effect.
    pub plan: u64,
    /// Whether placement is suspended because too many workers are silent (see [`WorkerState::Silent`]).
    pub is_frozen: bool,
    /// The number of workers.
    pub workers: u64,
    /// The number of silent workers, not including lost ones.
    pub workers_silent: u64,
    /// The number of lost workers.
    pub workers_lost: u64,
    /// The number of chunk copies that no reachable worker has.
    pub copies_missing: u64,
    /// The missing copies that should have arrived by now. Copies of new chunks and of paused workers do not count.
    pub copies_overdue: u64,
    /// The number of copies that share a rack with another copy of their chunk, although other racks exist.
    #[serde(default)]
    pub copies_sharing: u64,
    /// The workers whose pending downloads have made no progress for a long time. Those downloads are reassigned.
    #[serde(default)]
    pub stalled: Vec<String>,
}

/// A placement: which worker should have which chunks. Plans are immutable, and numbered consecutively.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Plan {
    /// The version of the format: 1.
    pub version: u32,
    /// The number of the plan, starting at 1.
    pub number: u64,
    /// The stores whose chunks are distributed.
    pub stores: Vec<PlannedStore>,
    /// The workers, sorted by name.
    pub workers: Vec<PlannedWorker>,
    /// The number of copies that could not be assigned, because no worker has the capacity.
    #[serde(rename = "short")]
    pub copies_short: u64,
    /// The BLAKE3 digest of the plan's [`PlanChanges`] object, if one was written.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub changes: Option<String>,
}

/// The new shares and chunks of a plan, in a single object. A worker that tracks all chunk locations then needs only
/// one request per plan.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlanChanges {
    /// The format version.
    pub version: u32,
    /// The shares that were written for this plan, by worker name.
    pub shares: BTreeMap<String, Share>,
    /// The chunks that no earlier plan covered, by store URL.
    pub chunks: BTreeMap<String, NewChunks>,
}

/// The chunks that were added to a store since the previous plan.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewChunks {
    /// The number of the last manifest before these chunks.
    pub after: u64,
    /// The chunk directories, in manifest order. A manifest without a chunk has an empty path.
    pub paths: Vec<String>,
}

/// A store whose chunks are distributed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlannedStore {
    /// The URL of the store.
    pub url: String,
    /// The number of the last manifest that the plan covers.
    pub manifests: u64,
    /// The replication factors by block range. If several ranges overlap a chunk, the last one applies.
    pub copies: Vec<ReplicaRange>,
}

/// The replication factor for a range of blocks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaRange {
    /// The first block.
    pub from: u64,
    /// The block after the last one; `None` if the range has no end.
    pub before: Option<u64>,
    /// How many workers should have each chunk.
    pub copies: u32,
}

/// The replication factor for a block range of one dataset, or of all datasets.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicationRule {
    /// The dataset's name; `None` for all.
    pub dataset: Option<String>,
    /// The block range and its replication factor.
    #[serde(flatten)]
    pub range: ReplicaRange,
}

/// The replication settings of a fleet, as stored in `wishes.json`. If several rules match a chunk, the last one
/// applies.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicationRules {
    /// The version of the format: 1.
    pub version: u32,
    /// The rules, in order.
    pub copies: Vec<ReplicationRule>,
}

/// A worker's entry in a plan.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlannedWorker {
    /// The name of the worker.
    pub name: String,
    /// The worker's state when the plan was computed.
    pub state: WorkerState,
    /// The URL at which the worker serves its chunks to query engines and to other workers.
    #[serde(default)]
    pub address: Option<String>,
    /// The worker's share, or `None` if the share is empty.
    pub share: Option<ShareId>,
    /// Whether the worker is paused for maintenance. It then gets no new chunks, and its chunks are not reassigned
    /// while it is down.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_paused: bool,
}

/// The state of a worker in a plan.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum WorkerState {
    /// The worker sends heartbeats.
    #[default]
    Here,
    /// The worker's heartbeat is overdue. Readers use other workers, but the worker keeps its share.
    Silent,
    /// An operator is draining the worker, so its chunks move to other workers.
    Leaving,
    /// The worker was silent for so long that its chunks were reassigned.
    Lost,
}

/// Identifies a stored share. Later plans refer to an unchanged share by the same id, and do not rewrite it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShareId {
    /// The number of the plan that the share was written for.
    pub plan: u64,
    /// The BLAKE3 digest of the stored share.
    pub digest: String,
}

/// The chunks that a plan assigns to one worker. Each field has one set of manifest numbers per store, in the order
/// of [`Plan::stores`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Share {
    /// The version of the format: 1.
    pub version: u32,
    /// The chunks that the worker downloads and keeps.
    pub keeps: Vec<Ranges>,
    /// The chunks that the worker keeps only until other workers have them.
    pub hands_over: Vec<Ranges>,
    /// The chunks in `keeps` that another worker downloads from the store first. This worker then copies them from
    /// that peer, or falls back to the store after a timeout.
    #[serde(rename = "later", default, skip_serializing_if = "Vec::is_empty")]
    pub deferred: Vec<Ranges>,
}

impl ReplicaRange {
    /// Returns the range of all blocks, with this replication factor.
    pub fn all(copies: u32) -> ReplicaRange {
        ReplicaRange { from: 0, before: None, copies }
    }

    /// Returns whether the range overlaps the blocks `first..=last`.
    pub(crate) fn covers(&self, first: u64, last: u64) -> bool {
        self.from <= last && self.before.is_none_or(|before| first < before)
    }
}

impl PlannedStore {
    /// Returns the replication factor of a chunk with the blocks `first..=last`.
    pub fn copies_of(&self, first: u64, last: u64) -> u32 {
        let range = self.copies.iter().rev().find(|range| range.covers(first, last));
        range.map_or(0, |range| range.copies)
    }
}

impl Share {
    /// Returns an empty share for this many stores.
    pub(crate) fn empty(stores: usize) -> Share {
        let empty_lists = vec![Ranges::default(); stores];
        Share {
            version: FORMAT.newest,
            keeps: empty_lists.clone(),
            hands_over: empty_lists,
            deferred: Vec::new(),
        }
    }

    /// Returns how many chunks the worker should have.
    pub fn len(&self) -> u64 {
        self.keeps.iter().chain(&self.hands_over).map(Ranges::len).sum()
    }

    /// Returns whether the share has no chunks.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns how many of the share's chunks a worker lacks, according to its heartbeat. `stores` are the plan's
    /// stores.
    pub fn missing_at(&self, heartbeat: &Heartbeat, stores: &[PlannedStore]) -> u64 {
        let lists = stores.iter().zip(self.keeps.iter().zip(&self.hands_over));
        let missing = lists.map(|(store, (keeps, hands_over))| {
            let holds = heartbeat.holds.get(&store.url);
            let assigned_numbers = keeps.iter().chain(hands_over.iter());
            assigned_numbers.filter(|number| holds.is_none_or(|holds| !holds.contains(*number))).count()
                as u64
        });
        missing.sum()
    }
}

/// Serializes a document as JSON.
pub(crate) fn encode(document: &impl Serialize) -> Vec<u8> {
    let mut bytes = serde_json::to_vec_pretty(document).expect("numbers, texts and lists become JSON");
    bytes.push(b'\n');
    bytes
}

pub(crate) fn decode<T: DeserializeOwned>(name: &str, bytes: &[u8]) -> Result<T, Error> {
    FORMAT.decode(bytes).map_err(|error| Error::undecodable(name, error))
}
