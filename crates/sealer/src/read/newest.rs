//! `NewestRows`: the last rows of a table that shapes itself, as text for people.

use std::io::Cursor;
use std::ops::Range;
use std::sync::Arc;

use arrow_array::cast::AsArray;
use arrow_array::{Array, ArrayRef, RecordBatch};
use arrow_schema::{DataType, Fields, Schema};
use bytes::Bytes;
use chunk_store::{Error, Manifest, Store};
use parquet::arrow::arrow_reader::{
    ArrowReaderMetadata, ArrowReaderOptions, ParquetRecordBatchReaderBuilder,
};
use parquet::errors::ParquetError;
use parquet::file::metadata::{ColumnChunkMetaData, ParquetMetaData, ParquetMetaDataReader};
use parquet::file::reader::{ChunkReader, Length};
use serde_json::Value;

use crate::files::parquet_file::{footer, unread};
use crate::iceberg::dataset::Dataset;
use crate::read::objects::unkept;
use crate::read::stored_rows::value;
use crate::shape::conform;

/// A longer cell is cut after this many characters, and ends with an ellipsis.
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

/// The bytes of one row group, and where they begin in their file.
struct RowGroup(u64, Bytes);

impl Dataset {
    /// Returns the last rows of its table that shapes itself, and none if it has no such table. It reads only the last
    /// row groups of its last files, and blocks the thread.
    ///
    /// # Errors
    /// [`Error::Store`]; [`Error::Damaged`] for a file that is missing or cannot be read.
    pub fn newest_rows(&self, store: &Store, count: usize) -> Result<NewestRows, Error> {
        let Some(shaped) = &self.shaped else { return Ok(NewestRows::default()) };
        let (file, schema) = (&shaped.file, Arc::new(Schema::new(shaped.shape.table_fields())));
        let has_rows = |chunk: &&Manifest| chunk.files.get(file).is_some_and(|entry| entry.rows > 0);
        let unsealed = self.head.iter().rev().flat_map(|part| &part.files).filter(|(name, _)| name == file);
        let (mut unsealed, mut chunks) = (unsealed, self.chunks.iter().rev().filter(has_rows));
        let mut newest = NewestRows::default();
        while let Some(wanted) = count.checked_sub(newest.rows.len()).filter(|wanted| *wanted > 0) {
            let batches = if let Some((_, blob)) = unsealed.next() {
                let bytes = blob.read(0..blob.len()).map_err(|error| unkept(&error))?;
                let footer = ParquetMetaDataReader::new()
                    .parse_and_finish(&bytes)
                    .map_err(|error| unread(file, error))?;
                last_rows(file, footer, wanted, |_| Ok(RowGroup(0, bytes.clone())))?
            } else if let Some(chunk) = chunks.next() {
                let name = chunk.object_name(file);
                last_rows(&name, footer(store, chunk, file)?, wanted, |range| {
                    let bytes = store.place().get_part(&name, range.clone())?;
                    Ok(RowGroup(range.start, bytes.ok_or_else(|| Error::damaged(&name, "it is not there"))?))
                })?
            } else {
                break;
            };
            for rows in batches {
                newest.add(&conform(&rows, &schema).map_err(|error| unread(file, error))?);
            }
        }
        Ok(newest)
    }
}

/// Returns the last rows of a file, with the later batch first.
fn last_rows(
    name: &str,
    footer: ParquetMetaData,
    mut wanted: usize,
    read: impl Fn(Range<u64>) -> Result<RowGroup, Error>,
) -> Result<Vec<RecordBatch>, Error> {
    let known = ArrowReaderMetadata::try_new(Arc::new(footer), ArrowReaderOptions::new());
    let (known, mut batches) = (known.map_err(|error| unread(name, error))?, Vec::new());
    for (number, group) in known.metadata().row_groups().iter().enumerate().rev() {
        if wanted == 0 {
            break;
        }
        let ranges = || group.columns().iter().map(ColumnChunkMetaData::byte_range);
        let start = ranges().map(|(start, _)| start).min().unwrap_or(0);
        let end = ranges().map(|(start, len)| start.saturating_add(len)).max().unwrap_or(0);
        let rows = usize::try_from(group.num_rows()).unwrap_or(0);
        let builder = ParquetRecordBatchReaderBuilder::new_with_metadata(read(start..end)?, known.clone());
        let builder = builder.with_row_groups(vec![number]).with_offset(rows.saturating_sub(wanted));
        // One batch has all the rows that are wanted.
        let batch = builder.with_batch_size(wanted).build().map_err(|error| unread(name, error))?.next();
        batches.extend(batch.transpose().map_err(|error| unread(name, error))?);
        wanted = wanted.saturating_sub(rows);
    }
    Ok(batches)
}

impl NewestRows {
    /// Adds earlier rows.
    fn add(&mut self, rows: &RecordBatch) {
        let mut leaves = Vec::new();
        find_leaves("", (rows.schema_ref().fields(), rows.columns()), &mut leaves);
        let cells = |row| leaves.iter().map(|(_, column)| cell(column, row)).collect();
        self.rows.extend((0..rows.num_rows()).rev().map(cells));
        self.columns = leaves.into_iter().map(|(name, _)| name).collect();
    }
}

fn find_leaves(
    prefix: &str,
    (fields, columns): (&Fields, &[ArrayRef]),
    leaves: &mut Vec<(String, ArrayRef)>,
) {
    for (field, column) in fields.iter().zip(columns) {
        let name = format!("{prefix}{}", field.name());
        match column.as_struct_opt() {
            Some(inner) => find_leaves(&format!("{name}."), (inner.fields(), inner.columns()), leaves),
            None => leaves.push((name, ArrayRef::clone(column))),
        }
    }
}

fn cell(column: &ArrayRef, row: usize) -> Option<String> {
    let text = match (column.data_type(), value(column.as_ref(), row)?) {
        (_, Value::Null) => return None,
        // These are the records that are no JSON, and most of them are lines of text.
        (DataType::Binary, _) => String::from_utf8_lossy(column.as_binary::<i32>().value(row)).into_owned(),
        (_, Value::String(text)) => text,
        (_, other) => other.to_string(),
    };
    Some(match text.char_indices().nth(CELL_CHARACTERS_MAX) {
        Some((end, _)) => format!("{}…", text.get(..end)?),
        None => text,
    })
}

impl RowGroup {
    fn rest(&self, start: u64) -> Result<Bytes, ParquetError> {
        let skipped = start.checked_sub(self.0).and_then(|skipped| usize::try_from(skipped).ok());
        skipped
            .filter(|skipped| *skipped <= self.1.len())
            .map(|skipped| self.1.slice(skipped..))
            .ok_or_else(outside)
    }
}

fn outside() -> ParquetError {
    ParquetError::General("a page lies outside of its row group".to_owned())
}

impl Length for RowGroup {
    fn len(&self) -> u64 {
        self.0.saturating_add(self.1.len() as u64)
    }
}

impl ChunkReader for RowGroup {
    type T = Cursor<Bytes>;

    fn get_read(&self, start: u64) -> Result<Cursor<Bytes>, ParquetError> {
        self.rest(start).map(Cursor::new)
    }

    fn get_bytes(&self, start: u64, length: usize) -> Result<Bytes, ParquetError> {
        let rest = self.rest(start)?;
        (length <= rest.len()).then(|| rest.slice(..length)).ok_or_else(outside)
    }
}
