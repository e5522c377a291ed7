//! Writes tables as Parquet: sorted by block, compressed, and with statistics by which engines skip rows. The
//! same rows always make the same bytes. Reads the files, or only their footers.

use std::ops::Range;
use std::sync::Arc;
use std::{fmt, io, mem};

use arrow_array::cast::AsArray;
use arrow_array::{Array, OffsetSizeTrait, RecordBatch};
use arrow_schema::{ArrowError, DataType, Schema, SchemaRef};
use arrow_select::concat::concat_batches;
use bytes::Bytes;
use chunk_store::{Error, Manifest, Store};
use parquet::arrow::arrow_reader::{ParquetRecordBatchReader, ParquetRecordBatchReaderBuilder};
use parquet::arrow::arrow_writer::ArrowWriterOptions;
use parquet::arrow::{ArrowWriter, parquet_to_arrow_schema};
use parquet::basic::{ColumnOrder, Compression, Encoding, Type, ZstdLevel};
use parquet::errors::ParquetError;
use parquet::file::metadata::{
    ColumnChunkMetaData, ParquetMetaData, ParquetMetaDataReader, RowGroupMetaData, SortingColumn,
};
use parquet::file::properties::{
    EnabledStatistics, WriterProperties, WriterPropertiesBuilder, WriterVersion,
};
use parquet::schema::types::ColumnPath;

use crate::plan::TRANSID;
use crate::shape::RECORD;

/// The number of rows in a row group and in a page. Engines skip whole groups and pages.
const ROW_GROUP_ROWS: usize = 64 << 10;
const PAGE_ROWS: usize = 8 << 10;
/// For columns of texts that rarely repeat, such as hashes. In pages over 256 KiB Zstandard searches less
/// thoroughly, and saves 6 % less.
const TEXT_PAGE_ROWS: usize = 4 << 10;
/// Large payloads end a row group earlier, so that a reader can decode one in memory.
const ROW_GROUP_BYTES: usize = 128 << 20;
/// Compresses as well as level 3, in two thirds of the time.
const ZSTD_LEVEL: i32 = 2;
/// The levels that are tried for texts that rarely repeat, the fastest first: a higher level does not make
/// hashes smaller.
const ZSTD_LEVELS: [i32; 3] = [-1, 1, ZSTD_LEVEL];
/// Names the form of the bytes, and not the version of this program. Change it when the same rows make other
/// bytes.
const CREATED_BY: &str = "loghold sealer 5";
/// Files by these creators have no NaN, so the range of a column covers all its values.
pub(crate) const CREATED_WITHOUT_NAN: [&str; 3] = ["loghold sealer 3", "loghold sealer 4", CREATED_BY];
/// How much of a text or payload is kept in statistics. More of it would not help to skip rows.
const STATISTICS_BYTES: usize = 32;
/// A portion ends with the row that brings it to this many rows.
pub(crate) const PORTION_ROWS: usize = 8 << 10;
/// It also ends with the row that brings its texts and payloads to this size. Other values are small.
pub(crate) const PORTION_BYTES: usize = 8 << 20;
/// With fewer rows than this, it hardly matters which columns have dictionaries.
const EXAMINED_ROWS: usize = 1 << 10;
/// How much of a file is read first to find its footer. Most footers are shorter.
const END_BYTES: u64 = 16 << 10;

/// A file while it is written. Its bytes depend on its rows alone.
pub(crate) struct Encoder {
    name: String,
    schema: SchemaRef,
    /// `None` for a table that shapes itself, whose rows come in portions.
    portions: Option<Portions>,
    /// `None` until the first portion, which decides how the columns are written.
    writer: Option<ArrowWriter<Vec<u8>>>,
    rows: u64,
}

impl Encoder {
    pub(crate) fn new(name: &str, schema: SchemaRef) -> Encoder {
        Encoder {
            portions: Some(Portions::new(SchemaRef::clone(&schema))),
            ..Encoder::of_shape(name, schema)
        }
    }

    /// Returns the encoder for a table that shapes itself. Its bytes also depend on how many rows are added at a time.
    pub(crate) fn of_shape(name: &str, schema: SchemaRef) -> Encoder {
        Encoder { name: name.to_owned(), schema, portions: None, writer: None, rows: 0 }
    }

    /// Adds rows, which must be sorted by block.
    pub(crate) fn add(&mut self, batch: &RecordBatch) -> Result<(), Error> {
        self.rows += batch.num_rows() as u64;
        let portions = self.portions.as_mut().map_or_else(|| Ok(vec![batch.clone()]), |own| own.add(batch));
        let portions = portions.map_err(ParquetError::from);
        let written = portions
            .and_then(|portions| portions.iter().try_for_each(|portion| self.write(portion).map(drop)));
        written.map_err(|error| unwritten(&self.name, &error))
    }

    /// Returns the bytes of the file, and the number of its rows.
    pub(crate) fn finish(mut self) -> Result<(Bytes, u64), Error> {
        let bytes = self.finished().map_err(|error| unwritten(&self.name, &error))?;
        Ok((Bytes::from(bytes), self.rows))
    }

    fn finished(&mut self) -> Result<Vec<u8>, ParquetError> {
        let none = || Ok(RecordBatch::new_empty(SchemaRef::clone(&self.schema)));
        let rest = self.portions.as_mut().map_or_else(none, Portions::take)?;
        let writer = self.write(&rest)?;
        let metadata = writer.finish()?;
        let mut bytes = mem::take(writer.inner_mut());
        let unlike = || ParquetError::General("what it says of its columns has another form".to_owned());
        tell_older_readers(&mut bytes, &metadata).ok_or_else(unlike)?;
        Ok(bytes)
    }

    fn write(&mut self, portion: &RecordBatch) -> Result<&mut ArrowWriter<Vec<u8>>, ParquetError> {
        let writer = match &mut self.writer {
            Some(writer) => writer,
            none if self.portions.is_none() => {
                // Parquet's own schema says it all, and Arrow's copy would double a wide footer.
                let options = ArrowWriterOptions::new().with_skip_arrow_metadata(true);
                let options = options.with_properties(properties_of_shape(portion)?);
                none.insert(ArrowWriter::try_new_with_options(Vec::new(), Arc::clone(&self.schema), options)?)
            }
            none => {
                let properties = Some(properties(portion)?);
                none.insert(ArrowWriter::try_new(Vec::new(), Arc::clone(&self.schema), properties)?)
            }
        };
        writer.write(portion)?;
        Ok(writer)
    }
}

/// Divides rows into batches that depend on the rows alone, and not on how many arrived at a time. Holds
/// the rows that do not fill a portion yet.
struct Portions {
    schema: SchemaRef,
    waiting: Vec<RecordBatch>,
    rows: usize,
    bytes: usize,
}

impl Portions {
    fn new(schema: SchemaRef) -> Portions {
        Portions { schema, waiting: Vec::new(), rows: 0, bytes: 0 }
    }

    /// Adds rows, and returns the portions that are complete.
    fn add(&mut self, batch: &RecordBatch) -> Result<Vec<RecordBatch>, ArrowError> {
        let bytes = |rows: Range<usize>| -> usize {
            batch.columns().iter().map(|column| text_bytes(column, rows.clone())).sum()
        };
        let (mut portions, mut start) = (Vec::new(), 0);
        while start < batch.num_rows() {
            let most = batch.num_rows().min(start + PORTION_ROWS - self.rows);
            let is_long = |end: &usize| self.bytes + bytes(start..*end) >= PORTION_BYTES;
            let end = if is_long(&most) { (start..most).find(is_long).unwrap_or(most) } else { most };
            self.rows += end - start;
            self.bytes += bytes(start..end);
            self.waiting.push(batch.slice(start, end - start));
            if self.rows >= PORTION_ROWS || self.bytes >= PORTION_BYTES {
                portions.push(self.take()?);
            }
            start = end;
        }
        Ok(portions)
    }

    /// Returns the remaining rows.
    fn take(&mut self) -> Result<RecordBatch, ArrowError> {
        (self.rows, self.bytes) = (0, 0);
        let waiting = mem::take(&mut self.waiting);
        // The schema of the rows has no column numbers. Arrow treats a list with a number as another type.
        let schema = waiting.first().map_or_else(|| SchemaRef::clone(&self.schema), RecordBatch::schema);
        concat_batches(&schema, &waiting)
    }
}

/// Returns the total size of the texts and payloads in these rows of a column, including those in lists.
fn text_bytes(column: &dyn Array, rows: Range<usize>) -> usize {
    match column.data_type() {
        DataType::Utf8 => range(column.as_string::<i32>().value_offsets(), rows).len(),
        DataType::Binary => range(column.as_binary::<i32>().value_offsets(), rows).len(),
        DataType::LargeBinary => range(column.as_binary::<i64>().value_offsets(), rows).len(),
        DataType::List(_) => {
            let list = column.as_list::<i32>();
            text_bytes(list.values(), range(list.value_offsets(), rows))
        }
        _ => 0,
    }
}

/// Returns the range of the values in these rows.
fn range<T: OffsetSizeTrait>(offsets: &[T], rows: Range<usize>) -> Range<usize> {
    let at = |row: usize| offsets.get(row).map_or(0, |offset| offset.as_usize());
    at(rows.start)..at(rows.end)
}

/// Changes a few bytes of a finished file, so that readers from before 2026 accept it. `parquet` has no
/// option for this. The length stays the same.
///
/// - The crate orders doubles "by IEEE 754", and Polars before 1.43 and `DataFusion` before 51 refuse such a
///   file. The order "by type" is the same for values without NaN, and ours have none (`number::nearest`).
/// - The crate gives lists of booleans, with which a column index begins, the type 2. `DataFusion` before 46
///   then refuses a query with a condition. The types 1 and 2 mean the same.
///
/// Returns `None` if the file has another form than expected. It must not be used then.
fn tell_older_readers(file: &mut [u8], metadata: &ParquetMetaData) -> Option<()> {
    const BY_TYPE: [u8; 3] = [0x1c, 0, 0];
    const BY_IEEE_754: [u8; 3] = [0x2c, 0, 0];
    let orders = metadata.file_metadata().column_orders()?;
    // The orders are the last part of the footer. Its end mark, its length and `PAR1` follow.
    let end = file.len().checked_sub(1 + 4 + 4)?;
    let (written, _) = file.get_mut(end.checked_sub(3 * orders.len())?..end)?.as_chunks_mut();
    for (order, written) in orders.iter().zip(written) {
        match (order, &written) {
            (ColumnOrder::TYPE_DEFINED_ORDER(_), &&mut BY_TYPE) => {}
            (ColumnOrder::IEEE_754_TOTAL_ORDER, &&mut BY_IEEE_754) => *written = BY_TYPE,
            _ => return None,
        }
    }
    for column in columns(metadata) {
        let Some(start) = column.column_index_offset() else { continue };
        match file.get_mut(usize::try_from(start).ok()?..)? {
            [0x19, list, ..] if *list & 0x0f == 2 => *list -= 1,
            _ => return None,
        }
    }
    Some(())
}

fn unwritten(name: &str, error: &ParquetError) -> Error {
    Error::damaged(name, format!("not written as Parquet: {error}"))
}

/// Opens a file, to read a limited number of rows at a time.
pub(crate) fn reader(name: &str, bytes: Bytes) -> Result<ParquetRecordBatchReader, Error> {
    let builder = ParquetRecordBatchReaderBuilder::try_new(bytes);
    let reader = builder.and_then(|builder| builder.with_batch_size(PORTION_ROWS).build());
    reader.map_err(|error| unread(name, error))
}

/// Returns the columns of a chunk's file.
pub(crate) fn stored_schema(store: &Store, chunk: &Manifest, file: &str) -> Result<Schema, Error> {
    let footer = footer(store, chunk, file)?;
    let metadata = footer.file_metadata();
    let schema = parquet_to_arrow_schema(metadata.schema_descr(), metadata.key_value_metadata());
    schema.map_err(|error| unread(&chunk.object_name(file), error))
}

/// Returns the footer of a chunk's file.
pub(crate) fn footer(store: &Store, chunk: &Manifest, file: &str) -> Result<ParquetMetaData, Error> {
    let name = chunk.object_name(file);
    let len = chunk.files.get(file).map_or(0, |entry| entry.bytes);
    let mut wanted = END_BYTES.min(len);
    loop {
        let end = store.place().get_part(&name, len.saturating_sub(wanted)..len)?;
        let end: Bytes = end.ok_or_else(|| Error::damaged(&name, "it is not there"))?;
        let mut reader = ParquetMetaDataReader::new();
        match reader.try_parse_sized(&end, len) {
            Err(ParquetError::NeedMoreData(more)) if more as u64 > wanted && more as u64 <= len => {
                wanted = more as u64;
            }
            parsed => return parsed.and_then(|()| reader.finish()).map_err(|error| unread(&name, error)),
        }
    }
}

pub(crate) fn unread(name: &str, error: impl fmt::Display) -> Error {
    Error::damaged(name, format!("no Parquet of ours: {error}"))
}

/// Returns what all files have in common. They are sorted by their first column.
fn common_properties() -> Result<WriterPropertiesBuilder, ParquetError> {
    Ok(WriterProperties::builder()
        .set_writer_version(WriterVersion::PARQUET_1_0)
        .set_created_by(CREATED_BY.to_owned())
        .set_compression(Compression::ZSTD(ZstdLevel::try_new(ZSTD_LEVEL)?))
        .set_max_row_group_row_count(Some(ROW_GROUP_ROWS))
        .set_max_row_group_bytes(Some(ROW_GROUP_BYTES))
        .set_data_page_row_count_limit(PAGE_ROWS)
        // The writer checks its limits after each batch of this many rows.
        .set_write_batch_size(1024)
        // If a column gives up its dictionary halfway, fastparquet 2026.11 reads the rest as missing.
        .set_dictionary_page_size_limit(ROW_GROUP_BYTES)
        .set_statistics_enabled(EnabledStatistics::Page)
        .set_statistics_truncate_length(Some(STATISTICS_BYTES))
        .set_column_index_truncate_length(Some(STATISTICS_BYTES))
        .set_sorting_columns(Some(vec![SortingColumn {
            column_idx: 0,
            descending: false,
            nulls_first: false,
        }])))
}

/// A table that shapes itself may have a thousand columns, so only a first portion of some size is examined.
fn properties_of_shape(first: &RecordBatch) -> Result<WriterProperties, ParquetError> {
    let mut properties = common_properties()?
        .set_column_dictionary_enabled(RECORD.into(), false)
        .set_column_encoding(RECORD.into(), Encoding::DELTA_BINARY_PACKED);
    if first.num_rows() >= EXAMINED_ROWS {
        for column in columns_that_differ(&first.slice(0, first.num_rows().min(TEXT_PAGE_ROWS)))? {
            properties = properties.set_column_dictionary_enabled(column.column_path().clone(), false);
        }
    }
    Ok(properties.build())
}

fn properties(first: &RecordBatch) -> Result<WriterProperties, ParquetError> {
    let mut properties = common_properties()?;
    let (texts, numbers): (Vec<_>, Vec<_>) = columns_that_differ(first)?.into_iter().partition(is_text);
    for column in numbers {
        properties = properties.set_column_dictionary_enabled(column.column_path().clone(), false);
    }
    for (path, compression) in compressions(first, &texts)? {
        properties = properties
            .set_column_dictionary_enabled(path.clone(), false)
            .set_column_data_page_row_count_limit(path.clone(), TEXT_PAGE_ROWS)
            .set_column_compression(path, compression);
    }
    // This encoding saves 2 % of a file. fastparquet misreads it if a difference needs more than 28 bits, so
    // no other column may have it: the ids of a chunk never differ by so much.
    let transid = ColumnPath::from(TRANSID);
    properties = properties
        .set_column_dictionary_enabled(transid.clone(), false)
        .set_column_encoding(transid, Encoding::DELTA_BINARY_PACKED);
    if first.schema().column_with_name("appended_at").is_some() {
        let payload = ColumnPath::from("bytes");
        properties = properties
            .set_column_dictionary_enabled(payload.clone(), false)
            .set_column_statistics_enabled(payload, EnabledStatistics::None);
    }
    Ok(properties.build())
}

/// Returns the columns whose values rarely repeat in the first rows. A dictionary would only make them
/// larger.
fn columns_that_differ(first: &RecordBatch) -> Result<Vec<ColumnChunkMetaData>, ParquetError> {
    let with_dictionaries = |has| WriterProperties::builder().set_dictionary_enabled(has);
    let (listed, plain) = (draft(first, with_dictionaries(true))?, draft(first, with_dictionaries(false))?);
    let differs = |(listed, plain): &(&ColumnChunkMetaData, &ColumnChunkMetaData)| {
        let dictionary = listed.dictionary_page_offset().map(|start| listed.data_page_offset() - start);
        // Texts profit from a dictionary even if few of them repeat, numbers only if half of them do.
        let percent = if is_text(plain) { 95 } else { 50 };
        dictionary.is_some_and(|bytes| 100 * bytes > percent * plain.uncompressed_size())
    };
    let columns = columns(&listed).zip(columns(&plain)).filter(differs);
    Ok(columns.map(|(_, plain)| plain.clone()).collect())
}

/// Chooses the fastest compression for each of these columns that makes the first page at most 1 % larger
/// than the best.
fn compressions(
    first: &RecordBatch,
    texts: &[ColumnChunkMetaData],
) -> Result<Vec<(ColumnPath, Compression)>, ParquetError> {
    if texts.is_empty() {
        return Ok(Vec::new());
    }
    let schema = first.schema();
    let names = texts.iter().filter_map(|text| text.column_path().parts().first());
    let rows = first.project(&names.map(|name| schema.index_of(name)).collect::<Result<Vec<_>, _>>()?)?;
    let page = rows.slice(0, rows.num_rows().min(TEXT_PAGE_ROWS));
    let mut drafts = Vec::new();
    for level in ZSTD_LEVELS {
        let compression = Compression::ZSTD(ZstdLevel::try_new(level)?);
        let properties = WriterProperties::builder()
            .set_dictionary_enabled(false)
            .set_data_page_row_count_limit(TEXT_PAGE_ROWS)
            .set_compression(compression);
        drafts.push((compression, draft(&page, properties)?));
    }
    let chosen = texts.iter().enumerate().filter_map(|(place, text)| {
        let size = |draft| columns(draft).nth(place).map(ColumnChunkMetaData::compressed_size);
        let least = drafts.iter().filter_map(|(_, draft)| size(draft)).min()?;
        let (compression, _) = drafts.iter().find(|(_, draft)| size(draft) <= Some(least + least / 100))?;
        Some((text.column_path().clone(), *compression))
    });
    Ok(chosen.collect())
}

fn is_text(column: &ColumnChunkMetaData) -> bool {
    column.column_type() == Type::BYTE_ARRAY
}

/// Encodes these rows, and returns the sizes of the result.
fn draft(rows: &RecordBatch, properties: WriterPropertiesBuilder) -> Result<ParquetMetaData, ParquetError> {
    let properties = properties
        .set_dictionary_page_size_limit(ROW_GROUP_BYTES)
        .set_statistics_enabled(EnabledStatistics::None);
    let mut writer = ArrowWriter::try_new(io::sink(), rows.schema(), Some(properties.build()))?;
    writer.write(rows)?;
    writer.close()
}

fn columns(metadata: &ParquetMetaData) -> impl Iterator<Item = &ColumnChunkMetaData> {
    metadata.row_groups().iter().flat_map(RowGroupMetaData::columns)
}

#[cfg(test)]
mod tests;
