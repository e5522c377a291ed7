//! Finds the inferred `decimal(38, 0)` columns whose values all fit in 64 bits.
//!
//! A column gets that type if its first value is above 2^53, like most snowflake ids and nanosecond timestamps. Some
//! clients turn every decimal into a double, which rounds such values. These clients are better served with a 64-bit
//! integer.
//!
//! The check reads no rows. It uses each file's *ranges*: the minimum and maximum (the *bounds*) of each column.

use chunk_store::{ColumnRange, Manifest};

use crate::files::field_ids::TableColumn;
use crate::files::ranges::COLUMNS_MAX;
use crate::iceberg::dataset::Dataset;
use crate::iceberg::footers::Footers;

const LARGE_INTEGER: &str = "decimal(38, 0)";

/// Returns the field ids of the columns with a bound of more than 8 bytes. Iceberg stores a decimal bound in as few
/// bytes as possible, so such a decimal column does not fit in 64 bits.
pub(crate) fn wide_columns(ranges: &[ColumnRange]) -> impl Iterator<Item = u32> {
    let is_wide = |range: &&ColumnRange| range.least.len().max(range.greatest.len()) > size_of::<i64>();
    ranges.iter().filter(is_wide).map(|range| range.column)
}

impl Dataset {
    /// Returns the field ids of a table's top-level columns that were inferred as `decimal(38, 0)`. Only the columns
    /// for which files store ranges are considered.
    pub fn large_integer_columns(&self, table: &str) -> Vec<u32> {
        let (Some(shape), Some(columns)) = (self.shape(), self.columns(&format!("{table}.parquet"))) else {
            return Vec::new();
        };
        let schema_columns = shape.columns();
        // A user has pinned the type of such a column, or a producer has declared it (`is_guessed`).
        let is_pinned_or_declared = |name: &str| {
            schema_columns.iter().any(|column| (column.is_pinned || column.is_guessed) && column.name == name)
        };
        let is_inferred = |column: &&TableColumn| {
            column.kind == LARGE_INTEGER && !column.name.contains('.') && !is_pinned_or_declared(&column.name)
        };
        columns.iter().take(COLUMNS_MAX).filter(is_inferred).map(|column| column.id).collect()
    }

    /// Returns whether all values of one of [those columns](Dataset::large_integer_columns) are known to fit in 64
    /// bits.
    pub fn fits_long(&self, table: &str, column: u32, footers: &Footers) -> bool {
        let file = format!("{table}.parquet");
        // A file without any ranges proves nothing. In a file with ranges, a column without one has no values, so it
        // fits.
        let fits = |chunk: &Manifest| {
            let ranges = footers.ranges(self, chunk, &file, |id| id == column).unwrap_or_default();
            footers.range_count(self, chunk, &file) > Some(0) && wide_columns(&ranges).next().is_none()
        };
        let fits_in_chunk =
            |chunk: &Manifest| chunk.files.get(&file).is_none_or(|entry| entry.rows == 0) || fits(chunk);
        self.sealed_manifests().all(fits_in_chunk)
            && self.head.iter().all(|part| !part.wide_columns.contains(&column))
    }
}
