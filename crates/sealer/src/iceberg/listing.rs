//! The schema and the files of a table as plain values, for an engine that does not need Iceberg manifests. The
//! engine skips files by their *ranges*: the minimum and maximum of each column.

use chunk_store::{ColumnRange, Manifest};
use serde_json::Value;

use crate::iceberg::dataset::Dataset;
use crate::iceberg::footers::Footers;
use crate::iceberg::schema::Schema;

/// A Parquet file of a table.
#[derive(Debug)]
#[non_exhaustive]
pub struct TableFile {
    /// Its name, relative to the table's location.
    pub name: String,
    /// The id of its chunk. Together with the name, it identifies the file uniquely.
    pub chunk: String,
    /// Its size.
    pub bytes: u64,
    /// The number of its rows, which is never zero.
    pub rows: u64,
    /// The value ranges of the requested columns, where they are known.
    pub ranges: Vec<ColumnRange>,
}

impl Dataset {
    /// Returns the Iceberg schema of a table as JSON. `None` if there is no such table.
    pub fn schema_of(&self, table: &str) -> Option<Value> {
        let columns = self.columns(&format!("{table}.parquet"))?;
        Some(self.shape().map_or_else(|| Schema::of(&columns), Schema::of_shape).json)
    }

    /// Returns the files of a table in row order, with the value ranges of the columns whose field ids are in
    /// `columns`.
    pub fn files_of(&self, table: &str, columns: &[u32], footers: &Footers) -> Vec<TableFile> {
        let file = format!("{table}.parquet");
        let to_table_file = |chunk: &Manifest| {
            let entry = chunk.files.get(&file).filter(|entry| entry.rows > 0)?;
            let ranges =
                footers.ranges(self, chunk, &file, |id| columns.contains(&id)).unwrap_or_else(|| {
                    let record_range = self.shape().map(|_| range_of_records(chunk));
                    record_range.into_iter().filter(|range| columns.contains(&range.column)).collect()
                });
            Some(TableFile {
                name: chunk.object_name(&file),
                chunk: chunk.chunk.clone(),
                bytes: entry.bytes,
                rows: entry.rows,
                ranges,
            })
        };
        self.manifests().filter_map(to_table_file).collect()
    }
}

/// Returns the range of `_record` (field id 1), the record number in a table with an inferred schema. A chunk's
/// manifest gives this range even if no other is known, as for unsealed rows.
fn range_of_records(chunk: &Manifest) -> ColumnRange {
    let [least, greatest] = [chunk.first_transid, chunk.last_transid].map(|id| id.to_le_bytes().into());
    ColumnRange { column: 1, least, greatest, nulls: 0 }
}
