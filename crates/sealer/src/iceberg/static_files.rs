//! Writes static Iceberg metadata into the store, for engines that cannot reach a running server.

use std::collections::HashSet;

use chunk_store::{Error, Store};
use percent_encoding::percent_decode_str;
use serde::Serialize;

use crate::iceberg::dataset::SealedTables;
use crate::iceberg::table::IcebergManifests;

const FOLDER: &str = "iceberg";
const HINT: &str = "version-hint.text";

/// The size limit for a metadata file, which is enough for a table with a thousand columns.
const METADATA_BYTES_MAX: u64 = 64 << 20;

/// A table whose Iceberg metadata was written. `loghold store iceberg` prints these fields.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct IcebergFiles {
    /// The name of the table.
    pub table: String,
    /// The number of rows.
    pub rows: u64,
    /// The number of files with rows.
    pub files: u64,
    /// The URL of its directory, which engines need.
    pub url: String,
    /// The URL of its current metadata file.
    pub metadata: String,
}

/// Writes the current Iceberg metadata of all sealed tables into the store, for engines that cannot reach a running
/// server. Blocks the thread.
///
/// The files only describe what the chain of manifests contains. If they are deleted, no row is lost, and the
/// next call writes them again.
///
/// The version hint, which names the current metadata, is written last.
///
/// # Errors
/// [`Error::Store`]; [`Error::Damaged`] for a file that differs from what was sealed.
pub fn write_iceberg(store: &Store) -> Result<Vec<IcebergFiles>, Error> {
    let dataset = SealedTables::of(store).look()?;
    // Iceberg's locations are paths after a scheme, and readers do not decode them.
    let location = &*percent_decode_str(store.url().trim_end_matches('/')).decode_utf8_lossy();
    let mut written = Vec::new();
    for table in dataset.tables() {
        if is_foreign(store, table)? {
            let what = format!(
                "{location}/{FOLDER}/{table} is an Iceberg table that Loghold did not write: move it"
            );
            return Err(Error::Store { what, is_transient: false });
        }

        let mut manifests = IcebergManifests::default();
        let missing = manifests.footers.missing(table, &dataset);
        manifests.footers.add(dataset.footers(table, store, &missing)?);
        let Some(mut generated) = dataset.iceberg(table, location, &mut manifests) else { continue };
        let dir = format!("{FOLDER}/{table}");
        // ClickHouse looks for the metadata below the table's location.
        if let Some(location_field) = generated.metadata.get_mut("location") {
            *location_field = format!("{location}/{dir}").into();
        }

        generated.objects.retain(|(name, _)| *name != generated.metadata_name);
        for (name, bytes) in generated.objects {
            if store.url().contains('%') {
                // Earlier releases wrote these files with the encoded location.
                store.place().put(&name, bytes)?;
            } else {
                store.place().put_new(&name, bytes)?;
            }
        }

        let version = dataset.sequence;
        let metadata = format!("{dir}/metadata/v{version}.metadata.json");
        store.place().put(&metadata, generated.metadata.to_string().into())?;
        store.place().put(&format!("{dir}/metadata/{HINT}"), version.to_string().into())?;
        written.push(IcebergFiles {
            table: table.to_owned(),
            rows: generated.rows,
            files: generated.files,
            url: format!("{location}/{dir}"),
            metadata: format!("{location}/{metadata}"),
        });
    }
    Ok(written)
}

/// Rewrites the static metadata if the store has some from before the manifest numbered `mark`. Returns whether it did.
pub(crate) fn renew_iceberg(store: &Store, mark: u64) -> Result<bool, Error> {
    for table in store.place().folders(FOLDER)? {
        let hint = store.place().get(&format!("{FOLDER}/{table}/metadata/{HINT}"), METADATA_BYTES_MAX)?;
        let version = hint.and_then(|bytes| str::from_utf8(&bytes).ok()?.parse::<u64>().ok());
        if version.is_some_and(|version| version <= mark) && !is_foreign(store, &table)? {
            return write_iceberg(store).map(|_| true);
        }
    }
    Ok(false)
}

/// Deletes the static metadata from before the manifest numbered `mark`. It refers to obsolete files, and its column
/// bounds contain values of rows.
pub(crate) fn remove_old_iceberg(store: &Store, mark: u64) -> Result<(), Error> {
    let version = |name: &str| name.strip_prefix('v')?.strip_suffix(".metadata.json")?.parse::<u64>().ok();
    let snapshot = |name: &str| {
        let name = name.strip_suffix(".avro")?;
        name.strip_prefix("snap-")
            .or_else(|| Some(name.strip_prefix("m-")?.split_once('.')?.1))?
            .parse::<i64>()
            .ok()
    };

    for table in store.place().folders(FOLDER)? {
        if is_foreign(store, &table)? {
            continue;
        }

        let dir = format!("{FOLDER}/{table}/metadata");
        let listed = store.place().list_dated(&dir)?;
        let mut kept = HashSet::new();
        let mut newest = None;
        for (name, time) in listed.iter().filter(|(name, _)| version(name) > Some(mark)) {
            let bytes = store.place().get(&format!("{dir}/{name}"), METADATA_BYTES_MAX)?.unwrap_or_default();
            let metadata: serde_json::Value = serde_json::from_slice(&bytes).unwrap_or_default();
            kept.extend(metadata.get("current-snapshot-id").and_then(serde_json::Value::as_i64));
            newest = newest.max(Some(*time));
        }

        for (name, time) in &listed {
            // A newer manifest or manifest list may belong to metadata that is still being written.
            let is_unused = snapshot(name).is_some_and(|id| !kept.contains(&id)) && Some(*time) <= newest;
            if is_unused || version(name).is_some_and(|version| version <= mark) {
                store.place().remove(&format!("{dir}/{name}"))?;
            }
        }
    }
    Ok(())
}

/// Returns whether another program has written table metadata here. Other writers put a UUID into the names of their
/// manifest lists.
fn is_foreign(store: &Store, table: &str) -> Result<bool, Error> {
    let names = store.place().list(&format!("{FOLDER}/{table}/metadata"), "")?;
    let has = |patterns| names.iter().any(|name| host::OwnNames(patterns).has_file(name));
    Ok(has(&[HINT, "*.metadata.json"]) && !has(&["snap-#.avro"]))
}
