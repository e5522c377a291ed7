//! An in-memory store with folders and modification times. It passes each change to the oracle (`Judge`).

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::SystemTime;

use bytes::Bytes;
use chunk_store::{Created, Dated, Error, Place, Store};
use host::Clock;

use crate::bucket::{Objects, URL, through};
use crate::turns::Gate;
use crate::upkeep::judge::Judge;

/// Cloning is cheap.
#[derive(Clone, Debug)]
pub(super) struct Bucket {
    pub(super) objects: Objects,
    times: Arc<Mutex<BTreeMap<String, SystemTime>>>,
    judge: Arc<Mutex<Judge>>,
    clock: Clock,
    gate: Option<Gate>,
}

impl Bucket {
    pub(super) fn new(clock: Clock) -> Bucket {
        Bucket { objects: Arc::default(), times: Arc::default(), judge: Arc::default(), clock, gate: None }
    }

    pub(super) fn store(&self) -> Store {
        Store::of(URL, Arc::new(self.clone()))
    }

    /// Returns the store of one process.
    pub(super) fn store_behind(&self, gate: &Gate) -> Store {
        Store::of(URL, Arc::new(Bucket { gate: Some(gate.clone()), ..self.clone() }))
    }

    pub(super) fn judge(&self) -> MutexGuard<'_, Judge> {
        self.judge.lock().unwrap()
    }

    /// Returns the names that begin with a text.
    pub(super) fn names(&self, start: &str) -> Vec<String> {
        let objects = self.objects.lock().unwrap();
        objects
            .range(start.to_owned()..)
            .map(|(name, _)| name)
            .take_while(|name| name.starts_with(start))
            .cloned()
            .collect()
    }

    /// Removes an object as somebody else would, without the judge.
    pub(super) fn lose(&self, name: &str) {
        self.objects.lock().unwrap().remove(name);
    }

    fn request<T>(&self, danger: u64, work: impl FnOnce() -> T) -> Result<T, Error> {
        self.judge().danger = danger;
        through(self.gate.as_ref(), work)
    }

    fn write(&self, name: &str, bytes: Bytes) {
        self.times.lock().unwrap().insert(name.to_owned(), self.clock.wall());
        let mut objects = self.objects.lock().unwrap();
        objects.insert(name.to_owned(), bytes);
        self.judge().written(name, &objects, self.clock.monotonic());
    }

    /// Lists a directory. Some stores cut a listing short, and the judge says when this one does.
    fn inside(&self, directory: &str) -> Result<Vec<String>, Error> {
        self.request(if directory == "chunks" { 100 } else { 0 }, || {
            let names = self.names(&format!("{directory}/"));
            let is_cut = self.gate.is_some()
                && ["chunks", "manifests"].contains(&directory)
                && self.judge().cuts_listing();
            names
                .iter()
                .take(if is_cut { names.len() / 2 } else { usize::MAX })
                .map(|name| name[directory.len() + 1..].to_owned())
                .collect()
        })
    }
}

impl Place for Bucket {
    fn put(&self, name: &str, bytes: Bytes) -> Result<(), Error> {
        self.request(10, || self.write(name, bytes))
    }

    fn put_new(&self, name: &str, bytes: Bytes) -> Result<Created, Error> {
        self.request(100, || {
            if self.objects.lock().unwrap().contains_key(name) {
                return Created::Before;
            }
            self.write(name, bytes);
            Created::Now
        })
    }

    fn get(&self, name: &str, _: u64) -> Result<Option<Bytes>, Error> {
        self.request(if name.ends_with(".parquet") { 5 } else { 0 }, || {
            self.objects.lock().unwrap().get(name).cloned()
        })
    }

    fn list(&self, directory: &str, after: &str) -> Result<Vec<String>, Error> {
        Ok(self
            .inside(directory)?
            .into_iter()
            .filter(|name| !name.contains('/') && name.as_str() > after)
            .collect())
    }

    fn list_dated(&self, directory: &str) -> Result<Vec<Dated>, Error> {
        let names = self.list(directory, "")?;
        let times = self.times.lock().unwrap();
        Ok(names
            .into_iter()
            .map(|name| (name.clone(), times.get(&format!("{directory}/{name}")).copied()))
            .collect())
    }

    fn remove(&self, name: &str) -> Result<(), Error> {
        self.request(5, || {
            if self.objects.lock().unwrap().remove(name).is_some() {
                self.judge().removed(name);
            }
        })
    }

    fn folders(&self, directory: &str) -> Result<Vec<String>, Error> {
        let mut folders: Vec<String> = self
            .inside(directory)?
            .iter()
            .filter_map(|name| Some(name.split_once('/')?.0.to_owned()))
            .collect();
        folders.dedup();
        Ok(folders)
    }

    fn remove_folder(&self, directory: &str) -> Result<(), Error> {
        self.inside(directory)?.iter().try_for_each(|name| self.remove(&format!("{directory}/{name}")))
    }
}
