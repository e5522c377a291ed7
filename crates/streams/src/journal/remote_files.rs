//! Lazy restore: fetches the old data files of a log from the journal when a reader first needs their records.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex};

use chunk_store::Store;
use host::locked;
use rtrans::AbsentFiles;

use crate::error::Error;
use crate::journal::image::Image;
use crate::journal::store::JournalStore;
use crate::metadata::dir::STREAMS;

/// Reads the replicated data files of any log from the journal in the bucket.
#[derive(Clone, Debug)]
pub(crate) struct RemoteFiles {
    store: JournalStore,
    image: Arc<Mutex<Image>>,
    /// Held while a downloaded byte range of a data file is in memory, so that concurrent readers together buffer only
    /// one range.
    buffer_lock: Arc<Mutex<()>>,
    /// The log data files whose last fetch failed because a journal object is damaged.
    damaged: Arc<Mutex<BTreeMap<FileKey, Damage>>>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct FileKey {
    folder: String,
    number: u64,
}

#[derive(Clone, Debug)]
struct Damage {
    /// The first bytes of the data file that could not be fetched. They distinguish it from a file with the same name
    /// in a recreated stream.
    head: Vec<u8>,
    error: Error,
}

/// Fetches the data files of one log.
#[derive(Debug)]
struct LogFileFetcher {
    files: RemoteFiles,
    folder: String,
}

impl RemoteFiles {
    pub(super) fn new(store: JournalStore, image: Arc<Mutex<Image>>) -> RemoteFiles {
        RemoteFiles { store, image, buffer_lock: Arc::default(), damaged: Arc::default() }
    }

    /// Loads the journal without claiming the namespace, for a backup. The owner may be running.
    pub(crate) fn load(store: &Store, namespace: &str) -> Result<RemoteFiles, Error> {
        let store = JournalStore::new(store, namespace, 1)?;
        let next_claim = store.list()?.base_claim() + 1;
        let journal = store.load(next_claim, &|| ())?.unwrap_or_default();
        Ok(RemoteFiles::new(store, Arc::new(Mutex::new(journal.image))))
    }

    /// Describes a data file that could not be fetched because a journal object is damaged, if the file is still part
    /// of its log. Does not block.
    pub(super) fn describe_damage(&self) -> Option<String> {
        let damaged = locked(&self.damaged).clone();
        for (FileKey { folder, number }, Damage { head, error }) in damaged {
            let image = locked(&self.image);
            let file = image.log(&folder).and_then(|log| log.files.get(&number));
            if file.is_some_and(|file| file.head.0 == head) {
                return Some(format!("old records of {folder} cannot be fetched from the bucket: {error}"));
            }
        }
        None
    }

    pub(crate) fn fetcher_for(&self, table: &str) -> Arc<dyn AbsentFiles> {
        Arc::new(LogFileFetcher { files: self.clone(), folder: format!("{STREAMS}/{table}") })
    }
}

impl AbsentFiles for LogFileFetcher {
    fn fetch(&self, number: u64, head: &[u8], into: &mut dyn io::Write) -> io::Result<()> {
        let files = &self.files;
        let file = locked(&files.image).log(&self.folder).and_then(|log| log.files.get(&number).cloned());
        let Some(file) = file.filter(|file| file.head.0 == head) else {
            return Err(io::Error::other(
                "old records are only in the journal, which has not been read yet or has lost them",
            ));
        };
        let key = FileKey { folder: self.folder.clone(), number };
        for extent in file.extents {
            let _buffer_guard = locked(&files.buffer_lock);
            match files.store.get_extent(extent) {
                Ok(bytes) => into.write_all(&bytes)?,
                Err(error) => {
                    if matches!(error, Error::Tables(sealer::Error::Damaged { .. })) {
                        let damage = Damage { head: head.to_vec(), error: error.clone() };
                        locked(&files.damaged).insert(key, damage);
                    }
                    let message = format!("old records cannot be fetched from the bucket: {error}");
                    return Err(io::Error::other(message));
                }
            }
        }
        locked(&files.damaged).remove(&key);
        Ok(())
    }
}
