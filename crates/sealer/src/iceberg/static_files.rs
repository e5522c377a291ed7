//! Writes the descriptions of tables into their store, for engines that cannot reach a running server.

use chunk_store::{Error, Store};
use serde::Serialize;

use crate::iceberg::dataset::SealedTables;
use crate::iceberg::table::IcebergManifests;

/// A table that was written. `loghold store iceberg` prints these fields.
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
    /// The URL of the file that describes its current content.
    pub metadata: String,
}

/// Writes the description of all tables of a sealed dataset as they are now, as files of the store, for
/// engines that cannot reach a running server. Blocks the thread.
///
/// The files only describe what the chain of manifests contains. If they are deleted, no row is lost, and the
/// next call writes them again.
///
/// The file that names the current description is written last, and is the only one that is ever replaced.
///
/// # Errors
/// [`Error::Store`]; [`Error::Damaged`] for a file that differs from what was sealed.
pub fn write_iceberg(store: &Store) -> Result<Vec<IcebergFiles>, Error> {
    let dataset = SealedTables::of(store).look()?;
    let location = store.url().trim_end_matches('/');
    let mut written = Vec::new();
    for table in dataset.tables() {
        let mut manifests = IcebergManifests::default();
        let missing = manifests.footers.missing(table, &dataset);
        manifests.footers.add(dataset.footers(table, store, &missing)?);
        let Some(mut described) = dataset.iceberg(table, location, &mut manifests) else { continue };
        let dir = format!("iceberg/{table}");
        // ClickHouse looks for the metadata below the table's location.
        if let Some(own) = described.metadata.get_mut("location") {
            *own = format!("{location}/{dir}").into();
        }
        described.objects.retain(|(name, _)| *name != described.metadata_name);
        for (name, bytes) in described.objects {
            store.place().put_new(&name, bytes)?;
        }
        let version = dataset.sequence;
        let metadata = format!("{dir}/metadata/v{version}.metadata.json");
        store.place().put(&metadata, described.metadata.to_string().into())?;
        store.place().put(&format!("{dir}/metadata/version-hint.text"), version.to_string().into())?;
        written.push(IcebergFiles {
            table: table.to_owned(),
            rows: described.rows,
            files: described.files,
            url: format!("{location}/{dir}"),
            metadata: format!("{location}/{metadata}"),
        });
    }
    Ok(written)
}
