//! `MetadataStore`: the stream metadata of a namespace in the store. Each update is a new, numbered, immutable object,
//! and the highest number is current. So a delayed request of a fenced server cannot overwrite anything.

use std::collections::{BTreeMap, BTreeSet};

use chunk_store::{Created, Store};

use crate::error::Error;
use crate::metadata::StreamMetadata;
use crate::metadata::name::{object_number, stem_of, table_of, table_of_folder};
use crate::metadata::own_files::{TABLE_FILES, TABLE_FILES_BESIDE_METADATA};

/// The store's folder for stream metadata. No namespace can have this name.
const METADATA_FOLDER: &str = "_streams";
const METADATA_BYTES_MAX: u64 = 64 << 20;

/// Reads and writes the stream metadata of one namespace. All methods block on the store.
#[derive(Clone, Debug)]
pub(crate) struct MetadataStore {
    pub(crate) store: Store,
    pub(crate) namespace: String,
}

/// The metadata that the store has for a table.
#[derive(Clone, Debug, Default)]
pub(crate) struct StoredMetadata {
    /// The highest version number of the table's metadata objects, or 0 if there are none.
    version: u64,
    /// The newest readable version of the stream's metadata.
    pub(crate) metadata: Option<StreamMetadata>,
    /// Whether the store has a newer version than `metadata`, but it is damaged.
    pub(crate) is_damaged: bool,
}

/// Returns the folders of all tables in all namespaces of a store. Blocks on the store.
///
/// # Errors
/// Store errors.
pub fn folders_of_tables(store: &Store) -> Result<Vec<String>, Error> {
    let mut paths = Vec::new();
    for namespace in store.place().folders(METADATA_FOLDER)? {
        let metadata_store = MetadataStore { store: store.clone(), namespace: namespace.clone() };
        paths.extend(metadata_store.folders()?.into_values().map(|folder| format!("{namespace}/{folder}")));
    }
    Ok(paths)
}

impl MetadataStore {
    /// Returns the part of the store below a folder of the namespace.
    pub(crate) fn store_in(&self, folder: &str) -> Store {
        self.store.below(&format!("{}/{folder}", self.namespace))
    }

    /// Deletes the files of a table's folder, except those that Loghold did not create.
    pub(crate) fn delete_table_files(&self, folder: &str) -> Result<(), Error> {
        let store = self.store_in(folder);
        let own =
            if sealer::has_foreign_iceberg(&store)? { TABLE_FILES_BESIDE_METADATA } else { TABLE_FILES };
        if own.has_dir("metadata") {
            // Without its versions, the hint would be taken for another program's.
            store.place().remove("metadata/version-hint.text")?;
        }
        store.place().remove_own("", own)?;
        Ok(())
    }

    pub(crate) fn read(&self, table: &str) -> Result<StoredMetadata, Error> {
        let names = self.store.place().list(&self.metadata_folder(table), "")?;
        let mut stored = StoredMetadata::default();
        for number in names.iter().rev().filter_map(|name| object_number(name)) {
            let name = self.object_name(table, number);
            stored.version = stored.version.max(number);
            let Some(bytes) = self.store.place().get(&name, METADATA_BYTES_MAX)? else {
                return Err(Error::unavailable(format!("{name} was replaced while it was read")));
            };
            match sealer::Error::skip_corrupt(name, StreamMetadata::decode(&bytes))? {
                Some(metadata) if table_of(&metadata.name) == table => {
                    return Ok(StoredMetadata { metadata: Some(metadata), ..stored });
                }
                _ => stored.is_damaged = true,
            }
        }
        Ok(stored)
    }

    /// Writes `metadata` as the version after `previous`, with a conditional put. Returns `None` if another writer has
    /// created that version first.
    pub(crate) fn write(
        &self,
        metadata: &StreamMetadata,
        previous: &StoredMetadata,
    ) -> Result<Option<StoredMetadata>, Error> {
        let table = table_of(&metadata.name);
        let number = previous.version + 1;
        let objects = self.store.place();
        let name = self.object_name(&table, number);
        let bytes = metadata.encode();
        // An existing object with the same bytes is from an earlier attempt whose response was lost.
        if objects.put_new(&name, bytes.clone().into())? == Created::Before
            && objects.get(&name, METADATA_BYTES_MAX)?.is_none_or(|existing| existing != bytes)
        {
            return Ok(None);
        }
        // Delete old metadata versions. The previous one stays as a fallback against damage, unless the stream was
        // removed.
        let versions_kept = usize::from(!metadata.is_removed);
        for old in (1..number).rev().take(2).skip(versions_kept) {
            let _best_effort = objects.remove(&self.object_name(&table, old));
        }
        Ok(Some(StoredMetadata { version: number, metadata: Some(metadata.clone()), is_damaged: false }))
    }

    /// Like [`MetadataStore::read`], but reconstructs the metadata from the table's folder if it is lost, or if an
    /// older version of Loghold created the table. Reconstructed metadata has no pins and no settings.
    pub(crate) fn read_or_reconstruct(&self, table: &str) -> Result<StoredMetadata, Error> {
        let mut stored = self.read(table)?;
        if stored.metadata.is_none() {
            stored.metadata = self.reconstruct_from_folder(table, table)?;
        }
        if stored.metadata.is_none() {
            stored.metadata = self.reconstruct_recreated(table)?;
        }
        Ok(stored)
    }

    /// Reconstructs the metadata of a recreated stream by searching for its folder, whose name ends in the stream's id.
    pub(crate) fn reconstruct_recreated(&self, table: &str) -> Result<Option<StreamMetadata>, Error> {
        for folder in self.store.place().folders(&self.namespace)? {
            if folder != table
                && stem_of(&folder) == stem_of(table)
                && let Some(metadata) = self.reconstruct_from_folder(table, &folder)?
            {
                return Ok(Some(metadata));
            }
        }
        Ok(None)
    }

    fn reconstruct_from_folder(&self, table: &str, folder: &str) -> Result<Option<StreamMetadata>, Error> {
        match self.store_in(folder).dataset()? {
            Some(name) if table_of(&name) == table => Ok(StreamMetadata::from_folder(&name, folder)),
            _ => Ok(None),
        }
    }

    /// Returns the names of all tables that have metadata or a folder, including those of removed streams.
    pub(crate) fn tables(&self) -> Result<BTreeSet<String>, Error> {
        let folders = self.store.place().folders(&self.namespace)?;
        let mut tables: BTreeSet<String> =
            folders.iter().filter_map(|folder| table_of_folder(folder)).map(str::to_owned).collect();
        tables.extend(self.tables_with_metadata()?);
        Ok(tables)
    }

    /// Returns the folder of each table that has one. Reads metadata only where the folder names are ambiguous.
    pub(crate) fn folders(&self) -> Result<BTreeMap<String, String>, Error> {
        let folders = self.store.place().folders(&self.namespace)?;
        let mut by_table = BTreeMap::new();
        let mut ambiguous_stems = BTreeSet::new();
        for folder in &folders {
            // A folder name is ambiguous if it truncates the table name, or if the table has several folders.
            let is_ambiguous = match table_of_folder(folder) {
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
        for table in
            self.tables_with_metadata()?.into_iter().filter(|table| ambiguous_stems.contains(stem_of(table)))
        {
            by_table.remove(&table);
            if let Some(metadata) = self.read(&table)?.metadata
                && !metadata.is_removed
                && folders.contains(&metadata.folder())
            {
                by_table.insert(table, metadata.folder());
            }
        }
        Ok(by_table)
    }

    fn tables_with_metadata(&self) -> Result<Vec<String>, Error> {
        Ok(self.store.place().folders(&format!("{METADATA_FOLDER}/{}", self.namespace))?)
    }

    fn metadata_folder(&self, table: &str) -> String {
        format!("{METADATA_FOLDER}/{}/{table}", self.namespace)
    }

    fn object_name(&self, table: &str, number: u64) -> String {
        format!("{}/{number:020}.json", self.metadata_folder(table))
    }
}
