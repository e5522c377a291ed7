//! `Writer`: the layer between `Encoder` and the `parquet` crate, which ends row groups and estimates their memory. A
//! *narrow* table uses `NarrowWriter`. A *wide* one, with an inferred schema and many columns, uses
//! `WideWriter`, which needs less memory. A *portion* is a batch of rows that is written at once.

use arrow_array::RecordBatch;
use arrow_schema::{Schema, SchemaRef};
use parquet::arrow::arrow_writer::ArrowWriterOptions;
use parquet::errors::ParquetError;
use parquet::file::metadata::{KeyValue, ParquetMetaData};
use parquet::file::writer::SerializedFileWriter;

use crate::files::narrow::NarrowWriter;
use crate::files::properties::{properties, properties_of_shape};
use crate::files::wide::{COLUMN_CHUNK_BYTES, WideWriter, count_leaves};

/// With more leaf columns than this, twins included, buffering the rows needs less memory than a writer for each
/// column.
const NARROW_COLUMNS_MAX: usize = 64;

/// The memory of a column writer, besides its values.
const COLUMN_WRITER_BYTES: usize = 128 << 10;

/// With an inferred schema, a row group ends after this much of long rows, however well they compress.
const LONG_ROWS_BYTES_MAX: usize = 24 << 20;

/// A Parquet writer, whose strategy depends on the number of columns.
pub(super) enum Writer {
    /// Encodes rows as they arrive.
    Narrow(Box<NarrowWriter>),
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
        let options = ArrowWriterOptions::new().with_properties(properties(first_portion)?);
        Ok(Writer::Narrow(Box::new(NarrowWriter::new(schema, options, usize::MAX)?)))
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
        Ok(Writer::Narrow(Box::new(NarrowWriter::new(schema, options, LONG_ROWS_BYTES_MAX)?)))
    }

    fn file(&self) -> &SerializedFileWriter<Vec<u8>> {
        match self {
            Writer::Wide(writer) => &writer.file,
            Writer::Narrow(writer) => &writer.file,
        }
    }

    fn file_mut(&mut self) -> &mut SerializedFileWriter<Vec<u8>> {
        match self {
            Writer::Wide(writer) => &mut writer.file,
            Writer::Narrow(writer) => &mut writer.file,
        }
    }

    pub(super) fn write(&mut self, rows: &RecordBatch) -> Result<(), ParquetError> {
        match self {
            Writer::Wide(writer) => writer.write(rows),
            Writer::Narrow(writer) => writer.write(rows),
        }
    }

    /// Returns the number of column chunks in the finished row groups.
    pub(super) fn column_chunks(&self) -> usize {
        self.file().flushed_row_groups().len() * self.file().schema_descr().num_columns()
    }

    /// Estimates the peak memory while the current row group is flushed, without the finished bytes.
    pub(super) fn memory_bytes(&self) -> usize {
        let group_bytes = match self {
            Writer::Wide(writer) => writer.memory_bytes(),
            Writer::Narrow(writer) => 2 * writer.memory_bytes(),
        };
        group_bytes + self.column_chunks() * COLUMN_CHUNK_BYTES
    }

    /// Estimates the fixed memory of the column writers, in addition to [`Writer::memory_bytes`].
    pub(super) fn overhead_bytes(schema: &Schema) -> usize {
        leaves_in(schema).min(NARROW_COLUMNS_MAX) * COLUMN_WRITER_BYTES
    }

    pub(super) fn end_group(&mut self) -> Result<(), ParquetError> {
        match self {
            Writer::Wide(writer) => writer.end_group(),
            Writer::Narrow(writer) => writer.end_group(),
        }
    }

    /// Estimates the size of the file, including the current row group.
    pub(super) fn bytes_so_far(&self) -> u64 {
        let pending_bytes = match self {
            Writer::Wide(writer) => writer.pending_bytes(),
            Writer::Narrow(writer) => writer.pending_bytes(),
        };
        (self.file().bytes_written() + pending_bytes) as u64
    }

    /// Writes an n-gram filter, and its layout to the footer. The last row group must have ended.
    pub(super) fn append_filter(&mut self, filter: ngram_filter::Builder) -> Result<(), ParquetError> {
        let (layout, bytes) = filter.finish(self.bytes_so_far());
        let file = self.file_mut();
        file.append_key_value_metadata(KeyValue::new(ngram_filter::FOOTER_KEY.to_owned(), layout.to_json()));
        Ok(file.write_all(&bytes)?)
    }

    /// Returns the output buffer, which has the finished bytes that have not been taken yet.
    pub(super) fn bytes_mut(&mut self) -> &mut Vec<u8> {
        self.file_mut().inner_mut()
    }

    pub(super) fn finish(&mut self) -> Result<ParquetMetaData, ParquetError> {
        self.end_group()?;
        self.file_mut().finish()
    }
}
