//! Connects the Parquet encoder to the `ngram-filter` crate. A file's *n-gram filter* records which short substrings
//! occur in each *segment* (a range of rows), so that a text search can skip the other segments. This module feeds a
//! file's strings to its filter, and decides which files get one.

use std::ops::Range;

use arrow_array::cast::AsArray;
use arrow_array::{Array, RecordBatch};
use arrow_schema::DataType;
use ngram_filter::{Builder, FOOTER_KEY};
use parquet::file::metadata::ParquetMetaData;

/// A file below both limits gets no filter: it is scanned about as quickly as a filter is read, and is soon compacted.
const FILE_ROWS_MIN: u64 = 8 << 10;
const FILE_BYTES_MIN: u64 = 1 << 20;

/// Rows are added in slices of at most this size, because a segment of the filter can only end between two slices.
const SLICE_ROWS: usize = 512;
const SLICE_BYTES: usize = 128 << 10;

/// Returns whether a rewritten chunk of this size gets a filter.
pub(crate) fn is_worth_a_filter(rows: u64, bytes: u64) -> bool {
    rows >= FILE_ROWS_MIN || bytes >= FILE_BYTES_MIN
}

/// Returns whether a file has a filter, or a footer entry that says that a filter was not worthwhile.
pub(crate) fn has_filter(footer: &ParquetMetaData) -> bool {
    let mut entries = footer.file_metadata().key_value_metadata().into_iter().flatten();
    entries.any(|entry| entry.key == FOOTER_KEY)
}

/// Adds all strings and binary values of the next rows. `file_bytes` is the size of the file so far.
pub(super) fn add_rows(filter: &mut Builder, rows: &RecordBatch, file_bytes: u64) {
    // The first pass only measures the strings, to choose the number of rows in a slice.
    let mut text_bytes = 0;
    for_each_text(filter, rows, 0..rows.num_rows(), &mut |_, offsets, _| text_bytes += span(offsets).len());
    let slice_rows = (SLICE_BYTES * rows.num_rows() / text_bytes.max(1)).clamp(1, SLICE_ROWS);
    for start in (0..rows.num_rows()).step_by(slice_rows) {
        let slice = start..rows.num_rows().min(start + slice_rows);
        for_each_text(filter, rows, slice.clone(), &mut Builder::add_values);
        filter.end_rows(slice.len() as u64, file_bytes);
    }
}

/// A callback for the offsets and the data of some values of a column.
type OnValues<'a> = dyn FnMut(&mut Builder, &[i32], &[u8]) + 'a;

/// Calls `on_values` for each string or binary column, with its values in these rows.
fn for_each_text(
    filter: &mut Builder,
    batch: &RecordBatch,
    rows: Range<usize>,
    on_values: &mut OnValues<'_>,
) {
    for column in batch.columns() {
        visit(filter, column, rows.clone(), on_values);
    }
}

/// Like [`for_each_text`], for one column. Descends into lists and structs.
fn visit(filter: &mut Builder, column: &dyn Array, rows: Range<usize>, on_values: &mut OnValues<'_>) {
    match column.data_type() {
        DataType::Utf8 => {
            let strings = column.as_string::<i32>();
            on_values(filter, offsets_of(strings.value_offsets(), rows), strings.value_data());
        }
        DataType::Binary => {
            let values = column.as_binary::<i32>();
            on_values(filter, offsets_of(values.value_offsets(), rows), values.value_data());
        }
        DataType::List(_) => {
            let list = column.as_list::<i32>();
            visit(filter, list.values(), span(offsets_of(list.value_offsets(), rows)), on_values);
        }
        DataType::Struct(_) => {
            for field in column.as_struct().columns() {
                visit(filter, field, rows.clone(), on_values);
            }
        }
        DataType::Boolean | DataType::Null => {}
        other if other.is_primitive() => {}
        // An unknown type may contain strings. A filter without them would make a search skip matching rows.
        _ => filter.abandon(),
    }
}

/// Returns the Arrow offsets that delimit these rows, which are one more than the rows.
fn offsets_of(offsets: &[i32], rows: Range<usize>) -> &[i32] {
    offsets.get(rows.start..=rows.end).unwrap_or_default()
}

/// Returns the range from the first offset to the last.
fn span(offsets: &[i32]) -> Range<usize> {
    let position = |offset: Option<&i32>| offset.map_or(0, |offset| offset.cast_unsigned() as usize);
    position(offsets.first())..position(offsets.last())
}
