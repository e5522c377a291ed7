//! `DefinitionFile`: the schemas and views of a namespace, as the data directory and the store each have them.
//!
//! Like stream metadata, the copies are merged by last-writer-wins, and each update in the store is a new, numbered object.
//! `docs/formats/definitions.md` specifies the format.

use std::collections::BTreeMap;
use std::path::Path;

use chunk_store::{Created, Store, checksum};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use versioned::{DecodeError, Format};

use crate::error::Damage;
use crate::error::Error;
use crate::metadata::dir::StreamsDir;
use crate::metadata::name::object_number;
use crate::metadata::store::MetadataStore;
use crate::metadata::{Timestamped, take_newer};

const FORMAT: Format = Format::new("definitions file", 1);

/// The folder in the data directory, and the one in the store. No namespace can have the latter's name.
pub(crate) const DEFINITIONS: &str = "definitions";
pub(crate) const STORE_FOLDER: &str = "_definitions";
pub(crate) const FILE: &str = "all.json";

/// Each update writes all definitions, and the server keeps them in memory.
const BYTES_MAX: usize = 32 << 20;

/// The definitions by key. The part of a key before its first slash says what it defines.
pub type DefinitionMap = BTreeMap<String, Value>;

/// A key with its new definition, or with `None` to remove it.
pub type DefinitionEdit = (String, Option<Value>);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct DefinitionFile {
    version: u32,
    entries: BTreeMap<String, Timestamped<Value>>,
}

/// The definitions that the store has.
#[derive(Debug, Default)]
pub(crate) struct StoredDefinitions {
    /// The numbers of its objects, in order.
    numbers: Vec<u64>,
    /// The newest readable one.
    pub(crate) file: DefinitionFile,
    /// The newer ones, which are damaged.
    pub(crate) damaged: Vec<Damage>,
}

impl StoredDefinitions {
    /// Returns whether an object is damaged, or lost as far as the numbers show: the last two always exist.
    pub(crate) fn needs_repair(&self) -> bool {
        !self.damaged.is_empty() || self.lone_number().is_some()
    }

    fn lone_number(&self) -> Option<u64> {
        match self.numbers[..] {
            [number] if number > 1 => Some(number),
            _ => None,
        }
    }
}

/// Returns the damaged and missing objects with the schemas and views of a store. An owner may be running.
///
/// # Errors
/// Store errors.
pub fn check_definitions(store: &Store) -> Result<Vec<Damage>, Error> {
    let mut problems = Vec::new();
    for namespace in store.place().folders(STORE_FOLDER)? {
        let metadata_store = MetadataStore { store: store.clone(), namespace };
        let stored = metadata_store.definitions()?;
        if let Some(number) = stored.lone_number() {
            let what = "it is missing, unless the one two numbers earlier is: schemas or views may be lost"
                .to_owned();
            problems.push(Damage { name: metadata_store.definitions_name(number + 1), what });
        }
        problems.extend(stored.damaged);
    }
    Ok(problems)
}

impl Default for DefinitionFile {
    fn default() -> DefinitionFile {
        DefinitionFile { version: FORMAT.newest, entries: BTreeMap::new() }
    }
}

impl DefinitionFile {
    fn encode(&self) -> Vec<u8> {
        checksum::add(&serde_json::to_vec(self).expect("definitions are JSON"))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub(crate) fn to_map(&self) -> DefinitionMap {
        self.entries.iter().filter_map(|(key, entry)| Some((key.clone(), entry.value.clone()?))).collect()
    }

    /// Takes the newer entries of `other`.
    pub(crate) fn merge(&mut self, other: &DefinitionFile) {
        take_newer(&mut self.entries, &other.entries);
    }

    /// Applies edits with a timestamp after all earlier ones, even if the clock is behind.
    pub(crate) fn apply(&mut self, edits: Vec<DefinitionEdit>, now_ms: u64) -> Result<(), Error> {
        let at_ms = self.entries.values().map(|entry| entry.at_ms.saturating_add(1)).fold(now_ms, u64::max);
        let adds = edits.iter().any(|(key, value)| value.is_some() && self.value(key).is_none());
        for (key, value) in edits {
            if self.value(&key) != value.as_ref() {
                self.entries.insert(key, Timestamped { at_ms, value });
            }
        }
        // Deleting a schema softly changes an entry, and must stay possible.
        if self.encode().len() > if adds { BYTES_MAX } else { BYTES_MAX / 2 * 3 } {
            return Err(Error::Invalid(format!(
                "all schemas and views together can have at most {} MiB: delete some permanently",
                BYTES_MAX >> 20
            )));
        }
        Ok(())
    }

    fn value(&self, key: &str) -> Option<&Value> {
        self.entries.get(key)?.value.as_ref()
    }
}

impl StreamsDir {
    /// Returns the directory's definitions, or `None` if their file is damaged, so that only the store has them.
    pub(crate) fn definitions(&self) -> Result<Option<DefinitionFile>, Error> {
        let path = Path::new(DEFINITIONS).join(FILE);
        let Some(bytes) = self.read(&path)? else { return Ok(Some(DefinitionFile::default())) };
        let name = self.root().join(path).display().to_string();
        Ok(sealer::Error::skip_corrupt(name, checksum::decode(FORMAT, &bytes))?)
    }

    pub(crate) fn save_definitions(&self, file: &DefinitionFile) -> Result<(), Error> {
        self.create_private_folder(DEFINITIONS)?;
        Ok(self.disk().publish_file(&Path::new(DEFINITIONS).join(FILE), &file.encode())?)
    }
}

impl MetadataStore {
    pub(crate) fn definitions(&self) -> Result<StoredDefinitions, Error> {
        let names = self.store.place().list(&format!("{STORE_FOLDER}/{}", self.namespace), "")?;
        let numbers: Vec<u64> = names.iter().filter_map(|name| object_number(name)).collect();
        let mut damaged = Vec::new();
        for name in numbers.iter().rev().map(|number| self.definitions_name(*number)) {
            let Some(bytes) = self.store.place().get(&name, 2 * BYTES_MAX as u64)? else {
                return Err(Error::unavailable(format!("{name} was replaced while it was read")));
            };
            match checksum::decode(FORMAT, &bytes) {
                Ok(file) => return Ok(StoredDefinitions { numbers: numbers.clone(), file, damaged }),
                Err(DecodeError::Corrupt(reason)) => {
                    damaged
                        .push(Damage { name, what: format!("its schemas and views are corrupt: {reason}") });
                }
                Err(newer) => return Err(sealer::Error::undecodable(name, newer).into()),
            }
        }
        Ok(StoredDefinitions { numbers, damaged, ..StoredDefinitions::default() })
    }

    /// Writes the object after `previous`. Returns false if another write has created it first.
    pub(crate) fn write_definitions(
        &self,
        file: &DefinitionFile,
        previous: &StoredDefinitions,
    ) -> Result<bool, Error> {
        let objects = self.store.place();
        let bytes = file.encode();
        let name = self.definitions_name(previous.numbers.last().map_or(1, |last| last + 1));
        // An existing object with the same bytes is from an earlier attempt whose response was lost.
        if objects.put_new(&name, bytes.clone().into())? == Created::Before
            && objects.get(&name, 2 * BYTES_MAX as u64)?.is_none_or(|existing| existing != bytes)
        {
            return Ok(false);
        }
        // The previous object stays as a fallback against damage.
        for old in previous.numbers.iter().rev().skip(1) {
            let _best_effort = objects.remove(&self.definitions_name(*old));
        }
        Ok(true)
    }

    fn definitions_name(&self, number: u64) -> String {
        format!("{STORE_FOLDER}/{}/{number:020}.json", self.namespace)
    }
}
