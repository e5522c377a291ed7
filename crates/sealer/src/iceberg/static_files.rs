//! Writes static Iceberg metadata into the store, for engines that cannot reach a running server.
//!
//! The files follow Iceberg's file system layout: `v<version>.metadata.json`, and a *version hint* with the current
//! version. The version is the sequence number of the store's next manifest. When an epoch begins, the keeper renews
//! the files, and later deletes the old ones.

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
    // Iceberg readers do not percent-decode a location, so it is written decoded.
    let location = &*percent_decode_str(store.url().trim_end_matches('/')).decode_utf8_lossy();
    let mut written_tables = Vec::new();
    for table in dataset.tables() {
        if is_foreign(store, table)? {
            let what = format!(
                "{location}/{FOLDER}/{table} is an Iceberg table that Loghold did not write: move it"
            );
            return Err(Error::Store { what, is_transient: false });
        }

        let mut manifests = IcebergManifests::default();
        let missing_footers = manifests.footers.missing(table, &dataset);
        manifests.footers.add(dataset.footers(table, store, &missing_footers)?);
        let Some(mut iceberg_table) = dataset.iceberg(table, location, &mut manifests) else { continue };
        let dir = format!("{FOLDER}/{table}");
        // ClickHouse looks for the metadata below the table's location.
        if let Some(location_field) = iceberg_table.metadata.get_mut("location") {
            *location_field = format!("{location}/{dir}").into();
        }

        // The metadata JSON is written below, under the name that the version hint refers to.
        iceberg_table.objects.retain(|(name, _)| *name != iceberg_table.metadata_name);
        for (name, bytes) in iceberg_table.objects {
            if store.url().contains('%') {
                // Overwrite the file, because earlier releases wrote the percent-encoded location into it.
                store.place().put(&name, bytes)?;
            } else {
                store.place().put_new(&name, bytes)?;
            }
        }

        let version = dataset.sequence;
        let metadata = format!("{dir}/metadata/v{version}.metadata.json");
        store.place().put(&metadata, iceberg_table.metadata.to_string().into())?;
        store.place().put(&format!("{dir}/metadata/{HINT}"), version.to_string().into())?;
        written_tables.push(IcebergFiles {
            table: table.to_owned(),
            rows: iceberg_table.rows,
            files: iceberg_table.files,
            url: format!("{location}/{dir}"),
            metadata: format!("{location}/{metadata}"),
        });
    }
    Ok(written_tables)
}

/// Rewrites the static metadata, if the store has some that predates `mark`, the sequence number of the manifest that
/// began the current epoch. Returns whether it did.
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

/// Deletes the static metadata from before the manifest numbered `mark`. That metadata refers to obsolete files, and
/// its column bounds may contain values of erased rows.
pub(crate) fn remove_old_iceberg(store: &Store, mark: u64) -> Result<(), Error> {
    let version_of = |name: &str| name.strip_prefix('v')?.strip_suffix(".metadata.json")?.parse::<u64>().ok();
    // The id is in the names of manifest lists (`snap-<id>.avro`) and of manifests (`m-<digest>.<id>.avro`).
    let snapshot_id_of = |name: &str| {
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
        let dated_files = store.place().list_dated(&dir)?;
        let mut kept_snapshots = HashSet::new();
        let mut newest_metadata_time = None;
        for (name, time) in dated_files.iter().filter(|(name, _)| version_of(name) > Some(mark)) {
            let bytes = store.place().get(&format!("{dir}/{name}"), METADATA_BYTES_MAX)?.unwrap_or_default();
            let metadata: serde_json::Value = serde_json::from_slice(&bytes).unwrap_or_default();
            kept_snapshots.extend(metadata.get("current-snapshot-id").and_then(serde_json::Value::as_i64));
            newest_metadata_time = newest_metadata_time.max(Some(*time));
        }

        for (name, time) in &dated_files {
            // A newer manifest or manifest list may belong to metadata that is still being written.
            let is_unused = snapshot_id_of(name).is_some_and(|id| !kept_snapshots.contains(&id))
                && Some(*time) <= newest_metadata_time;
            if is_unused || version_of(name).is_some_and(|version| version <= mark) {
                store.place().remove(&format!("{dir}/{name}"))?;
            }
        }
    }
    Ok(())
}

/// Returns whether another program has written table metadata here. Our manifest lists are named
/// `snap-<number>.avro`, while other writers add a UUID. So metadata without such a list is foreign.
fn is_foreign(store: &Store, table: &str) -> Result<bool, Error> {
    let names = store.place().list(&format!("{FOLDER}/{table}/metadata"), "")?;
    let has_any_file = |patterns| names.iter().any(|name| host::OwnNames(patterns).has_file(name));
    Ok(has_any_file(&[HINT, "*.metadata.json"]) && !has_any_file(&["snap-#.avro"]))
}
