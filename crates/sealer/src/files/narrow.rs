//! `NarrowWriter`: the Parquet writer for a *narrow* table, one with few columns. It encodes rows as they arrive.

use std::sync::Arc;

use arrow_array::RecordBatch;
use arrow_schema::SchemaRef;
use parquet::arrow::ArrowWriter;
use parquet::arrow::arrow_writer::{
    ArrowColumnWriter, ArrowRowGroupWriterFactory, ArrowWriterOptions, compute_leaves,
};
use parquet::errors::Result;
use parquet::file::writer::SerializedFileWriter;

use crate::files::page_checksums::append_columns;
use crate::files::wide::LONG_ROW_BYTES;

/// Unlike the crate's `ArrowWriter`, it has access to the encoded pages.
pub(super) struct NarrowWriter {
    pub(super) file: SerializedFileWriter<Vec<u8>>,
    schema: SchemaRef,
    factory: ArrowRowGroupWriterFactory,
    /// The writers of the current row group, if it has rows.
    columns: Vec<ArrowColumnWriter>,
    rows: usize,
    /// The size of its long rows, which end it at their limit however well they compress.
    long_rows_bytes: usize,
    long_rows_bytes_max: usize,
}

impl NarrowWriter {
    pub(super) fn new(
        schema: &SchemaRef,
        options: ArrowWriterOptions,
        long_rows_bytes_max: usize,
    ) -> Result<NarrowWriter> {
        let writer = ArrowWriter::try_new_with_options(Vec::new(), Arc::clone(schema), options)?;
        let (file, factory) = writer.into_serialized_writer()?;
        let schema = Arc::clone(schema);
        Ok(NarrowWriter {
            file,
            schema,
            factory,
            columns: Vec::new(),
            rows: 0,
            long_rows_bytes: 0,
            long_rows_bytes_max,
        })
    }

    /// Adds rows. A row group ends exactly at its limit of rows, and with the batch that takes it to a limit of bytes.
    pub(super) fn write(&mut self, rows: &RecordBatch) -> Result<()> {
        let rows_max = self.file.properties().max_row_group_row_count().unwrap_or(usize::MAX);
        let bytes_max = self.file.properties().max_row_group_bytes().unwrap_or(usize::MAX);
        let mut written = 0;
        while written < rows.num_rows() {
            let count = (rows.num_rows() - written).min(rows_max - self.rows);
            self.encode(&rows.slice(written, count))?;
            written += count;
            if self.rows >= rows_max
                || self.pending_bytes() >= bytes_max
                || self.long_rows_bytes >= self.long_rows_bytes_max
            {
                self.end_group()?;
            }
        }
        Ok(())
    }

    fn encode(&mut self, rows: &RecordBatch) -> Result<()> {
        if self.columns.is_empty() {
            self.columns = self.factory.create_column_writers(self.file.flushed_row_groups().len())?;
        }
        let mut writers = self.columns.iter_mut();
        let mut bytes = 0;
        for (field, column) in self.schema.fields().iter().zip(rows.columns()) {
            for (leaf, writer) in compute_leaves(field, column)?.iter().zip(&mut writers) {
                writer.write(leaf)?;
            }
            bytes += column.to_data().get_slice_memory_size()?;
        }
        self.rows += rows.num_rows();
        if bytes > LONG_ROW_BYTES * rows.num_rows() {
            self.long_rows_bytes += bytes;
        }
        Ok(())
    }

    /// Writes the current row group, unless it has no rows.
    pub(super) fn end_group(&mut self) -> Result<()> {
        if std::mem::take(&mut self.rows) == 0 {
            return Ok(());
        }
        self.long_rows_bytes = 0;
        let chunks = self.columns.drain(..).map(ArrowColumnWriter::close).collect::<Result<_>>()?;
        let schema = self.file.schema_descr().root_schema_ptr();
        let mut group = self.file.next_row_group()?;
        append_columns(chunks, schema, &mut group)?;
        group.close().map(drop)
    }

    /// Estimates the encoded size of the current row group.
    pub(super) fn pending_bytes(&self) -> usize {
        self.columns.iter().map(ArrowColumnWriter::get_estimated_total_bytes).sum()
    }

    /// Returns the memory of the current row group.
    pub(super) fn memory_bytes(&self) -> usize {
        self.columns.iter().map(ArrowColumnWriter::memory_size).sum()
    }
}
