//! `KeyedRow`: scans the Kafka keys of a table with an inferred schema, without reading its other columns.
//!
//! A server needs the keys to tell what an erasure does to each key's latest value.

use std::io::Cursor;
use std::ops::Range;
use std::sync::Arc;

use arrow_array::cast::AsArray;
use arrow_array::types::Int64Type;
use arrow_array::{Array, RecordBatch};
use bytes::Bytes;
use chunk_store::{Error, Manifest, Store};
use parquet::arrow::ProjectionMask;
use parquet::arrow::arrow_reader::{
    ArrowReaderMetadata, ArrowReaderOptions, ParquetRecordBatchReaderBuilder,
};
use parquet::errors::ParquetError;
use parquet::file::metadata::{ParquetMetaData, ParquetMetaDataReader};
use parquet::file::reader::{ChunkReader, Length};
use parquet::file::statistics::Statistics;
use rtrans::TransId;

use crate::files::checked_file::CheckedFile;
use crate::files::parquet_file::{batch_rows, pages_bytes, read_error};
use crate::files::scratch::Scratch;
use crate::files::work::{Job, Work};
use crate::iceberg::dataset::Dataset;
use crate::inference::{KEY, RECORD, TOMBSTONE};
use crate::read::newest::{FileSlice, out_of_range};
use crate::read::objects::scratch_error;

/// A row that has a Kafka key.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct KeyedRow<'a> {
    /// The id of its record.
    pub id: TransId,
    /// The key. It is the column `_key_json` where that has a value, because a decoded key does not depend on the
    /// version of its Avro or Protobuf schema. Otherwise it is the column `_key`.
    pub key: &'a str,
    /// Whether the record deletes its key.
    pub is_tombstone: bool,
}

/// The byte ranges of the projected columns in one row group, for the Parquet reader.
struct ColumnSlices(Vec<FileSlice>);

impl<'a> KeyedRow<'a> {
    /// Returns the row of a record with this key and value.
    pub fn new(id: TransId, key: &'a str, value: Option<&[u8]>) -> KeyedRow<'a> {
        KeyedRow { id, key, is_tombstone: value.is_none() }
    }
}

impl Dataset {
    /// Visits the rows that have a key and a record id in `ids`, in order, sealed or not. Blocks the thread.
    ///
    /// # Errors
    /// [`Error::Store`]; [`Error::Damaged`] for a file that is missing or cannot be read.
    pub fn scan_keys(
        &self,
        scratch: &Scratch,
        store: &Store,
        mut ids: Range<u64>,
        visit: &mut dyn FnMut(KeyedRow<'_>),
    ) -> Result<(), Error> {
        let Some(stored_shape) = &self.stored_shape else { return Ok(()) };
        if ids.is_empty() || stored_shape.shape.table_fields().find(KEY).is_none() {
            return Ok(());
        }

        let file = &stored_shape.file;
        let key_json = stored_shape.shape.key_json_name();
        let Range { start, end } = ids;
        let overlaps = |chunk: &Manifest| chunk.first_transid < end && chunk.last_transid >= start;
        // A job that has to wait for memory is restarted, and must not visit a row twice.
        let mut visit_once = |row: KeyedRow<'_>| {
            if ids.contains(&row.id.get()) {
                ids.start = row.id.get() + 1;
                visit(row);
            }
        };

        for chunk in self.chunks.iter().filter(|chunk| overlaps(chunk)) {
            scratch.work(Job::Peek, |work| {
                let (stored, footer) = CheckedFile::open(store, chunk, file)?;
                scan_file(work, &stored.name, footer, key_json, &|range| stored.read(range), &mut visit_once)
            })?;
        }

        let parts = self.head.iter().filter(|part| overlaps(&part.manifest));
        for (_, blob) in parts.flat_map(|part| &part.files).filter(|(name, _)| name == file) {
            let read = |range| blob.read(range).map_err(|error| scratch_error(&error));
            scratch.work(Job::Peek, |work| {
                work.reserve(usize::try_from(blob.len()).unwrap_or(0))?;
                let footer = ParquetMetaDataReader::new().parse_and_finish(&read(0..blob.len())?);
                let footer = footer.map_err(|error| read_error(file, error))?;
                scan_file(work, file, footer, key_json, &read, &mut visit_once)
            })?;
        }
        Ok(())
    }
}

/// Visits the keyed rows of one Parquet file. Fetches only the needed columns, and skips row groups without keys.
fn scan_file(
    work: &mut Work<'_>,
    name: &str,
    footer: ParquetMetaData,
    key_json: &str,
    read: &dyn Fn(Range<u64>) -> Result<Bytes, Error>,
    visit: &mut dyn FnMut(KeyedRow<'_>),
) -> Result<(), Error> {
    let metadata = ArrowReaderMetadata::try_new(Arc::new(footer), ArrowReaderOptions::new())
        .map_err(|error| read_error(name, error))?;
    let footer = metadata.metadata();
    let schema = metadata.parquet_schema();
    let leaf_index = |name: &str| schema.columns().iter().position(|column| column.path().parts() == [name]);
    let [Some(record), Some(key), Some(tombstone)] = [RECORD, KEY, TOMBSTONE].map(leaf_index) else {
        return Ok(());
    };
    let leaves: Vec<usize> = [record, key, tombstone].into_iter().chain(leaf_index(key_json)).collect();

    for (group_index, group) in footer.row_groups().iter().enumerate() {
        let nulls = group.column(key).statistics().and_then(Statistics::null_count_opt);
        if nulls.unwrap_or(0) == group.num_rows().cast_unsigned() {
            continue;
        }

        let mut memory_bytes = footer.memory_size() + pages_bytes(group);
        let mut columns = Vec::new();
        for &leaf in &leaves {
            let (start, len) = group.column(leaf).byte_range();
            memory_bytes = memory_bytes.saturating_add(usize::try_from(len).unwrap_or(0));
            work.reserve(memory_bytes)?;
            columns.push(FileSlice { offset: start, bytes: read(start..start.saturating_add(len))? });
        }

        let reader =
            ParquetRecordBatchReaderBuilder::new_with_metadata(ColumnSlices(columns), metadata.clone())
                .with_projection(ProjectionMask::leaves(schema, leaves.iter().copied()))
                .with_row_groups(vec![group_index])
                .with_batch_size(batch_rows(footer))
                .build();
        for rows in reader.map_err(|error| read_error(name, error))? {
            visit_rows(&rows.map_err(|error| read_error(name, error))?, key_json, visit)
                .ok_or_else(|| Error::damaged(name, "its system columns are invalid"))?;
        }
    }
    Ok(())
}

/// Visits the keyed rows of a batch. Returns `None` if a system column is missing or invalid. `key_json` is the name
/// of the column with the decoded keys.
fn visit_rows(rows: &RecordBatch, key_json: &str, visit: &mut dyn FnMut(KeyedRow<'_>)) -> Option<()> {
    let ids = rows.column_by_name(RECORD)?.as_primitive_opt::<Int64Type>()?;
    let keys = rows.column_by_name(KEY)?.as_string_opt::<i32>()?;
    let decoded_keys = rows.column_by_name(key_json).and_then(AsArray::as_string_opt::<i32>);
    let tombstones = rows.column_by_name(TOMBSTONE)?.as_boolean_opt()?;
    for row in (0..rows.num_rows()).filter(|row| keys.is_valid(*row)) {
        let id = TransId::new(ids.value(row).try_into().ok()?)?;
        let key = decoded_keys.filter(|decoded| decoded.is_valid(row)).unwrap_or(keys).value(row);
        visit(KeyedRow { id, key, is_tombstone: tombstones.value(row) });
    }
    Some(())
}

impl ColumnSlices {
    fn slice_at(&self, offset: u64) -> Result<&FileSlice, ParquetError> {
        // The length of a slice is its end offset in the file.
        self.0.iter().find(|column| (column.offset..column.len()).contains(&offset)).ok_or_else(out_of_range)
    }
}

impl Length for ColumnSlices {
    fn len(&self) -> u64 {
        self.0.iter().map(Length::len).max().unwrap_or(0)
    }
}

impl ChunkReader for ColumnSlices {
    type T = Cursor<Bytes>;

    fn get_read(&self, start: u64) -> Result<Cursor<Bytes>, ParquetError> {
        self.slice_at(start)?.get_read(start)
    }

    fn get_bytes(&self, start: u64, length: usize) -> Result<Bytes, ParquetError> {
        self.slice_at(start)?.get_bytes(start, length)
    }
}
