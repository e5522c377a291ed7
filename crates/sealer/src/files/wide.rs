//! `WideWriter`: the Parquet writer for a *wide* table, one with many columns. It encodes one column at a time, to save
//! memory.
//!
//! Each column writer has a dictionary and a compressor, which need at least 100 KiB even for few values. So the rows
//! of a row group are buffered until it is complete, and only one column writer exists at a time. If they do not
//! fit, they are compressed, because each row group costs a query about as much as some thousand rows.

use std::io;
use std::sync::Arc;

use arrow_array::RecordBatch;
use arrow_schema::{DataType, Field, FieldRef, Schema, SchemaRef};
use parquet::arrow::ArrowSchemaConverter;
use parquet::arrow::arrow_writer::{ArrowColumnChunk, ArrowRowGroupWriterFactory, compute_leaves};
use parquet::errors::ParquetError;
use parquet::file::properties::{WriterProperties, WriterPropertiesPtr};
use parquet::file::writer::SerializedFileWriter;
use parquet::schema::types::TypePtr;
use zstd::bulk::Compressor;

use crate::files::joining::join_batches;
use crate::files::packed::PackedRows;
use crate::files::page_checksums::append_columns;
use crate::files::properties::{SHAPED_GROUP_ROWS, TEXT_PAGE_ROWS, properties_of_shape};

/// A row group ends with the rows that bring its buffer to this size.
const GROUP_BYTES: usize = 24 << 20;

/// A batch has *long rows* if their average size exceeds this. They count as uncompressed, because readers size their
/// batches by a group's average row.
pub(super) const LONG_ROW_BYTES: usize = 4 << 10;

/// A reader holds the dictionaries of a row group in memory, and they can be far larger than the compressed buffer. So
/// they share a limit, and a column that exceeds its rest is written without one. A small one is always allowed.
const DICTIONARIES_BYTES_MAX: usize = GROUP_BYTES;
const SMALL_DICTIONARY_BYTES: usize = 256 << 10;

const BUFFER_ZSTD_LEVEL: i32 = 1;

/// The maximum size of the sample from which a column's encoding is chosen.
const SAMPLE_BYTES: usize = 1 << 20;

/// The memory for one column chunk's metadata in the footer and the page indexes.
pub(super) const COLUMN_CHUNK_BYTES: usize = 1200;

/// Writes one Parquet file of a wide table with an inferred schema.
pub(super) struct WideWriter {
    pub(super) file: SerializedFileWriter<Vec<u8>>,
    /// Each leaf column, wrapped in its structs and lists, and its writer properties. These are `None` until they have
    /// been chosen from a sample of the first row group.
    leaves: Vec<(FieldRef, Option<WriterPropertiesPtr>)>,
    /// The rows of the current row group.
    buffered: Vec<PackedRows>,
    /// How many of them have been considered for compression.
    compressed: usize,
    /// The number of rows in `buffered`.
    rows: usize,
    /// The estimated memory of `buffered`.
    bytes: usize,
}

impl WideWriter {
    /// `is_short` says that the file has a single batch of rows. Its columns then get default encodings, without
    /// sampling.
    pub(super) fn new(schema: &Schema, is_short: bool) -> Result<WideWriter, ParquetError> {
        let properties = Arc::new(properties_of_shape(schema, None)?);
        let root = ArrowSchemaConverter::new().convert(schema)?.root_schema_ptr();
        let leaves = schema.fields().iter().flat_map(leaves_of);
        Ok(WideWriter {
            leaves: leaves.map(|leaf| (leaf, is_short.then(|| Arc::clone(&properties)))).collect(),
            file: SerializedFileWriter::new(Vec::new(), root, properties)?,
            buffered: Vec::new(),
            compressed: 0,
            rows: 0,
            bytes: 0,
        })
    }

    /// Adds rows, whose columns are matched by field id.
    pub(super) fn write(&mut self, rows: &RecordBatch) -> Result<(), ParquetError> {
        if self.rows + rows.num_rows() > SHAPED_GROUP_ROWS {
            self.end_group()?;
        }
        let rows = PackedRows::of(rows)?;
        self.rows += rows.rows;
        self.bytes += rows.bytes;
        self.buffered.push(rows);
        if self.bytes >= GROUP_BYTES && self.rows < SHAPED_GROUP_ROWS {
            self.compress()?;
        }
        if self.bytes >= GROUP_BYTES { self.end_group() } else { Ok(()) }
    }

    /// Compresses as few rows as it takes to get below the limit.
    fn compress(&mut self) -> Result<(), ParquetError> {
        let mut compressor = Compressor::new(BUFFER_ZSTD_LEVEL)?;
        while self.bytes >= GROUP_BYTES
            && let Some(packed) = self.buffered.get_mut(self.compressed)
        {
            self.compressed += 1;
            if packed.bytes <= LONG_ROW_BYTES * packed.rows {
                self.bytes -= packed.bytes;
                packed.compress(&mut compressor)?;
                self.bytes += packed.bytes;
            }
        }
        Ok(())
    }

    /// Encodes the buffered rows as a row group, unless there are none.
    pub(super) fn end_group(&mut self) -> Result<(), ParquetError> {
        let buffered = std::mem::take(&mut self.buffered);
        self.bytes = 0;
        self.compressed = 0;
        if std::mem::take(&mut self.rows) == 0 {
            return Ok(());
        }

        let mut group = self.file.next_row_group()?;
        let mut dictionary_room = DICTIONARIES_BYTES_MAX;
        for (leaf, properties) in &mut self.leaves {
            let schema = Arc::new(Schema::new([Arc::clone(leaf)]));
            let properties = match properties {
                Some(chosen_properties) => chosen_properties,
                none => none.insert(Arc::new(properties_of_shape(
                    &schema,
                    Some(&sample(&schema, leaf, &buffered)?),
                )?)),
            };

            let bytes_max = dictionary_room.max(SMALL_DICTIONARY_BYTES);
            let column = loop {
                match encode_leaf(&schema, leaf, Arc::clone(properties), &buffered, bytes_max)? {
                    Some(column) => break column,
                    None => *properties = without_dictionary(properties),
                }
            };
            dictionary_room = dictionary_room.saturating_sub(column.dictionary_bytes);
            append_columns(vec![column.chunk], column.schema, &mut group)?;
        }
        group.close().map(drop)
    }

    /// Estimates the peak memory while the current row group is flushed, without the finished bytes.
    pub(super) fn memory_bytes(&self) -> usize {
        let dictionary_bytes = if self.compressed > 0 { DICTIONARIES_BYTES_MAX } else { 0 };
        2 * self.bytes + dictionary_bytes + 3 * self.leaves.len() * COLUMN_CHUNK_BYTES
    }

    /// Returns the size of the buffered rows in memory.
    pub(super) fn pending_bytes(&self) -> usize {
        self.bytes
    }
}

/// Splits a field into one field for each leaf column, each with only the structs and lists that lead to that leaf.
fn leaves_of(field: &FieldRef) -> Vec<FieldRef> {
    let wrap = |data_type| Arc::new(Field::clone(field).with_data_type(data_type));
    match field.data_type() {
        DataType::Struct(fields) => {
            fields.iter().flat_map(leaves_of).map(|leaf| wrap(DataType::Struct(vec![leaf].into()))).collect()
        }
        DataType::List(items) => {
            leaves_of(items).into_iter().map(|leaf| wrap(DataType::List(leaf))).collect()
        }
        _ => vec![Arc::clone(field)],
    }
}

/// Returns the number of leaf columns in a type.
pub(super) fn count_leaves(data_type: &DataType) -> usize {
    match data_type {
        DataType::Struct(fields) => fields.iter().map(|field| count_leaves(field.data_type())).sum(),
        DataType::List(items) => count_leaves(items.data_type()),
        _ => 1,
    }
}

/// Returns the first values of a leaf column, from which its encoding is chosen.
fn sample(schema: &SchemaRef, leaf: &Field, buffered: &[PackedRows]) -> Result<RecordBatch, ParquetError> {
    let mut batches = Vec::new();
    let mut rows = 0;
    let mut bytes = 0;
    for packed in buffered {
        if rows >= TEXT_PAGE_ROWS || bytes >= SAMPLE_BYTES {
            break;
        }
        let column = packed.column(leaf)?;
        rows += packed.rows;
        bytes += column.to_data().get_slice_memory_size()?;
        batches.push(RecordBatch::try_new(Arc::clone(schema), vec![column])?);
    }
    Ok(join_batches(schema, &batches)?)
}

struct EncodedLeaf {
    chunk: ArrowColumnChunk,
    /// A schema with only this column.
    schema: TypePtr,
    /// An upper bound on the size of its dictionary.
    dictionary_bytes: usize,
}

/// Encodes one leaf column. Returns `None` if its dictionary exceeds `dictionary_bytes_max`.
///
/// The `parquet` crate only creates the writers for a whole file, so this uses a dummy file with that single column.
fn encode_leaf(
    schema: &SchemaRef,
    leaf: &Field,
    properties: WriterPropertiesPtr,
    buffered: &[PackedRows],
    dictionary_bytes_max: usize,
) -> Result<Option<EncodedLeaf>, ParquetError> {
    let columns = ArrowSchemaConverter::new().convert(schema)?;
    let has_dictionary = columns.columns().iter().any(|column| properties.dictionary_enabled(column.path()));
    let dummy_file = SerializedFileWriter::new(io::sink(), columns.root_schema_ptr(), properties)?;
    let writer =
        ArrowRowGroupWriterFactory::try_new(&dummy_file, Arc::clone(schema))?.create_column_writers(0)?.pop();
    let mut writer = writer.ok_or_else(|| ParquetError::General("a column has no values".to_owned()))?;

    let mut dictionary_bytes = 0;
    for packed in buffered {
        compute_leaves(leaf, &packed.column(leaf)?)?.iter().try_for_each(|values| writer.write(values))?;
        if has_dictionary {
            dictionary_bytes = writer.get_estimated_total_bytes();
        }
        if dictionary_bytes > dictionary_bytes_max {
            return Ok(None);
        }
    }
    Ok(Some(EncodedLeaf { chunk: writer.close()?, schema: columns.root_schema_ptr(), dictionary_bytes }))
}

/// The properties of a leaf enable its dictionary only by default.
fn without_dictionary(properties: &WriterProperties) -> WriterPropertiesPtr {
    Arc::new(properties.clone().into_builder().set_dictionary_enabled(false).build())
}
