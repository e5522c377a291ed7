//! An in-memory store that injects each process's faults, and checks every manifest when it is written.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::sync::{Arc, Mutex, MutexGuard};

use arrow_array::cast::AsArray;
use bytes::Bytes;
use chunk_store::object_store::ObjectStoreExt;
use chunk_store::object_store::memory::InMemory;
use chunk_store::{Created, Error, Manifest, ManifestChain, Place, Store};
use futures_util::FutureExt;
use parquet::arrow::arrow_reader::ParquetRecordBatchReaderBuilder;

use crate::turns::{Fate, Gate};

pub(crate) const URL: &str = "memory://store";
pub(crate) const FILE: &str = "records.parquet";

pub(crate) type Objects = Arc<Mutex<BTreeMap<String, Bytes>>>;

/// The objects. Cloning is cheap.
#[derive(Clone, Debug, Default)]
pub(crate) struct Bucket {
    pub(crate) objects: Objects,
    /// The files of the chunks once more, for engines that list them.
    pub(crate) listed: Arc<InMemory>,
    sealed: Arc<Mutex<Sealed>>,
    /// `None` for the operator and the checks, whose requests are never interrupted.
    gate: Option<Gate>,
}

/// What the manifests of the store say.
#[derive(Clone, Debug, Default)]
pub(crate) struct Sealed {
    /// The sealed records in order. Each record's content is a number that no other has.
    pub(crate) records: Vec<u64>,
    /// The ids of the chunks that were replaced.
    pub(crate) dead: HashSet<String>,
    pub(crate) compactions: u64,
    pub(crate) chunks: u64,
}

impl Bucket {
    pub(crate) fn store(&self) -> Store {
        Store::of(URL, Arc::new(Bucket { gate: None, ..self.clone() }))
    }

    /// Returns the store of one process.
    pub(crate) fn store_behind(&self, gate: &Gate) -> Store {
        Store::of(URL, Arc::new(Bucket { gate: Some(gate.clone()), ..self.clone() }))
    }

    pub(crate) fn objects(&self) -> MutexGuard<'_, BTreeMap<String, Bytes>> {
        self.objects.lock().unwrap()
    }

    pub(crate) fn sealed(&self) -> MutexGuard<'_, Sealed> {
        self.sealed.lock().unwrap()
    }

    /// Returns the chain as a new reader finds it.
    pub(crate) fn chain(&self) -> ManifestChain {
        let mut chain = ManifestChain::of(&self.store());
        chain.refresh().unwrap_or_else(|error| panic!("the store is ruined: {error}"));
        chain
    }

    fn published(&self, manifest: &Manifest) {
        let mut sealed = self.sealed();
        let records = rows(self.objects()[&manifest.object_name(FILE)].clone());
        if manifest.replaces.is_empty() {
            let known: BTreeSet<&u64> = sealed.records.iter().collect();
            assert!(
                records.iter().all(|record| !known.contains(record)),
                "records are sealed twice: {records:?}"
            );
            sealed.records.extend(records);
            sealed.chunks += 1;
        } else {
            assert!(
                sealed.records.windows(records.len()).any(|run| run == records),
                "a compaction changes rows"
            );
            let is_new = manifest.replaces.iter().all(|id| sealed.dead.insert(id.clone()));
            assert!(is_new, "the store is ruined: a chunk is replaced twice");
            sealed.compactions += 1;
        }
    }

    fn request<T>(&self, work: impl FnOnce() -> T) -> Result<T, Error> {
        through(self.gate.as_ref(), work)
    }
}

impl Place for Bucket {
    fn put(&self, name: &str, bytes: Bytes) -> Result<(), Error> {
        self.request(|| {
            if name.starts_with("chunks/") {
                self.listed.put(&name.into(), bytes.clone().into()).now_or_never().unwrap().unwrap();
            }
            self.objects().insert(name.to_owned(), bytes);
        })
    }

    fn put_new(&self, name: &str, bytes: Bytes) -> Result<Created, Error> {
        self.request(|| {
            if self.objects().contains_key(name) {
                return Created::Before;
            }
            self.objects().insert(name.to_owned(), bytes.clone());
            if name.starts_with("manifests/0") {
                self.published(&Manifest::decode(name, &bytes).unwrap());
            }
            Created::Now
        })
    }

    fn get(&self, name: &str, _: u64) -> Result<Option<Bytes>, Error> {
        self.request(|| self.objects().get(name).cloned())
    }

    fn list(&self, directory: &str, after: &str) -> Result<Vec<String>, Error> {
        self.request(|| {
            let objects = self.objects();
            let inside = objects.keys().filter_map(|name| name.strip_prefix(directory)?.strip_prefix('/'));
            inside.filter(|name| !name.contains('/') && *name > after).map(str::to_owned).collect()
        })
    }

    fn remove(&self, name: &str) -> Result<(), Error> {
        self.request(|| drop(self.objects().remove(name)))
    }
}

/// Makes a request when it is the turn of its process.
pub(crate) fn through<T>(gate: Option<&Gate>, work: impl FnOnce() -> T) -> Result<T, Error> {
    let fate = gate.map_or(Fate::Well, Gate::request);
    match fate {
        Fate::Well => return Ok(work()),
        Fate::AnswerLost => drop(work()),
        Fate::Refused | Fate::Killed => {}
    }
    Err(Error::Store { what: format!("{fate:?}"), is_transient: true })
}

/// Returns the number that is the content of a record.
pub(crate) fn number_in(record: &[u8]) -> u64 {
    serde_json::from_slice::<serde_json::Value>(record).unwrap()["n"].as_u64().unwrap()
}

/// Returns the records in a raw table.
pub(crate) fn rows(file: Bytes) -> Vec<u64> {
    let mut records = Vec::new();
    for batch in ParquetRecordBatchReaderBuilder::try_new(file).unwrap().build().unwrap() {
        let batch = batch.unwrap();
        let column = batch.column_by_name("bytes").unwrap();
        match column.as_binary_opt::<i32>() {
            Some(values) => records.extend(values.iter().flatten().map(number_in)),
            None => records.extend(column.as_binary::<i64>().iter().flatten().map(number_in)),
        }
    }
    records
}
