//! Lazy restore: fetches the old data files of a log from the journal when a reader first needs their records.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read};
use std::sync::{Arc, Mutex};

use chunk_store::Store;
use host::locked;
use rtrans::AbsentFiles;

use crate::error::Error;
use crate::journal::image::{ExtentState, Image, PlacedExtent, scope_of_folder};
use crate::journal::load::{catch_damage, load};
use crate::journal::object::ObjectName;
use crate::journal::store::JournalStore;
use crate::metadata::dir::{ChangeScope, STREAMS};

/// Reads the replicated data files of any log from the journal in the bucket.
#[derive(Clone, Debug)]
pub(crate) struct RemoteFiles {
    store: JournalStore,
    image: Arc<Mutex<Image>>,
    /// Held while a downloaded byte range of a data file is in memory, so that concurrent readers together buffer only
    /// one range.
    buffer_lock: Arc<Mutex<()>>,
    /// The tables for which a [`Salvage`] exists, once for each.
    salvaged: Arc<Mutex<Vec<String>>>,
}

/// While this exists, a data file of one table is fetched even if some of its bytes are lost. They become zeros, so the
/// log reports exactly which records are damaged, and the others can be read.
#[derive(Debug)]
pub(crate) struct Salvage {
    salvaged: Arc<Mutex<Vec<String>>>,
    table: String,
}

/// Fetches the data files of one log.
#[derive(Debug)]
struct LogFileFetcher {
    files: RemoteFiles,
    table: String,
}

impl RemoteFiles {
    pub(super) fn new(store: JournalStore, image: Arc<Mutex<Image>>) -> RemoteFiles {
        RemoteFiles { store, image, buffer_lock: Arc::default(), salvaged: Arc::default() }
    }

    /// Loads the journal without claiming the namespace, for a backup. The owner may be running.
    pub(crate) fn load(store: &Store, namespace: &str) -> Result<RemoteFiles, Error> {
        let store = JournalStore::new(store, namespace, 1)?;
        let listing = store.list()?;
        let journal = load(&store, &listing, listing.base_claim() + 1)?;
        let image = journal.map_or_default(|journal| journal.image);
        Ok(RemoteFiles::new(store, Arc::new(Mutex::new(image))))
    }

    /// Returns by table the journal objects whose loss nobody has accepted yet. Does not block.
    pub(crate) fn lost_objects(&self) -> BTreeMap<String, BTreeSet<String>> {
        let mut lost: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
        for (folder, _, file) in locked(&self.image).data_files() {
            let ChangeScope::Table(table) = scope_of_folder(folder) else { continue };
            for extent in file.extents.iter().filter(|extent| extent.state == ExtentState::Lost) {
                let name = ObjectName::from_id(extent.source).path(self.store.namespace());
                lost.entry(table.to_owned()).or_default().insert(name);
            }
        }
        lost
    }

    /// Returns whether any log has bytes in the object with this name.
    pub(crate) fn refers_to(&self, name: &str) -> bool {
        locked(&self.image)
            .referenced_objects()
            .any(|id| ObjectName::from_id(id).path(self.store.namespace()) == name)
    }

    pub(crate) fn salvage(&self, table: &str) -> Salvage {
        locked(&self.salvaged).push(table.to_owned());
        Salvage { salvaged: Arc::clone(&self.salvaged), table: table.to_owned() }
    }

    pub(crate) fn fetcher_for(&self, table: &str) -> Arc<dyn AbsentFiles> {
        Arc::new(LogFileFetcher { files: self.clone(), table: table.to_owned() })
    }
}

impl Drop for Salvage {
    fn drop(&mut self) {
        let mut salvaged = locked(&self.salvaged);
        if let Some(index) = salvaged.iter().position(|table| *table == self.table) {
            salvaged.remove(index);
        }
    }
}

impl AbsentFiles for LogFileFetcher {
    fn fetch(&self, number: u64, head: &[u8], into: &mut dyn io::Write) -> io::Result<()> {
        let files = &self.files;
        let folder = format!("{STREAMS}/{}", self.table);
        let file = locked(&files.image).log(&folder).and_then(|log| log.files.get(&number).cloned());
        let Some(file) = file.filter(|file| file.head.0 == head) else {
            return Err(io::Error::other(
                "old records are only in the journal, which has not been read yet or has lost them",
            ));
        };

        let failure = |reason: String| {
            io::Error::other(format!("old records cannot be fetched from the bucket: {reason}"))
        };
        for PlacedExtent { file_offset, extent } in file.placed_extents() {
            let _buffer_guard = locked(&files.buffer_lock);
            if extent.state != ExtentState::GivenUp {
                let downloaded = catch_damage(files.store.get_extent(extent));
                match downloaded.map_err(|error| failure(error.to_string()))? {
                    Ok(bytes) => {
                        if extent.state == ExtentState::Lost {
                            locked(&files.image).mark_found(extent);
                        }
                        into.write_all(&bytes)?;
                        continue;
                    }
                    Err(damage) => {
                        locked(&files.image).mark_lost(|other| other.has_same_location(extent));
                        if !locked(&files.salvaged).contains(&self.table) {
                            return Err(failure(format!("{}: {}", damage.name, damage.what)));
                        }
                    }
                }
            }

            let known = if file_offset == 0 { head } else { &[] };
            io::copy(&mut known.chain(io::repeat(0)).take(extent.len), into)?;
        }
        Ok(())
    }
}
