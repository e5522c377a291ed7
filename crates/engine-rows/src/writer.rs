//! Serializes query results as JSON, CSV, Arrow IPC or Parquet.

use std::sync::Arc;
use std::{io, mem};

use datafusion::arrow::array::{RecordBatch, RecordBatchOptions};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{DataType, Field, IntervalUnit, Schema, SchemaRef};
use datafusion::arrow::ipc::writer::StreamWriter;
use datafusion::error::Result;
use datafusion::parquet::arrow::ArrowWriter;
use datafusion::parquet::basic::{Compression, ZstdLevel};
use datafusion::parquet::file::properties::WriterProperties;
use query_wire::{Format, PAYLOAD_BYTES_MAX, ResultColumn};

use crate::json::{self, ColumnEncoder};
use crate::kernels::query_error;
use crate::sheet;
use crate::types::{sql_type_name, without_views};

/// The size at which a Parquet row group is flushed. Until then it is buffered in memory.
const ROW_GROUP_BYTES: usize = 16 << 20;

/// Serializes the result of one query, batch by batch.
pub struct ResultWriter {
    schema: SchemaRef,
    output: Output,
}

impl std::fmt::Debug for ResultWriter {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Writer").field("schema", &self.schema).finish_non_exhaustive()
    }
}

enum Output {
    Text { format: Format, bytes: Vec<u8>, has_rows: bool },
    Arrow(Box<StreamWriter<Vec<u8>>>),
    Parquet(Box<ArrowWriter<Vec<u8>>>),
}

impl ResultWriter {
    /// Creates a writer for a result with this schema.
    pub fn new(format: Format, schema: &Schema) -> Result<ResultWriter> {
        // The nullability of a record batch may differ from that in the query plan's schema, so every column is
        // declared nullable.
        let nullable = |field: &Arc<Field>| Field::new(field.name(), without_views(field.data_type()), true);
        let schema = Arc::new(Schema::new(schema.fields().iter().map(nullable).collect::<Vec<_>>()));
        let output = match format {
            Format::Arrow => Output::Arrow(Box::new(StreamWriter::try_new(Vec::new(), &schema)?)),
            Format::Parquet => {
                let properties =
                    WriterProperties::builder().set_compression(Compression::ZSTD(ZstdLevel::default()));
                Output::Parquet(Box::new(ArrowWriter::try_new(
                    Vec::new(),
                    Arc::clone(&schema),
                    Some(properties.build()),
                )?))
            }
            _ => Output::Text { format, bytes: header(format, &schema), has_rows: false },
        };
        Ok(ResultWriter { schema, output })
    }

    /// Serializes a batch, and passes the bytes that are ready to `send`.
    pub fn write(&mut self, batch: &RecordBatch, send: &dyn Fn(&[u8]) -> io::Result<()>) -> Result<()> {
        let options =
            RecordBatchOptions::new().with_row_count(Some(batch.num_rows())).with_match_field_names(false);
        let columns = batch
            .columns()
            .iter()
            .map(|column| cast(column, &without_views(column.data_type())))
            .collect::<Result<_, _>>()?;
        let batch = RecordBatch::try_new_with_options(Arc::clone(&self.schema), columns, &options)?;

        let bytes = match &mut self.output {
            Output::Arrow(writer) => {
                writer.write(&batch)?;
                writer.get_mut()
            }
            Output::Parquet(writer) => {
                if batch.num_rows() > 0 {
                    ensure_no_interval(&self.schema)?;
                }
                writer.write(&batch)?;
                if writer.memory_size() > ROW_GROUP_BYTES {
                    writer.flush()?;
                }
                writer.inner_mut()
            }
            Output::Text { format, bytes, has_rows } => {
                let columns = self.schema.fields().iter().zip(batch.columns());
                let values = columns.map(|(field, array)| Ok((&**field, ColumnEncoder::new(field, array)?)));
                let mut values = values.collect::<Result<Vec<_>>>()?;
                for row in 0..batch.num_rows() {
                    if *format == Format::Json {
                        bytes.extend(if mem::replace(has_rows, true) { &b",\n"[..] } else { b"\n" });
                    }
                    write_row(*format, &mut values, row, bytes);
                    if bytes.len() >= PAYLOAD_BYTES_MAX {
                        send(&mem::take(bytes))?;
                    }
                }
                bytes
            }
        };

        Ok(send(&mem::take(bytes))?)
    }

    /// Returns the remaining bytes, including the format's footer.
    pub fn finish(self) -> Result<Vec<u8>> {
        Ok(match self.output {
            Output::Text { format: Format::Json, bytes, .. } => [&bytes[..], b"\n]\n"].concat(),
            Output::Text { bytes, .. } => bytes,
            Output::Arrow(writer) => writer.into_inner()?,
            Output::Parquet(writer) => writer.into_inner()?,
        })
    }
}

/// Parquet has no type for an interval with nanoseconds, and its writer would fail at the first row.
fn ensure_no_interval(schema: &Schema) -> Result<()> {
    let is_interval = |field: &&Field| *field.data_type() == DataType::Interval(IntervalUnit::MonthDayNano);
    for column in schema.fields() {
        if Schema::new([Arc::clone(column)]).flattened_fields().iter().any(is_interval) {
            let message = format!("Parquet cannot store the intervals of the column {}", column.name());
            return Err(query_error(
                message,
                "export their seconds with epoch(x), or their text with x::VARCHAR",
            ));
        }
    }
    Ok(())
}

fn header(format: Format, schema: &Schema) -> Vec<u8> {
    let mut out = Vec::new();
    let fields = schema.fields().iter();
    match format {
        Format::Json => out.push(b'['),
        Format::Cells => {
            let headers = fields.map(|field| ResultColumn {
                name: field.name().clone(),
                kind: sql_type_name(field.data_type()),
            });
            json::write(&headers.collect::<Vec<_>>(), &mut out);
            out.push(b'\n');
        }
        Format::Csv | Format::Sheet => {
            // Without a byte order mark, Excel reads UTF-8 as the locale's code page.
            if format == Format::Sheet {
                out.extend("\u{feff}".bytes());
            }
            for (index, field) in fields.enumerate() {
                write_separator(index, &mut out);
                let name =
                    if format == Format::Sheet { sheet::as_text(field.name()) } else { field.name().into() };
                write_csv_field(&name, &mut out);
            }
            out.push(b'\n');
        }
        _ => {}
    }
    out
}

fn write_row(format: Format, columns: &mut [(&Field, ColumnEncoder<'_>)], row: usize, out: &mut Vec<u8>) {
    match format {
        Format::Csv | Format::Sheet => {
            for (index, (field, values)) in columns.iter_mut().enumerate() {
                write_separator(index, out);
                // NULL is an empty field.
                if let Some(text) = values.display(row) {
                    match field.data_type() {
                        _ if format == Format::Csv => write_csv_field(&text, out),
                        kind if kind.is_numeric() => write_csv_field(&text, out),
                        kind if kind.is_temporal() || *kind == DataType::Boolean => {
                            write_csv_field(&sheet::without_formula(&text), out);
                        }
                        _ => write_csv_field(&sheet::as_text(&text), out),
                    }
                }
            }
            out.push(b'\n');
        }
        Format::Cells => {
            out.push(b'[');
            for (index, (_, values)) in columns.iter_mut().enumerate() {
                write_separator(index, out);
                json::write(&values.display(row), out);
            }
            out.extend(b"]\n");
        }
        _ => {
            out.push(b'{');
            for (index, (field, values)) in columns.iter_mut().enumerate() {
                write_separator(index, out);
                json::write(field.name(), out);
                out.push(b':');
                values.write(row, out);
            }
            out.push(b'}');
            if format == Format::Lines {
                out.push(b'\n');
            }
        }
    }
}

fn write_separator(column: usize, out: &mut Vec<u8>) {
    if column > 0 {
        out.push(b',');
    }
}

/// Writes a CSV field. An empty string is quoted, to tell it from NULL.
fn write_csv_field(text: &str, out: &mut Vec<u8>) {
    let is_special = |byte| matches!(byte, b',' | b'"' | b'\n' | b'\r' | b';' | b'\t');
    if !text.is_empty() && !text.bytes().any(is_special) {
        out.extend_from_slice(text.as_bytes());
        return;
    }
    out.push(b'"');
    for part in text.as_bytes().split_inclusive(|byte| *byte == b'"') {
        out.extend_from_slice(part);
        if part.ends_with(b"\"") {
            out.push(b'"');
        }
    }
    out.push(b'"');
}
