//! A bucket in memory. Each machine has its own way to it, on which a request can fail, arrive late, or stall its caller.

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
    /// The requests that their senders have given up, and that are still under way.
    late: Mutex<Vec<Write>>,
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
    /// It arrives, and its answer does not.
    Unanswered,
    /// It arrives with [`Bucket::deliver`].
    Late,
    /// Its caller says so, and stands still before the request until it is told to go on.
    Stall(SyncSender<bool>, Receiver<()>),
}

#[derive(Debug)]
pub(super) struct Way {
    pub(super) bucket: Arc<Bucket>,
    /// It strikes after so many requests.
    pub(super) fault: Mutex<Option<(u64, Fault)>>,
}

impl Bucket {
    pub(super) fn deliver(&self) {
        for write in std::mem::take(&mut *locked(&self.late)) {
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

    /// Returns the rest of each name in a directory.
    pub(super) fn below(&self, directory: &str) -> Vec<String> {
        let start = if directory.is_empty() {
            String::new()
        } else {
            format!("{}/", directory.trim_end_matches('/'))
        };
        locked(&self.objects).keys().filter_map(|name| Some(name.strip_prefix(&start)?.to_owned())).collect()
    }
}

impl Way {
    fn next_fault(&self) -> Option<Fault> {
        let mut planned = locked(&self.fault);
        let due = planned.take_if(|(left, _)| std::mem::replace(left, left.saturating_sub(1)) == 0);
        drop(planned);
        match due?.1 {
            Fault::Stall(stalled, go_on) => {
                stalled.send(true).unwrap();
                go_on.recv().unwrap();
                None
            }
            fault => Some(fault),
        }
    }

    fn write(&self, write: Write) -> Result<Created, Error> {
        match self.next_fault() {
            None => return Ok(self.bucket.apply(write)),
            Some(Fault::Unanswered) => _ = self.bucket.apply(write),
            Some(Fault::Late) => locked(&self.bucket.late).push(write),
            Some(_) => {}
        }
        Err(silence())
    }

    fn read<T>(&self, read: impl FnOnce(&Bucket) -> T) -> Result<T, Error> {
        self.next_fault().map_or_else(|| Ok(read(&self.bucket)), |_| Err(silence()))
    }
}

fn silence() -> Error {
    Error::Store { what: "no answer has come".to_owned(), is_transient: true }
}

impl Place for Way {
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
        let whole = |name: &String| format!("{}/{name}", directory.trim_end_matches('/'));
        self.write(Write::Remove(names.iter().map(whole).collect())).map(drop)
    }
}
