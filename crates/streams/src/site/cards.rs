//! `MetadataStore`: the stream metadata of a namespace in the store. Each update is a new, numbered, immutable object,
//! and the highest number is current. So a delayed request of a fenced server cannot overwrite anything.

use std::collections::{BTreeMap, BTreeSet};

use chunk_store::{Created, Store};

use crate::error::Error;
use crate::site::card::{Card, Flaw};
use crate::site::name::{stem_of, table_in, table_of};
use crate::site::own_files::TABLE_FILES;

/// The store's folder for stream metadata. No namespace can have this name.
const CARDS: &str = "_streams";
const CARD_BYTES_MAX: u64 = 16 << 20;

/// Reads and writes the stream metadata of one namespace. All methods block on the store.
#[derive(Clone, Debug)]
pub(crate) struct Cards {
    pub(crate) store: Store,
    pub(crate) namespace: String,
}

/// The metadata that the store has for a table.
#[derive(Clone, Debug, Default)]
pub(crate) struct Stored {
    /// The highest version number, or 0.
    number: u64,
    /// The newest readable version.
    pub(crate) card: Option<Card>,
    /// Whether a newer version exists, but is damaged.
    pub(crate) is_damaged: bool,
}

/// Returns the folders of all tables in all namespaces of a store. Blocks on the store.
///
/// # Errors
/// Store errors.
pub fn folders_of_tables(store: &Store) -> Result<Vec<String>, Error> {
    let mut paths = Vec::new();
    for namespace in store.place().folders(CARDS)? {
        let metadata_store = Cards { store: store.clone(), namespace: namespace.clone() };
        paths.extend(metadata_store.folders()?.into_values().map(|folder| format!("{namespace}/{folder}")));
    }
    Ok(paths)
}

impl Cards {
    /// Returns the part of the store below a folder of the namespace.
    pub(crate) fn store_in(&self, folder: &str) -> Store {
        self.store.below(&format!("{}/{folder}", self.namespace))
    }

    /// Deletes the files of a table's folder, except those that Loghold did not create.
    pub(crate) fn delete_table_files(&self, folder: &str) -> Result<(), Error> {
        self.store_in(folder).place().remove_own("", TABLE_FILES)?;
        Ok(())
    }

    pub(crate) fn read(&self, table: &str) -> Result<Stored, Error> {
        let names = self.store.place().list(&self.folder_of(table), "")?;
        let mut stored = Stored::default();
        for number in names.iter().rev().filter_map(|name| name.strip_suffix(".json")?.parse::<u64>().ok()) {
            let name = self.name_of(table, number);
            stored.number = stored.number.max(number);
            let Some(bytes) = self.store.place().get(&name, CARD_BYTES_MAX)? else {
                return Err(Error::Later(format!("{name} was replaced while it was read")));
            };
            match Card::decode(&bytes) {
                Ok(metadata) if table_of(&metadata.name) == table => {
                    return Ok(Stored { card: Some(metadata), ..stored });
                }
                Ok(_) | Err(Flaw::Damaged(_)) => stored.is_damaged = true,
                Err(Flaw::Later(version)) => {
                    return Err(
                        sealer::Error::damaged(name, format!("version {version} is not known")).into()
                    );
                }
            }
        }
        Ok(stored)
    }

    /// Writes the version after `previous`, as a compare-and-swap. Returns `None` if another writer was first.
    pub(crate) fn write(&self, metadata: &Card, previous: &Stored) -> Result<Option<Stored>, Error> {
        let table = table_of(&metadata.name);
        let number = previous.number + 1;
        let objects = self.store.place();
        let name = self.name_of(&table, number);
        let bytes = metadata.encode();
        // An existing object with the same bytes is from an earlier attempt whose response was lost.
        if objects.put_new(&name, bytes.clone().into())? == Created::Before
            && objects.get(&name, CARD_BYTES_MAX)?.is_none_or(|existing| existing != bytes)
        {
            return Ok(None);
        }
        // The previous version stays as a fallback against damage, unless the stream was removed.
        let versions_kept = usize::from(!metadata.is_removed);
        for old in (1..number).rev().take(2).skip(versions_kept) {
            let _best_effort = objects.remove(&self.name_of(&table, old));
        }
        Ok(Some(Stored { number, card: Some(metadata.clone()), is_damaged: false }))
    }

    /// Like [`MetadataStore::read`], but reconstructs the metadata from the table's folder if it is lost, or if an
    /// older version of Loghold created the table. Reconstructed metadata has no pins and no settings.
    pub(crate) fn read_any(&self, table: &str) -> Result<Stored, Error> {
        let mut stored = self.read(table)?;
        if stored.card.is_none() {
            stored.card = self.card_of_folder(table, table)?;
        }
        if stored.card.is_none() {
            stored.card = self.card_of_later_folder(table)?;
        }
        Ok(stored)
    }

    /// Reconstructs the metadata of a recreated stream by searching for its folder, whose name ends in the stream's id.
    pub(crate) fn card_of_later_folder(&self, table: &str) -> Result<Option<Card>, Error> {
        for folder in self.store.place().folders(&self.namespace)? {
            if folder != table
                && stem_of(&folder) == stem_of(table)
                && let Some(metadata) = self.card_of_folder(table, &folder)?
            {
                return Ok(Some(metadata));
            }
        }
        Ok(None)
    }

    fn card_of_folder(&self, table: &str, folder: &str) -> Result<Option<Card>, Error> {
        match self.store_in(folder).dataset()? {
            Some(name) if table_of(&name) == table => Ok(Card::of_folder(&name, folder)),
            _ => Ok(None),
        }
    }

    /// Returns the names of all tables that have metadata or a folder, including those of removed streams.
    pub(crate) fn tables(&self) -> Result<BTreeSet<String>, Error> {
        let folders = self.store.place().folders(&self.namespace)?;
        let mut tables: BTreeSet<String> =
            folders.iter().filter_map(|folder| table_in(folder)).map(str::to_owned).collect();
        tables.extend(self.with_cards()?);
        Ok(tables)
    }

    /// Returns the folder of each table that has one. Reads metadata only where the folder names are ambiguous.
    pub(crate) fn folders(&self) -> Result<BTreeMap<String, String>, Error> {
        let folders = self.store.place().folders(&self.namespace)?;
        let mut by_table = BTreeMap::new();
        let mut ambiguous_stems = BTreeSet::new();
        for folder in &folders {
            // A folder name is ambiguous if it truncates the table name, or if the table has several folders.
            let is_ambiguous = match table_in(folder) {
                Some(table) => by_table.insert(table.to_owned(), folder.clone()).is_some(),
                None => true,
            };
            if is_ambiguous {
                ambiguous_stems.insert(stem_of(folder));
            }
        }
        if ambiguous_stems.is_empty() {
            return Ok(by_table);
        }
        for table in self.with_cards()?.into_iter().filter(|table| ambiguous_stems.contains(stem_of(table))) {
            by_table.remove(&table);
            if let Some(metadata) = self.read(&table)?.card
                && !metadata.is_removed
                && folders.contains(&metadata.folder())
            {
                by_table.insert(table, metadata.folder());
            }
        }
        Ok(by_table)
    }

    fn with_cards(&self) -> Result<Vec<String>, Error> {
        Ok(self.store.place().folders(&format!("{CARDS}/{}", self.namespace))?)
    }

    fn folder_of(&self, table: &str) -> String {
        format!("{CARDS}/{}/{table}", self.namespace)
    }

    fn name_of(&self, table: &str, number: u64) -> String {
        format!("{}/{number:020}.json", self.folder_of(table))
    }
}
