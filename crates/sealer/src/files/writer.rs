//! `Writer`: the layer between `Encoder` and the `parquet` crate, which ends row groups and estimates their memory. A
//! *narrow* table uses the crate's `ArrowWriter`. A *wide* one, with an inferred schema and many columns, uses
//! `WideWriter`, which needs less memory. A *portion* is a batch of rows that is written at once.

use std::sync::Arc;

use arrow_array::RecordBatch;
use arrow_schema::{Schema, SchemaRef};
use parquet::arrow::ArrowWriter;
use parquet::arrow::arrow_writer::ArrowWriterOptions;
use parquet::errors::ParquetError;
use parquet::file::metadata::{KeyValue, ParquetMetaData};

use crate::files::properties::{properties, properties_of_shape};
use crate::files::wide::{COLUMN_CHUNK_BYTES, LONG_ROW_BYTES, WideWriter, count_leaves};

/// With more leaf columns than this, twins included, buffering the rows needs less memory than a writer for each
/// column.
const NARROW_COLUMNS_MAX: usize = 64;

/// The memory of a column writer, besides its values.
const COLUMN_WRITER_BYTES: usize = 128 << 10;

/// With an inferred schema, a row group ends after this much of long rows, however well they compress.
const LONG_ROWS_BYTES_MAX: usize = 24 << 20;

/// A Parquet writer, whose strategy depends on the number of columns.
pub(super) enum Writer {
    /// Encodes rows as they arrive. The number is the size of the long rows in the current row group. It is `None` for
    /// a table that a plan defines, which has no limit for them.
    Narrow(Box<ArrowWriter<Vec<u8>>>, Option<usize>),
    /// Buffers a row group, and encodes it one column at a time.
    Wide(Box<WideWriter>),
}

/// Returns whether a table with an inferred schema is written one column at a time. The writer then also accepts rows
/// of an earlier schema.
pub(crate) fn is_wide(schema: &Schema) -> bool {
    leaves_in(schema) > NARROW_COLUMNS_MAX
}

fn leaves_in(schema: &Schema) -> usize {
    schema.fields().iter().map(|field| count_leaves(field.data_type())).sum()
}

impl Writer {
    /// Returns a writer for a table that a plan defines. Its first portion decides the column encodings.
    pub(super) fn of_plan(schema: &SchemaRef, first_portion: &RecordBatch) -> Result<Writer, ParquetError> {
        let writer = ArrowWriter::try_new(Vec::new(), Arc::clone(schema), Some(properties(first_portion)?))?;
        Ok(Writer::Narrow(Box::new(writer), None))
    }

    /// Returns a writer for a table with an inferred schema. `first_portion` is `None` for a file with only one
    /// portion, which is not sampled.
    pub(super) fn of_shape(
        schema: &SchemaRef,
        first_portion: Option<&RecordBatch>,
    ) -> Result<Writer, ParquetError> {
        if is_wide(schema) {
            return Ok(Writer::Wide(Box::new(WideWriter::new(schema, first_portion.is_none())?)));
        }
        // The Parquet schema is sufficient, and an embedded Arrow schema would double the footer.
        let options = ArrowWriterOptions::new().with_skip_arrow_metadata(true);
        let options = options.with_properties(properties_of_shape(schema, first_portion)?);
        Ok(Writer::Narrow(
            Box::new(ArrowWriter::try_new_with_options(Vec::new(), Arc::clone(schema), options)?),
            Some(0),
        ))
    }

    pub(super) fn write(&mut self, rows: &RecordBatch) -> Result<(), ParquetError> {
        match self {
            Writer::Wide(writer) => writer.write(rows),
            Writer::Narrow(writer, None) => writer.write(rows),
            Writer::Narrow(writer, Some(long_rows_bytes)) => {
                writer.write(rows)?;
                let sizes = rows.columns().iter().map(|column| column.to_data().get_slice_memory_size());
                let bytes: usize = sizes.sum::<Result<_, _>>()?;
                if bytes > LONG_ROW_BYTES * rows.num_rows() {
                    *long_rows_bytes += bytes;
                }
                if *long_rows_bytes >= LONG_ROWS_BYTES_MAX {
                    writer.flush()?;
                }
                // The row group has ended, here or at one of the writer's own limits.
                if writer.in_progress_rows() == 0 {
                    *long_rows_bytes = 0;
                }
                Ok(())
            }
        }
    }

    /// Returns the number of column chunks in the finished row groups.
    pub(super) fn column_chunks(&self) -> usize {
        match self {
            Writer::Wide(writer) => writer.column_chunks(),
            Writer::Narrow(writer, _) => {
                writer.flushed_row_groups().iter().map(|group| group.columns().len()).sum()
            }
        }
    }

    /// Estimates the peak memory while the current row group is flushed, without the finished bytes.
    pub(super) fn memory_bytes(&self) -> usize {
        match self {
            Writer::Wide(writer) => writer.memory_bytes(),
            Writer::Narrow(writer, _) => 2 * writer.memory_size() + self.column_chunks() * COLUMN_CHUNK_BYTES,
        }
    }

    /// Estimates the fixed memory of the column writers, in addition to [`Writer::memory_bytes`].
    pub(super) fn overhead_bytes(schema: &Schema) -> usize {
        leaves_in(schema).min(NARROW_COLUMNS_MAX) * COLUMN_WRITER_BYTES
    }

    pub(super) fn end_group(&mut self) -> Result<(), ParquetError> {
        match self {
            Writer::Wide(writer) => writer.end_group(),
            Writer::Narrow(writer, _) => writer.flush(),
        }
    }

    /// Estimates the size of the file, including the current row group.
    pub(super) fn bytes_so_far(&self) -> u64 {
        match self {
            Writer::Wide(writer) => writer.bytes_so_far() as u64,
            Writer::Narrow(writer, _) => (writer.bytes_written() + writer.in_progress_size()) as u64,
        }
    }

    /// Writes an n-gram filter, and its layout to the footer. The last row group must have ended.
    pub(super) fn append_filter(&mut self, filter: ngram_filter::Builder) -> Result<(), ParquetError> {
        let (layout, bytes) = filter.finish(self.bytes_so_far());
        let entry = KeyValue::new(ngram_filter::FOOTER_KEY.to_owned(), layout.to_json());
        match self {
            Writer::Wide(writer) => writer.append(&bytes, entry),
            Writer::Narrow(writer, _) => {
                writer.append_key_value_metadata(entry);
                Ok(writer.write_all(&bytes)?)
            }
        }
    }

    /// Returns the output buffer, which has the finished bytes that have not been taken yet.
    pub(super) fn bytes_mut(&mut self) -> &mut Vec<u8> {
        match self {
            Writer::Wide(writer) => writer.bytes_mut(),
            Writer::Narrow(writer, _) => writer.inner_mut(),
        }
    }

    pub(super) fn finish(&mut self) -> Result<ParquetMetaData, ParquetError> {
        match self {
            Writer::Wide(writer) => writer.finish(),
            Writer::Narrow(writer, _) => writer.finish(),
        }
    }
}
