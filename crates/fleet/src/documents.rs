//! The JSON documents below `fleet/`. Other programs read them too, so their fields are an interface. Unknown
//! fields are ignored, so that the machines of a fleet can be upgraded one after the other.

use std::collections::BTreeMap;

use chunk_store::Error;
use serde::de::{DeserializeOwned, Error as _};
use serde::{Deserialize, Deserializer, Serialize};

use crate::ranges::Ranges;

/// The version that this program writes, and the highest that it reads.
const VERSION: u32 = 1;

/// A worker's sign of life. Only the worker itself writes it, again and again.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Heartbeat {
    /// The version of the format: 1.
    #[serde(deserialize_with = "known_version")]
    pub version: u32,
    /// The worker's name, which is also that of the object.
    pub name: String,
    /// Identifies the hold that writes this, so that two workers with the same name can be distinguished.
    pub home: String,
    /// A number that changes with each sign, so that nobody has to compare clocks.
    #[serde(rename = "beat")]
    pub sequence: u64,
    /// When it was written, by the worker's clock. Only people use this.
    pub unix_time: u64,
    /// How many bytes of chunks it may keep.
    pub capacity: u64,
    /// Its rack. Workers in the same rack may fail together.
    pub rack: Option<String>,
    /// The URL at which engines read from it.
    pub address: Option<String>,
    /// The number of the plan that it follows; 0 before the first.
    pub plan: u64,
    /// The manifests of the chunks that it has, by the URL of their store.
    pub holds: BTreeMap<String, Ranges>,
    /// How many bytes its chunks take, including those that are being fetched. Earlier versions write neither
    /// this field nor the following ones.
    #[serde(default)]
    pub stored: u64,
    /// How many more bytes fit on its disks now.
    #[serde(default)]
    pub free: Option<u64>,
    /// The codes of the conditions in its status that need care.
    #[serde(default)]
    pub conditions: Vec<String>,
    /// The code of the condition that prevents it from taking more chunks.
    #[serde(default)]
    pub halted_by: Option<String>,
    /// Manifests of its share whose chunks it could not fetch after several attempts, by the URL of their
    /// store.
    #[serde(default)]
    pub failing: BTreeMap<String, Ranges>,
}

/// What a planner saw when it last looked. If there are several planners, it is from the last one that
/// looked.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlannerStatus {
    /// The version of the format: 1.
    #[serde(deserialize_with = "known_version")]
    pub version: u32,
    /// A number that changes with each look, so that nobody has to compare clocks.
    #[serde(rename = "look")]
    pub poll_id: u64,
    /// The time between two looks, in milliseconds.
    pub every_ms: u64,
    /// After how many milliseconds without a sign a worker counts as silent.
    pub silent_after_ms: u64,
    /// After how many milliseconds without a sign other workers fetch its chunks.
    pub lost_after_ms: u64,
    /// The number of the plan that was in effect.
    pub plan: u64,
    /// Whether so many workers were silent that nothing was decided.
    pub is_frozen: bool,
    /// The number of workers.
    pub workers: u64,
    /// How many of them were silent, without those that were lost.
    pub workers_silent: u64,
    /// How many of them were lost.
    pub workers_lost: u64,
    /// How many copies were out of reach, because no worker that gives signs had them.
    pub copies_missing: u64,
    /// How many of these belong to chunks that are no longer new, and should have arrived.
    pub copies_overdue: u64,
    /// How many copies were in the same rack as another copy of their chunk, although there are more racks.
    #[serde(default)]
    pub copies_sharing: u64,
    /// Workers that have chunks to fetch, but have received nothing for long. Other workers fetch these
    /// chunks.
    #[serde(default)]
    pub stalled: Vec<String>,
}

/// Which worker should have which chunks. A plan is written once, and the next one has the next number.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Plan {
    /// The version of the format: 1.
    #[serde(deserialize_with = "known_version")]
    pub version: u32,
    /// The number of the plan, from 1 on.
    pub number: u64,
    /// The stores whose chunks are distributed.
    pub stores: Vec<PlannedStore>,
    /// The workers, in the order of their names.
    pub workers: Vec<PlannedWorker>,
    /// How many copies are missing because no worker has room for them.
    #[serde(rename = "short")]
    pub copies_short: u64,
    /// The BLAKE3 of its [`PlanChanges`], if they are in one object.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub changes: Option<String>,
}

/// What a plan changes: its new shares and chunks. Workers that need all of them read this one object.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlanChanges {
    /// The format version.
    #[serde(deserialize_with = "known_version")]
    pub version: u32,
    /// The shares that were written for this plan, by the names of their workers.
    pub shares: BTreeMap<String, Share>,
    /// The chunks that no plan has named before, by the URL of their store.
    pub chunks: BTreeMap<String, NewChunks>,
}

/// The new chunks of a store.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewChunks {
    /// The number of the last manifest before them.
    pub after: u64,
    /// Their directories, in the order of their manifests.
    pub paths: Vec<String>,
}

/// A store whose chunks are distributed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlannedStore {
    /// The URL of the store.
    pub url: String,
    /// How many of its manifests the plan covers.
    pub manifests: u64,
    /// How many copies are wanted. If several wishes cover a chunk, the last one counts.
    pub copies: Vec<ReplicaRange>,
}

/// How many copies are wanted of a range of blocks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaRange {
    /// The first block.
    pub from: u64,
    /// The block after the last one; `None` if the range has no end.
    pub before: Option<u64>,
    /// How many workers should have each chunk.
    pub copies: u32,
}

/// How many copies are wanted, for one dataset or for all.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicationRule {
    /// The dataset's name; `None` for all.
    pub dataset: Option<String>,
    /// The blocks, and their copies.
    #[serde(flatten)]
    pub range: ReplicaRange,
}

/// How many copies a fleet should have. If several rules cover a chunk, the last one counts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicationRules {
    /// The version of the format: 1.
    #[serde(deserialize_with = "known_version")]
    pub version: u32,
    /// The rules, in order.
    pub copies: Vec<ReplicationRule>,
}

/// A worker in a plan.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlannedWorker {
    /// The name of the worker.
    pub name: String,
    /// Whether it can be relied on.
    pub state: WorkerState,
    /// The URL at which engines and other workers read from it.
    #[serde(default)]
    pub address: Option<String>,
    /// Its share; `None` if that is empty.
    pub share: Option<ShareId>,
    /// Whether it is in maintenance. Then it gets no chunks, and none are moved because it is away.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_paused: bool,
}

/// The state of a worker in a plan.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum WorkerState {
    /// It works.
    #[default]
    Here,
    /// It has given no sign for a while. Readers use other workers, and it keeps its share.
    Silent,
    /// It was asked to give all its chunks away.
    Leaving,
    /// It was silent for so long that other workers took over its chunks.
    Lost,
}

/// Identifies a stored share. A share that does not change is not written again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShareId {
    /// The plan that it was written for.
    pub plan: u64,
    /// The BLAKE3 of its bytes.
    pub digest: String,
}

/// The chunks that a worker should have: the numbers of their manifests, for each store of the plan in order.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Share {
    /// The version of the format: 1.
    #[serde(deserialize_with = "known_version")]
    pub version: u32,
    /// The chunks that it fetches and keeps.
    pub keeps: Vec<Ranges>,
    /// The chunks that it keeps until other workers have them.
    pub hands_over: Vec<Ranges>,
    /// The chunks in `keeps` that another worker fetches from the store first. This worker gets them from
    /// there, or after a while from the store as well.
    #[serde(rename = "later", default, skip_serializing_if = "Vec::is_empty")]
    pub deferred: Vec<Ranges>,
}

impl ReplicaRange {
    /// Returns a wish for this many copies of every chunk.
    pub fn all(copies: u32) -> ReplicaRange {
        ReplicaRange { from: 0, before: None, copies }
    }

    /// Whether it applies to a chunk with these blocks, `last` included.
    pub(crate) fn covers(&self, first: u64, last: u64) -> bool {
        self.from <= last && self.before.is_none_or(|before| first < before)
    }
}

impl PlannedStore {
    /// Returns how many workers should have a chunk with these blocks.
    pub fn copies_of(&self, first: u64, last: u64) -> u32 {
        let range = self.copies.iter().rev().find(|range| range.covers(first, last));
        range.map_or(0, |range| range.copies)
    }
}

impl Share {
    /// Returns an empty share for this many stores.
    pub(crate) fn empty(stores: usize) -> Share {
        let empty_lists = vec![Ranges::default(); stores];
        Share { version: VERSION, keeps: empty_lists.clone(), hands_over: empty_lists, deferred: Vec::new() }
    }

    /// Returns how many chunks the worker should have.
    pub fn len(&self) -> u64 {
        self.keeps.iter().chain(&self.hands_over).map(Ranges::len).sum()
    }

    /// Returns true if there are none.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns how many of them the worker does not have. `stores` are those of the plan.
    pub fn missing_at(&self, heartbeat: &Heartbeat, stores: &[PlannedStore]) -> u64 {
        let lists = stores.iter().zip(self.keeps.iter().zip(&self.hands_over));
        let missing = lists.map(|(store, (keeps, hands_over))| {
            let holds = heartbeat.holds.get(&store.url);
            let all = keeps.iter().chain(hands_over.iter());
            all.filter(|number| holds.is_none_or(|holds| !holds.contains(*number))).count() as u64
        });
        missing.sum()
    }
}

/// Returns the bytes of a document.
pub(crate) fn encode(document: &impl Serialize) -> Vec<u8> {
    let mut bytes = serde_json::to_vec_pretty(document).expect("numbers, texts and lists become JSON");
    bytes.push(b'\n');
    bytes
}

pub(crate) fn decode<T: DeserializeOwned>(name: &str, bytes: &[u8]) -> Result<T, Error> {
    serde_json::from_slice(bytes).map_err(|error| Error::damaged(name, format!("it cannot be read: {error}")))
}

/// Reads the version of a document, and refuses one that this program does not know.
fn known_version<'de, D: Deserializer<'de>>(deserializer: D) -> Result<u32, D::Error> {
    match u32::deserialize(deserializer)? {
        version @ 1..=VERSION => Ok(version),
        version => {
            let what = format!("version {version} is not known; this program reads {VERSION}");
            Err(D::Error::custom(what))
        }
    }
}
