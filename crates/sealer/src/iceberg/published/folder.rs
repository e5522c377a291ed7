//! `Folder`: a folder of a store in Iceberg's file system layout. It has the versions of a table's metadata,
//! `v<N>.metadata.json`, and a *version hint* with the highest number. All methods block on the store.

use std::collections::HashSet;

use bytes::Bytes;
use chunk_store::{Created, Error, Store};
use host::OwnNames;
use percent_encoding::percent_decode_str;
use serde::de::IgnoredAny;

use crate::iceberg::manifests::listed_manifests;
use crate::iceberg::metadata::TableMetadata;

const HINT: &str = "version-hint.text";

/// The hint in `iceberg/<table>` while the versions are in the store's own folder. An engine that looks there fails with
/// this text in its message.
const HINT_ELSEWHERE: &str = "-is-in-the-folder-above-iceberg";

/// The size limit for a metadata file or a manifest list, which is enough for many schemas of a thousand columns.
const BYTES_MAX: u64 = 64 << 20;

/// The manifest lists of all versions. Other writers put a UUID into their names.
const LISTS: OwnNames = OwnNames(&["snap-#.avro", "snap-#-%.avro"]);

/// Likewise, all other Avro files.
const MANIFESTS: OwnNames = OwnNames(&["m-%.avro", "m-%.#.avro", "earlier-states-are-not-kept.avro"]);

#[derive(Clone, Debug)]
pub(super) struct Folder {
    store: Store,
    /// The table's location, relative to the store. It is empty or ends with a slash.
    location: String,
}

/// Returns the URL of a store for Iceberg's readers, which do not percent-decode it.
pub(super) fn location_of(store: &Store) -> String {
    percent_decode_str(store.url().trim_end_matches('/')).decode_utf8_lossy().into_owned()
}

pub(super) fn version_name(number: u64) -> String {
    format!("v{number}.metadata.json")
}

impl Folder {
    /// Returns the folder of a table whose location is the store itself, so that it contains the data files.
    pub(super) fn at_root(store: &Store) -> Folder {
        Folder { store: store.clone(), location: String::new() }
    }

    pub(super) fn of_table(store: &Store, table: &str) -> Folder {
        Folder { store: store.clone(), location: format!("iceberg/{table}/") }
    }

    pub(super) fn is_root(&self) -> bool {
        self.location.is_empty()
    }

    pub(super) fn location(&self) -> String {
        format!("{}/{}", location_of(&self.store), self.location).trim_end_matches('/').to_owned()
    }

    pub(super) fn url_of(&self, name: &str) -> String {
        format!("{}/metadata/{name}", self.location())
    }

    fn path(&self) -> String {
        format!("{}metadata", self.location)
    }

    pub(super) fn get(&self, name: &str) -> Result<Option<Bytes>, Error> {
        self.store.place().get(&format!("{}/{name}", self.path()), BYTES_MAX)
    }

    /// Returns the file names in a manifest list, or `None` if it is missing or corrupt.
    pub(super) fn manifests_of_list(&self, name: &str) -> Result<Option<HashSet<String>>, Error> {
        Ok(self.get(name)?.and_then(|list| listed_manifests(name, &list)))
    }

    pub(super) fn put(&self, name: &str, bytes: Bytes) -> Result<(), Error> {
        self.store.place().put(&format!("{}/{name}", self.path()), bytes)
    }

    pub(super) fn remove(&self, name: &str) -> Result<(), Error> {
        self.store.place().remove(&format!("{}/{name}", self.path()))
    }

    pub(super) fn names(&self) -> Result<Vec<String>, Error> {
        self.store.place().list(&self.path(), "")
    }

    /// Returns the names of the Avro files that were written no later than the newest version. A later one may belong to a
    /// version that another process is still writing.
    pub(super) fn settled_avro_files(&self, newest_version_in: &Folder) -> Result<Vec<String>, Error> {
        let versions = newest_version_in.store.place().list_dated(&newest_version_in.path())?;
        let newest =
            versions.into_iter().filter(|(name, _)| version_of(name).is_some()).map(|(_, time)| time).max();
        let mut files = self.store.place().list_dated(&self.path())?;
        files.retain(|(name, time)| {
            (LISTS.has_file(name) || MANIFESTS.has_file(name)) && Some(*time) <= newest
        });
        Ok(files.into_iter().map(|(name, _)| name).collect())
    }

    /// Returns the numbers of the versions in ascending order.
    pub(super) fn versions(&self) -> Result<Vec<u64>, Error> {
        let mut numbers: Vec<u64> = self.names()?.iter().filter_map(|name| version_of(name)).collect();
        numbers.sort_unstable();
        Ok(numbers)
    }

    /// Returns the version with the highest number. The hint may be behind after a crash.
    pub(super) fn latest(&self) -> Result<Option<(u64, Bytes)>, Error> {
        let Some(number) = self.versions()?.pop() else { return Ok(None) };
        let what = format!("{} was replaced while it was read", self.url_of(&version_name(number)));
        Ok(Some((number, self.get(&version_name(number))?.ok_or(Error::Store { what, is_transient: true })?)))
    }

    /// Writes a version, which is the commit point. Returns false if another writer has taken its number.
    pub(super) fn commit(&self, number: u64, bytes: Bytes) -> Result<bool, Error> {
        let name = version_name(number);
        let created = self.store.place().put_new(&format!("{}/{name}", self.path()), bytes.clone())?;
        // The same bytes are from an earlier attempt, whose response was lost.
        Ok(created == Created::Now || self.get(&name)? == Some(bytes))
    }

    /// Returns the content of the hint, if there is one.
    pub(super) fn hint(&self) -> Result<Option<String>, Error> {
        Ok(self.get(HINT)?.map(|bytes| String::from_utf8_lossy(&bytes).trim().to_owned()))
    }

    pub(super) fn set_hint(&self, number: u64) -> Result<(), Error> {
        self.put(HINT, number.to_string().into())
    }

    /// Leaves only a hint that keeps the table turned on. Up to version 0.1.7 the folder had copies of some versions,
    /// from which an engine would read outdated rows for ever.
    pub(super) fn remove_versions(&self) -> Result<(), Error> {
        if self.hint()?.as_deref() != Some(HINT_ELSEWHERE) {
            self.put(HINT, HINT_ELSEWHERE.into())?;
        }
        self.versions()?.into_iter().try_for_each(|number| self.remove(&version_name(number)))
    }

    /// Writes the hint again, if it is missing from a table of Loghold's.
    pub(super) fn restore_hint(&self) -> Result<(), Error> {
        let names = self.names()?;
        if names.iter().any(|name| name == HINT) || !names.iter().any(|name| LISTS.has_file(name)) {
            return Ok(());
        }
        match names.iter().filter_map(|name| version_of(name)).max() {
            Some(number) => self.set_hint(number),
            None => self.put(HINT, HINT_ELSEWHERE.into()),
        }
    }

    /// Returns whether it has a table that another program has written.
    pub(super) fn is_foreign(&self) -> Result<bool, Error> {
        let names = self.names()?;
        let is_table = names.iter().any(|name| name == HINT || name.ends_with(".metadata.json"));
        if !is_table || names.iter().any(|name| LISTS.has_file(name)) {
            return Ok(false);
        }
        let Some((_, bytes)) = self.latest()? else {
            return Ok(self.hint()?.as_deref() != Some(HINT_ELSEWHERE));
        };
        // A corrupt version is no JSON.
        Ok(serde_json::from_slice::<IgnoredAny>(&bytes).is_ok() && TableMetadata::decode(&bytes).is_none())
    }
}

fn version_of(name: &str) -> Option<u64> {
    name.strip_circumfix('v', ".metadata.json")?.parse().ok()
}
