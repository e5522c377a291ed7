//! `NewestRows`: a preview of the latest rows of a table with an inferred schema, formatted as text.
//!
//! It needs no query engine. It reads the Parquet files backwards, first those of the unsealed records and then the
//! chunks, until it has enough rows.

use std::io::Cursor;
use std::ops::Range;
use std::sync::Arc;

use arrow_array::cast::AsArray;
use arrow_array::{Array, ArrayRef, ListArray, RecordBatch, StructArray};
use arrow_buffer::{ArrowNativeType, OffsetBuffer};
use arrow_schema::{ArrowError, DataType, Fields, Schema, SchemaRef};
use bytes::Bytes;
use chunk_store::{Error, Manifest, Store};
use parquet::arrow::arrow_reader::{RowSelection, RowSelector};
use parquet::errors::ParquetError;
use parquet::file::metadata::{ColumnChunkMetaData, ParquetMetaData, ParquetMetaDataReader};
use parquet::file::reader::{ChunkReader, Length};
use serde_json::Value;

use crate::files::checked_file::CheckedFile;
use crate::files::pages;
use crate::files::parquet_file::{batch_rows, pages_bytes, read_error};
use crate::files::scratch::Scratch;
use crate::files::work::{Job, Work};
use crate::iceberg::dataset::Dataset;
use crate::inference::conform;
use crate::read::objects::scratch_error;
use crate::read::stored_rows::cell_as_json;

/// A longer cell is truncated after this many characters, and ends with an ellipsis.
const CELL_CHARACTERS_MAX: usize = 200;

/// The last rows of a table.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct NewestRows {
    /// The names of the columns. Each field of a struct is a column of its own, such as `customer.city`.
    pub columns: Vec<String>,
    /// The cells of each row, with the newest row first. Null is `None`, and a list is JSON.
    pub rows: Vec<Vec<Option<String>>>,
}

/// A byte range of a Parquet file, which the Parquet reader addresses by offsets in the whole file.
pub(super) struct FileSlice {
    /// Where `bytes` begins in the file.
    pub(super) offset: u64,
    pub(super) bytes: Bytes,
}

impl Dataset {
    /// Returns the last `count` rows of the dataset's table with an inferred schema, or no rows if there is no such
    /// table. Reads only the last row groups of the last files, and blocks the thread.
    ///
    /// # Errors
    /// [`Error::Store`]; [`Error::Damaged`] for a file that is missing or cannot be read.
    pub fn newest_rows(&self, store: &Store, count: usize) -> Result<NewestRows, Error> {
        self.newest_rows_within(&Scratch::default(), store, count)
    }

    /// Like [`Dataset::newest_rows`], but reserves its memory from `scratch`.
    ///
    /// # Errors
    /// Those of [`Dataset::newest_rows`].
    pub fn newest_rows_within(
        &self,
        scratch: &Scratch,
        store: &Store,
        count: usize,
    ) -> Result<NewestRows, Error> {
        scratch.work(Job::Peek, |work| self.read_newest(work, store, count)).map(|(rows, _)| rows)
    }

    fn read_newest(&self, work: &mut Work<'_>, store: &Store, count: usize) -> Result<NewestRows, Error> {
        let Some(stored_shape) = &self.stored_shape else { return Ok(NewestRows::default()) };
        let file = &stored_shape.file;
        let schema = Arc::new(Schema::new(stored_shape.shape.table_fields()));
        let has_rows = |chunk: &&Manifest| chunk.files.get(file).is_some_and(|entry| entry.rows > 0);
        let mut unsealed_files =
            self.head.iter().rev().flat_map(|part| &part.files).filter(|(name, _)| name == file);
        let mut chunks = self.sealed_manifests().rev().filter(has_rows);

        let mut newest = NewestRows::default();
        while let Some(missing_rows) =
            count.checked_sub(newest.rows.len()).filter(|missing_rows| *missing_rows > 0)
        {
            let mut earlier_rows = if let Some((_, blob)) = unsealed_files.next() {
                work.reserve(usize::try_from(blob.len()).unwrap_or(0))?;
                let bytes = blob.read(0..blob.len()).map_err(|error| scratch_error(&error))?;
                let footer = ParquetMetaDataReader::new()
                    .parse_and_finish(&bytes)
                    .map_err(|error| read_error(file, error))?;
                last_rows(work, file, footer, &schema, missing_rows, |_| {
                    Ok(FileSlice { offset: 0, bytes: bytes.clone() })
                })?
            } else if let Some(chunk) = chunks.next() {
                let (stored, footer) = CheckedFile::open(store, chunk, file)?;
                last_rows(work, &stored.name, footer, &schema, missing_rows, |range| {
                    Ok(FileSlice { offset: range.start, bytes: stored.read(range)? })
                })?
            } else {
                break;
            };
            newest.rows.append(&mut earlier_rows.rows);
            if !earlier_rows.columns.is_empty() {
                newest.columns = earlier_rows.columns;
            }
        }
        Ok(newest)
    }
}

/// Returns the last `rows_max` rows of a file, converted to `schema`. `read` fetches a byte range of the file.
fn last_rows(
    work: &mut Work<'_>,
    name: &str,
    footer: ParquetMetaData,
    schema: &SchemaRef,
    rows_max: usize,
    read: impl Fn(Range<u64>) -> Result<FileSlice, Error>,
) -> Result<NewestRows, Error> {
    let batch_size = batch_rows(&footer).min(rows_max);
    let footer = Arc::new(footer);
    let mut newest = NewestRows::default();
    for (group_index, group) in footer.row_groups().iter().enumerate().rev() {
        let group_rows = usize::try_from(group.num_rows()).unwrap_or(0);
        let count = rows_max.saturating_sub(newest.rows.len()).min(group_rows);
        if count == 0 {
            continue;
        }

        let ranges = || group.columns().iter().map(ColumnChunkMetaData::byte_range);
        let start = ranges().map(|(start, _)| start).min().unwrap_or(0);
        let end = ranges().map(|(start, len)| start.saturating_add(len)).max().unwrap_or(0);
        let reader_bytes =
            footer.memory_size() + usize::try_from(end - start).unwrap_or(0) + 2 * pages_bytes(group);
        work.reserve(reader_bytes)?;

        let selection =
            RowSelection::from(vec![RowSelector::skip(group_rows - count), RowSelector::select(count)]);
        let reader = pages::reader(
            read(start..end)?,
            Arc::clone(&footer),
            group_index..group_index + 1,
            batch_size,
            Some(selection),
        );
        // A row group yields its batches oldest first. Inserting each at the same index puts the newest first.
        let insert_index = newest.rows.len();
        for rows in reader.map_err(|error| read_error(name, error))? {
            let rows = rows.map_err(|error| read_error(name, error))?;
            work.reserve(reader_bytes + 2 * rows.get_array_memory_size())?;
            newest.insert(insert_index, &rows, schema).map_err(|error| read_error(name, error))?;
        }
    }
    Ok(newest)
}

impl NewestRows {
    /// Formats a batch, and inserts its rows at `index` in reverse order.
    fn insert(&mut self, index: usize, rows: &RecordBatch, schema: &SchemaRef) -> Result<(), ArrowError> {
        // Long lists are truncated before formatting, which works only for one row at a time.
        let items = |column: &ArrayRef| max_list_items(column.as_ref());
        if rows.num_rows() > 1 && rows.columns().iter().map(items).any(|items| items > CELL_CHARACTERS_MAX) {
            return (0..rows.num_rows()).try_for_each(|row| self.insert(index, &rows.slice(row, 1), schema));
        }

        let columns = rows.columns().iter().map(truncate_lists).collect::<Result<_, _>>()?;
        let rows = conform(&RecordBatch::try_new(rows.schema(), columns)?, schema)?;
        let mut leaves = Vec::new();
        find_leaves("", rows.schema_ref().fields(), rows.columns(), &mut leaves);
        let cells = |row| leaves.iter().map(|(_, column)| cell(column, row)).collect();
        self.rows.splice(index..index, (0..rows.num_rows()).rev().map(cells));
        self.columns = leaves.into_iter().map(|(name, _)| name).collect();
        Ok(())
    }
}

/// Returns the largest total number of list items at any nesting level of a column.
fn max_list_items(column: &dyn Array) -> usize {
    match (column.as_struct_opt(), column.as_list_opt::<i32>()) {
        (Some(structs), _) => {
            structs.columns().iter().map(|field| max_list_items(field.as_ref())).max().unwrap_or(0)
        }
        (_, Some(list)) => list.values().len().max(max_list_items(list.values().as_ref())),
        _ => 0,
    }
}

/// Drops the list items that would be cut from a cell's text anyway. All rows share one limit, so the column must
/// have a single row, or no more than [`CELL_CHARACTERS_MAX`] items in total.
fn truncate_lists(column: &ArrayRef) -> Result<ArrayRef, ArrowError> {
    let nulls = column.nulls().cloned();
    Ok(match column.data_type() {
        DataType::Struct(fields) => {
            let columns =
                column.as_struct().columns().iter().map(truncate_lists).collect::<Result<_, _>>()?;
            Arc::new(StructArray::try_new(fields.clone(), columns, nulls)?)
        }
        DataType::List(field) => {
            let list = column.as_list::<i32>();
            let mut items_left = CELL_CHARACTERS_MAX;
            let lengths = list.offsets().lengths().map(|len| {
                let kept_items = len.min(items_left);
                items_left -= kept_items;
                kept_items
            });
            let offsets = OffsetBuffer::from_lengths(lengths.collect::<Vec<_>>());
            let first_item = list.value_offsets().first().map_or(0, |first_item| first_item.as_usize());
            let items = truncate_lists(&list.values().slice(first_item, CELL_CHARACTERS_MAX - items_left))?;
            Arc::new(ListArray::try_new(Arc::clone(field), offsets, items, nulls)?)
        }
        _ => ArrayRef::clone(column),
    })
}

/// Flattens structs, and appends each leaf column with its dotted name to `leaves`.
fn find_leaves(prefix: &str, fields: &Fields, columns: &[ArrayRef], leaves: &mut Vec<(String, ArrayRef)>) {
    for (field, column) in fields.iter().zip(columns) {
        let name = format!("{prefix}{}", field.name());
        match column.as_struct_opt() {
            Some(structs) => find_leaves(&format!("{name}."), structs.fields(), structs.columns(), leaves),
            None => leaves.push((name, ArrayRef::clone(column))),
        }
    }
}

/// Formats one cell, and truncates it. Returns `None` for null, and for an unsupported type.
fn cell(column: &ArrayRef, row: usize) -> Option<String> {
    let text = match (column.data_type(), cell_as_json(column.as_ref(), row)?) {
        (_, Value::Null) => return None,
        // A binary column holds the records that are not JSON, and most of those are lines of text.
        (DataType::Binary, _) => String::from_utf8_lossy(column.as_binary::<i32>().value(row)).into_owned(),
        (_, Value::String(text)) => text,
        (_, other) => other.to_string(),
    };
    Some(match text.char_indices().nth(CELL_CHARACTERS_MAX) {
        Some((end, _)) => format!("{}…", text.get(..end)?),
        None => text,
    })
}

impl FileSlice {
    /// Returns the bytes from the file offset `start` to the end of the slice.
    fn bytes_from(&self, start: u64) -> Result<Bytes, ParquetError> {
        let skipped = start.checked_sub(self.offset).and_then(|skipped| usize::try_from(skipped).ok());
        skipped
            .filter(|skipped| *skipped <= self.bytes.len())
            .map(|skipped| self.bytes.slice(skipped..))
            .ok_or_else(out_of_range)
    }
}

pub(super) fn out_of_range() -> ParquetError {
    ParquetError::General("a page lies outside of its row group".to_owned())
}

impl Length for FileSlice {
    /// Returns the file offset at which the slice ends, because the reader takes the slice for the whole file.
    fn len(&self) -> u64 {
        self.offset.saturating_add(self.bytes.len() as u64)
    }
}

impl ChunkReader for FileSlice {
    type T = Cursor<Bytes>;

    fn get_read(&self, start: u64) -> Result<Cursor<Bytes>, ParquetError> {
        self.bytes_from(start).map(Cursor::new)
    }

    fn get_bytes(&self, start: u64, length: usize) -> Result<Bytes, ParquetError> {
        let rest = self.bytes_from(start)?;
        (length <= rest.len()).then(|| rest.slice(..length)).ok_or_else(out_of_range)
    }
}
