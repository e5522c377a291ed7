//! Writes the rows of a table as a Parquet file, and reads such files or their footers. Files are sorted by block and
//! compressed, and have statistics for pruning. Encoding is deterministic: the same rows always give the same bytes.
//!
//! A *portion* is a batch of rows that is passed to the Parquet writer at once. Its boundaries affect the bytes, so
//! they must not depend on when the rows arrived. A *short* file has only one portion. A large file's *prefix*, its
//! finished first bytes, may be spilled to disk. Functions named `…of_shape` are for tables with an inferred schema.

use std::ops::Range;
use std::sync::Arc;
use std::{fmt, mem};

use arrow_array::cast::AsArray;
use arrow_array::{Array, OffsetSizeTrait, RecordBatch};
use arrow_schema::{ArrowError, DataType, Schema, SchemaRef};
use bytes::Bytes;
use chunk_store::Error;
use parquet::arrow::arrow_reader::{ParquetRecordBatchReader, ParquetRecordBatchReaderBuilder};
use parquet::arrow::parquet_to_arrow_schema;
use parquet::basic::{ColumnOrder, Type};
use parquet::errors::ParquetError;
use parquet::file::metadata::{
    ColumnChunkMetaData, ParquetMetaData, ParquetMetaDataReader, RowGroupMetaData,
};

use crate::files::joining::join_batches;
use crate::files::properties::{CREATED_BY, SAMPLE_ROWS_MIN, SHAPED_CREATED_BY, columns};
use crate::files::spilled_prefix::SpilledPrefix;
use crate::files::writer::Writer;
pub(crate) use crate::files::writer::is_wide;
use crate::files::{ngrams, pages};

/// Files with these `created_by` values contain no NaN, so their min/max statistics cover all values.
pub(crate) const CREATED_WITHOUT_NAN: [&str; 7] = [
    "loghold sealer 3",
    "loghold sealer 4",
    "loghold sealer 5",
    "loghold sealer 6",
    "loghold sealer 7",
    CREATED_BY,
    SHAPED_CREATED_BY,
];
/// A portion ends with the row that brings it to this many rows.
pub(crate) const PORTION_ROWS: usize = 8 << 10;
/// A portion also ends with the row that brings its strings and binary values to this size. Other values are small.
pub(crate) const PORTION_BYTES: usize = 8 << 20;
/// The maximum number of cells in a batch that is read. A null needs as much memory as a number.
const READ_CELLS: usize = 1 << 20;
/// The maximum number of list items in a batch that is read. They need more memory than other cells.
const READ_ITEMS: usize = 1 << 18;
/// The memory of a column reader, besides its pages.
const COLUMN_READER_BYTES: usize = 4 << 10;

/// A finished Parquet file, whose bytes are `prefix` followed by `rest`.
pub(crate) struct EncodedFile {
    pub(crate) prefix: SpilledPrefix,
    /// The bytes that are still in memory, which include the footer.
    pub(crate) rest: Bytes,
    pub(crate) rows: u64,
}

/// Encodes one Parquet file. Its bytes depend only on its rows.
pub(crate) struct Encoder {
    name: String,
    schema: SchemaRef,
    /// `None` for a table with an inferred schema, whose batches already are portions.
    portions: Option<Portions>,
    /// `None` until the first portion, from which the column encodings are chosen.
    writer: Option<Writer>,
    /// The finished bytes that have been moved from the writer to disk.
    prefix: SpilledPrefix,
    /// Whether the file has only one portion.
    is_short: bool,
    /// The file's n-gram filter for text search, if it gets one.
    filter: Option<ngram_filter::Builder>,
    rows: u64,
}

impl Encoder {
    /// Returns an encoder for a table whose columns a plan defines.
    pub(crate) fn new(name: &str, schema: SchemaRef) -> Encoder {
        Encoder {
            portions: Some(Portions::new(SchemaRef::clone(&schema))),
            ..Encoder::of_shape(name, schema)
        }
    }

    /// Returns an encoder for a table with an inferred schema. Each added batch is a portion, and so affects the bytes.
    pub(crate) fn of_shape(name: &str, schema: SchemaRef) -> Encoder {
        Encoder {
            name: name.to_owned(),
            schema,
            portions: None,
            writer: None,
            prefix: SpilledPrefix::default(),
            is_short: false,
            filter: None,
            rows: 0,
        }
    }

    /// Declares whether the file has only one portion. This applies only to a table with an inferred schema.
    pub(crate) fn short(self, is_short: bool) -> Encoder {
        Encoder { is_short, ..self }
    }

    /// Gives the file an n-gram filter, after its last row group.
    pub(crate) fn with_filter(self) -> Encoder {
        Encoder { filter: Some(ngram_filter::Builder::default()), ..self }
    }

    /// Spills finished row groups to `prefix`.
    pub(crate) fn with_prefix(self, prefix: SpilledPrefix) -> Encoder {
        Encoder { prefix, ..self }
    }

    /// Adds rows, which must be sorted by block.
    pub(crate) fn add(&mut self, batch: &RecordBatch) -> Result<(), Error> {
        self.rows += batch.num_rows() as u64;
        let portions = match &mut self.portions {
            Some(portions) => portions.add(batch).map_err(|error| write_error(&self.name, &error.into()))?,
            None => vec![batch.clone()],
        };
        for portion in &portions {
            if let Err(error) = self.write(portion, false) {
                return Err(write_error(&self.name, &error));
            }
        }
        Ok(())
    }

    /// Estimates the encoder's peak memory until it is finished, if no more rows are added.
    pub(crate) fn memory_bytes(&mut self) -> usize {
        let writer_bytes =
            self.writer.as_mut().map_or(0, |writer| writer.memory_bytes() + writer.bytes_mut().len());
        let filter_bytes = self.filter.as_ref().map_or(0, ngram_filter::Builder::memory_bytes);
        writer_bytes + filter_bytes + Writer::overhead_bytes(&self.schema)
    }

    /// Returns the number of column chunks in the finished row groups. The footer has an entry for each.
    pub(crate) fn column_chunks(&self) -> usize {
        self.writer.as_ref().map_or(0, Writer::column_chunks)
    }

    /// Returns the bytes of the file, and the number of its rows. Panics if a prefix was spilled.
    pub(crate) fn finish(self) -> Result<(Bytes, u64), Error> {
        let EncodedFile { prefix, rest, rows } = self.finish_with_prefix()?;
        assert_eq!(prefix.len(), 0, "the file has no front");
        Ok((rest, rows))
    }

    /// Finishes a file whose first bytes may have been spilled. The footer is always in the part that is in memory.
    pub(crate) fn finish_with_prefix(mut self) -> Result<EncodedFile, Error> {
        let rest = self.write_last_portion_and_footer().map_err(|error| write_error(&self.name, &error))?;
        Ok(EncodedFile { prefix: self.prefix, rest: Bytes::from(rest), rows: self.rows })
    }

    /// Completes the file, and returns its bytes after the spilled prefix.
    fn write_last_portion_and_footer(&mut self) -> Result<Vec<u8>, ParquetError> {
        let last_portion = match &mut self.portions {
            Some(portions) => portions.take()?,
            None => RecordBatch::new_empty(SchemaRef::clone(&self.schema)),
        };
        let writer = self.write(&last_portion, true)?;
        let metadata = writer.finish()?;
        let mut bytes = mem::take(writer.bytes_mut());
        let layout_error =
            || ParquetError::General("its column metadata has an unexpected format".to_owned());
        patch_for_older_readers(self.prefix.len(), &mut bytes, &metadata).ok_or_else(layout_error)?;
        mem::take(&mut self.prefix.blocks).finish(&mut bytes).ok_or_else(layout_error)?;
        Ok(bytes)
    }

    /// Encodes one portion. The first one creates the writer, and the last one ends the row group and adds the filter.
    fn write(&mut self, portion: &RecordBatch, is_last: bool) -> Result<&mut Writer, ParquetError> {
        let writer = match &mut self.writer {
            Some(writer) => writer,
            none if self.portions.is_none() => {
                none.insert(Writer::of_shape(&self.schema, (!self.is_short).then_some(portion))?)
            }
            none => none.insert(Writer::of_plan(&self.schema, portion)?),
        };

        writer.write(portion)?;
        if let Some(filter) = &mut self.filter {
            ngrams::add_rows(filter, portion, writer.bytes_so_far());
        }

        if is_last {
            writer.end_group()?;
            if let Some(filter) = self.filter.take() {
                writer.append_filter(filter)?;
            }
        }
        self.prefix.take_from(writer.bytes_mut());
        Ok(writer)
    }
}

/// Regroups batches into portions, whose boundaries depend only on the rows. Buffers the rows of the incomplete
/// portion.
struct Portions {
    schema: SchemaRef,
    buffered: Vec<RecordBatch>,
    rows: usize,
    bytes: usize,
}

impl Portions {
    fn new(schema: SchemaRef) -> Portions {
        Portions { schema, buffered: Vec::new(), rows: 0, bytes: 0 }
    }

    /// Adds rows, and returns the portions that are complete.
    fn add(&mut self, batch: &RecordBatch) -> Result<Vec<RecordBatch>, ArrowError> {
        let bytes = |rows: Range<usize>| -> usize {
            batch.columns().iter().map(|column| text_bytes(column, rows.clone())).sum()
        };
        let mut portions = Vec::new();
        let mut start = 0;
        while start < batch.num_rows() {
            // Take as many rows as the portion's row limit allows, or fewer if they reach its byte limit first.
            let end_max = batch.num_rows().min(start + PORTION_ROWS - self.rows);
            let reaches_byte_limit = |end: &usize| self.bytes + bytes(start..*end) >= PORTION_BYTES;
            let end = if reaches_byte_limit(&end_max) {
                (start..end_max).find(reaches_byte_limit).unwrap_or(end_max)
            } else {
                end_max
            };
            self.rows += end - start;
            self.bytes += bytes(start..end);
            self.buffered.push(batch.slice(start, end - start));
            if self.rows >= PORTION_ROWS || self.bytes >= PORTION_BYTES {
                portions.push(self.take()?);
            }
            start = end;
        }
        Ok(portions)
    }

    /// Ends the current portion, and returns its rows.
    fn take(&mut self) -> Result<RecordBatch, ArrowError> {
        self.rows = 0;
        self.bytes = 0;
        let buffered = mem::take(&mut self.buffered);
        // The batches' schema has no field ids, and Arrow treats a list with a field id as another type.
        let schema = buffered.first().map_or_else(|| SchemaRef::clone(&self.schema), RecordBatch::schema);
        join_batches(&schema, &buffered)
    }
}

/// Returns the total size of the strings and binary values in these rows of a column, including those in lists.
fn text_bytes(column: &dyn Array, rows: Range<usize>) -> usize {
    match column.data_type() {
        DataType::Utf8 => value_range(column.as_string::<i32>().value_offsets(), rows).len(),
        DataType::Binary => value_range(column.as_binary::<i32>().value_offsets(), rows).len(),
        DataType::LargeBinary => value_range(column.as_binary::<i64>().value_offsets(), rows).len(),
        DataType::List(_) => {
            let list = column.as_list::<i32>();
            text_bytes(list.values(), value_range(list.value_offsets(), rows))
        }
        _ => 0,
    }
}

/// Returns the range of bytes or list items that these rows have, given their column's Arrow offsets.
fn value_range<T: OffsetSizeTrait>(offsets: &[T], rows: Range<usize>) -> Range<usize> {
    let offset_of = |row: usize| offsets.get(row).map_or(0, |offset| offset.as_usize());
    offset_of(rows.start)..offset_of(rows.end)
}

/// Patches a few bytes of a finished file, so that readers from before 2026 accept it. The `parquet` crate has no
/// option for this. The length stays the same.
///
/// - The crate declares the IEEE 754 total order for doubles, which Polars before 1.43 and `DataFusion` before 51
///   reject. The type-defined order is the same without NaN, and our files have none (`value::nearest`).
/// - A column index begins with a Thrift list of booleans, to which the crate gives the element type 2. `DataFusion`
///   before 46 then rejects queries with a filter. The types 1 and 2 mean the same.
///
/// `file` has the bytes from `offset` on. Returns `None` if they have an unexpected layout, and must not be used.
fn patch_for_older_readers(offset: u64, file: &mut [u8], metadata: &ParquetMetaData) -> Option<()> {
    // The Thrift encodings of the two column orders.
    const BY_TYPE: [u8; 3] = [0x1c, 0, 0];
    const BY_IEEE_754: [u8; 3] = [0x2c, 0, 0];
    let orders = metadata.file_metadata().column_orders()?;
    // The column orders are the footer's last field. A stop byte, the footer's length and `PAR1` follow.
    let end = file.len().checked_sub(1 + 4 + 4)?;
    let (encoded_order, _) = file.get_mut(end.checked_sub(3 * orders.len())?..end)?.as_chunks_mut();
    for (order, encoded_order) in orders.iter().zip(encoded_order) {
        match (order, &encoded_order) {
            (ColumnOrder::TYPE_DEFINED_ORDER(_), &&mut BY_TYPE) => {}
            (ColumnOrder::IEEE_754_TOTAL_ORDER, &&mut BY_IEEE_754) => *encoded_order = BY_TYPE,
            _ => return None,
        }
    }

    for column in columns(metadata) {
        let Some(start) = column.column_index_offset() else { continue };
        match file.get_mut(usize::try_from(start.cast_unsigned().checked_sub(offset)?).ok()?..)? {
            // 0x19 starts the first field, a list. The low four bits of its header are the element type.
            [0x19, list_header, ..] if *list_header & 0x0f == 2 => *list_header -= 1,
            _ => return None,
        }
    }
    Some(())
}

fn write_error(name: &str, error: &ParquetError) -> Error {
    Error::damaged(name, format!("cannot write Parquet: {error}"))
}

/// Opens a file of a table with an inferred schema, to read it in batches. Also estimates the reader's memory,
/// including the file but not the returned rows.
pub(crate) fn reader_of_shape(name: &str, bytes: Bytes) -> Result<(ParquetRecordBatchReader, usize), Error> {
    let footer =
        ParquetMetaDataReader::new().parse_and_finish(&bytes).map_err(|error| read_error(name, error))?;
    let memory =
        bytes.len() + footer.memory_size() + footer.row_groups().iter().map(pages_bytes).max().unwrap_or(0);
    let rows = batch_rows(&footer);
    let groups = 0..footer.num_row_groups();
    Ok((
        pages::reader(bytes, Arc::new(footer), groups, rows, None)
            .map_err(|error| read_error(name, error))?,
        memory,
    ))
}

/// Estimates the memory for reading a row group. Each column has one page at a time, and its dictionary.
pub(crate) fn pages_bytes(group: &RowGroupMetaData) -> usize {
    let column_bytes = |column: &ColumnChunkMetaData| {
        // A dictionary may hold nearly all of a column's bytes, so such a column counts as one page.
        let pages = if column.dictionary_page_offset().is_some() {
            1
        } else {
            group.num_rows() / (PORTION_ROWS as u64).cast_signed() + 1
        };
        usize::try_from(column.uncompressed_size() / pages).unwrap_or(0) + COLUMN_READER_BYTES
    };
    group.columns().iter().map(column_bytes).sum()
}

/// Opens a file, to read it in batches.
pub(crate) fn reader(name: &str, bytes: Bytes) -> Result<ParquetRecordBatchReader, Error> {
    let builder = ParquetRecordBatchReaderBuilder::try_new(bytes);
    let reader = builder.and_then(|builder| {
        let rows = batch_rows(builder.metadata());
        builder.with_batch_size(rows).build()
    });
    reader.map_err(|error| read_error(name, error))
}

/// Returns how many rows of a file are read at a time.
pub(crate) fn batch_rows(footer: &ParquetMetaData) -> usize {
    let rows = READ_CELLS / footer.file_metadata().schema_descr().num_columns().max(1);
    footer
        .row_groups()
        .iter()
        .filter_map(batch_rows_of_group)
        .fold(rows.clamp(SAMPLE_ROWS_MIN, PORTION_ROWS), usize::min)
}

/// Returns how many rows of a row group can be read at once, so that on average they have at most [`PORTION_BYTES`] of
/// strings and [`READ_ITEMS`] list items. The compressed size is no guide, because repeated values take almost no
/// space.
fn batch_rows_of_group(group: &RowGroupMetaData) -> Option<usize> {
    let count = |number: i64| usize::try_from(number).unwrap_or_default();
    let rows = Some(count(group.num_rows())).filter(|rows| *rows > 0)?;
    let mut bytes = 0_usize;
    let mut items = 0_usize;
    for column in group.columns() {
        if column.column_type() == Type::BYTE_ARRAY {
            let column_bytes = column.unencoded_byte_array_data_bytes().unwrap_or(column.uncompressed_size());
            bytes = bytes.saturating_add(count(column_bytes));
        }
        // Only a list column has more values than rows.
        items = items.saturating_add(count(column.num_values()).saturating_sub(rows));
    }

    let rows_within = |limit: usize, total: usize| limit / total.div_ceil(rows).max(1);
    Some(rows_within(PORTION_BYTES, bytes).min(rows_within(READ_ITEMS, items)).max(1))
}

pub(crate) fn rows_of(footer: &ParquetMetaData) -> u64 {
    footer.file_metadata().num_rows().cast_unsigned()
}

pub(crate) fn schema_of(name: &str, footer: &ParquetMetaData) -> Result<Schema, Error> {
    let metadata = footer.file_metadata();
    let schema = parquet_to_arrow_schema(metadata.schema_descr(), metadata.key_value_metadata());
    schema.map_err(|error| read_error(name, error))
}

/// Returns the error for a file that cannot be read as Parquet.
pub(crate) fn read_error(name: &str, error: impl fmt::Display) -> Error {
    Error::damaged(name, format!("not a Parquet file written by Loghold: {error}"))
}

#[cfg(test)]
mod tests;
