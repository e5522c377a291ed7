//! An in-memory bucket with fault injection. Each machine has its own client, whose requests can fail, arrive late, or
//! stall.

use std::collections::BTreeMap;
use std::sync::mpsc::{Receiver, SyncSender};
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use chunk_store::{Created, Error, Place};
use host::locked;

type Objects = BTreeMap<String, Bytes>;

#[derive(Debug, Default)]
pub(super) struct Bucket {
    pub(super) objects: Mutex<Objects>,
    /// Whether uploads to the journal fail, while all other requests succeed.
    pub(super) is_journal_withheld: Mutex<bool>,
    /// Writes that have timed out for their senders, but are still in flight.
    delayed: Mutex<Vec<Write>>,
}

#[derive(Debug)]
enum Write {
    Put(String, Bytes),
    PutNew(String, Bytes),
    Remove(Vec<String>),
}

#[derive(Debug)]
pub(super) enum Fault {
    /// The request never arrives.
    Dropped,
    /// The request arrives, but the response is lost.
    ResponseLost,
    /// The request arrives only with [`Bucket::deliver_delayed`].
    Delayed,
    /// The caller signals that it has stalled, and blocks before the request until it is told to resume.
    Stall(SyncSender<bool>, Receiver<()>),
}

#[derive(Debug)]
pub(super) struct BucketClient {
    pub(super) bucket: Arc<Bucket>,
    /// The fault to inject, and the number of requests that succeed before it.
    pub(super) fault: Mutex<Option<(u64, Fault)>>,
}

impl Bucket {
    pub(super) fn deliver_delayed(&self) {
        for write in std::mem::take(&mut *locked(&self.delayed)) {
            self.apply(write);
        }
    }

    fn apply(&self, write: Write) -> Created {
        let mut objects = locked(&self.objects);
        match write {
            Write::PutNew(name, _) if objects.contains_key(&name) => return Created::Before,
            Write::Put(name, bytes) | Write::PutNew(name, bytes) => drop(objects.insert(name, bytes)),
            Write::Remove(names) => objects.retain(|name, _| !names.contains(name)),
        }
        Created::Now
    }

    /// Returns the names below a directory, relative to it.
    pub(super) fn below(&self, directory: &str) -> Vec<String> {
        let prefix = if directory.is_empty() {
            String::new()
        } else {
            format!("{}/", directory.trim_end_matches('/'))
        };
        locked(&self.objects).keys().filter_map(|name| Some(name.strip_prefix(&prefix)?.to_owned())).collect()
    }
}

impl BucketClient {
    fn next_fault(&self) -> Option<Fault> {
        let mut planned = locked(&self.fault);
        let (requests_left, _) = planned.as_mut()?;
        if *requests_left > 0 {
            *requests_left -= 1;
            return None;
        }
        let (_, fault) = planned.take()?;
        drop(planned);
        match fault {
            Fault::Stall(stalled, resume) => {
                stalled.send(true).unwrap();
                resume.recv().unwrap();
                None
            }
            fault => Some(fault),
        }
    }

    fn write(&self, write: Write) -> Result<Created, Error> {
        if let Write::Put(name, _) | Write::PutNew(name, _) = &write
            && name.starts_with("_journal/")
            && *locked(&self.bucket.is_journal_withheld)
        {
            return Err(timeout_error());
        }
        match self.next_fault() {
            None => return Ok(self.bucket.apply(write)),
            Some(Fault::ResponseLost) => _ = self.bucket.apply(write),
            Some(Fault::Delayed) => locked(&self.bucket.delayed).push(write),
            Some(_) => {}
        }
        Err(timeout_error())
    }

    fn read<T>(&self, read: impl FnOnce(&Bucket) -> T) -> Result<T, Error> {
        match self.next_fault() {
            Some(_) => Err(timeout_error()),
            None => Ok(read(&self.bucket)),
        }
    }
}

fn timeout_error() -> Error {
    Error::Store { what: "no answer has come".to_owned(), is_transient: true }
}

impl Place for BucketClient {
    fn put(&self, name: &str, bytes: Bytes) -> Result<(), Error> {
        self.write(Write::Put(name.to_owned(), bytes)).map(drop)
    }

    fn put_new(&self, name: &str, bytes: Bytes) -> Result<Created, Error> {
        self.write(Write::PutNew(name.to_owned(), bytes))
    }

    fn get(&self, name: &str, _: u64) -> Result<Option<Bytes>, Error> {
        self.read(|bucket| locked(&bucket.objects).get(name).cloned())
    }

    fn list(&self, directory: &str, after: &str) -> Result<Vec<String>, Error> {
        let is_wanted = |name: &String| !name.contains('/') && name.as_str() > after;
        self.read(|bucket| bucket.below(directory).into_iter().filter(is_wanted).collect())
    }

    fn remove(&self, name: &str) -> Result<(), Error> {
        self.write(Write::Remove(vec![name.to_owned()])).map(drop)
    }

    fn folders(&self, directory: &str) -> Result<Vec<String>, Error> {
        let names = self.read(|bucket| bucket.below(directory))?;
        let mut folders: Vec<String> =
            names.iter().filter_map(|name| Some(name.split_once('/')?.0.to_owned())).collect();
        folders.sort_unstable();
        folders.dedup();
        Ok(folders)
    }

    fn remove_folder(&self, directory: &str) -> Result<(), Error> {
        let names = self.read(|bucket| bucket.below(directory))?;
        let full_name = |name: &String| format!("{}/{name}", directory.trim_end_matches('/'));
        self.write(Write::Remove(names.iter().map(full_name).collect())).map(drop)
    }
}
