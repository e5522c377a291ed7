//! `Writer`: turns rows into the bytes of an answer.

use std::sync::Arc;
use std::{io, mem};

use datafusion::arrow::array::{RecordBatch, RecordBatchOptions};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use datafusion::arrow::ipc::writer::StreamWriter;
use datafusion::error::Result;
use datafusion::parquet::arrow::ArrowWriter;
use datafusion::parquet::basic::{Compression, ZstdLevel};
use datafusion::parquet::file::properties::WriterProperties;
use query_wire::{Format, Heading, PIECE_BYTES_MAX};

use crate::json::{self, Values};
use crate::types::{sql_name, without_views};

/// A row group is in memory until it is complete.
const ROW_GROUP_BYTES: usize = 16 << 20;

/// One answer, while its rows arrive.
pub struct Writer {
    schema: SchemaRef,
    output: Output,
}

impl std::fmt::Debug for Writer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Writer").field("schema", &self.schema).finish_non_exhaustive()
    }
}

enum Output {
    Text { format: Format, bytes: Vec<u8>, has_rows: bool },
    Arrow(Box<StreamWriter<Vec<u8>>>),
    Parquet(Box<ArrowWriter<Vec<u8>>>),
}

impl Writer {
    /// Begins an answer with these columns.
    pub fn new(format: Format, schema: &Schema) -> Result<Writer> {
        // Batches may differ from their plan in whether a column can have nulls.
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
        Ok(Writer { schema, output })
    }

    /// Adds rows, and passes the finished bytes to `send`.
    pub fn write(&mut self, batch: &RecordBatch, send: &dyn Fn(&[u8]) -> io::Result<()>) -> Result<()> {
        let options =
            RecordBatchOptions::new().with_row_count(Some(batch.num_rows())).with_match_field_names(false);
        let plain = batch.columns().iter().map(|column| cast(column, &without_views(column.data_type())));
        let batch = RecordBatch::try_new_with_options(
            Arc::clone(&self.schema),
            plain.collect::<Result<_, _>>()?,
            &options,
        )?;
        let bytes = match &mut self.output {
            Output::Arrow(writer) => {
                writer.write(&batch)?;
                writer.get_mut()
            }
            Output::Parquet(writer) => {
                writer.write(&batch)?;
                if writer.memory_size() > ROW_GROUP_BYTES {
                    writer.flush()?;
                }
                writer.inner_mut()
            }
            Output::Text { format, bytes, has_rows } => {
                let columns = self.schema.fields().iter().zip(batch.columns());
                let values = columns.map(|(field, array)| Ok((&**field, Values::of(field, array)?)));
                let mut values = values.collect::<Result<Vec<_>>>()?;
                for row in 0..batch.num_rows() {
                    if *format == Format::Json {
                        bytes.extend(if mem::replace(has_rows, true) { &b",\n"[..] } else { b"\n" });
                    }
                    write_row(*format, &mut values, row, bytes);
                    if bytes.len() >= PIECE_BYTES_MAX {
                        send(&mem::take(bytes))?;
                    }
                }
                bytes
            }
        };
        Ok(send(&mem::take(bytes))?)
    }

    /// Returns the last bytes.
    pub fn finish(self) -> Result<Vec<u8>> {
        Ok(match self.output {
            Output::Text { format: Format::Json, bytes, .. } => [&bytes[..], b"\n]\n"].concat(),
            Output::Text { bytes, .. } => bytes,
            Output::Arrow(writer) => writer.into_inner()?,
            Output::Parquet(writer) => writer.into_inner()?,
        })
    }
}

fn header(format: Format, schema: &Schema) -> Vec<u8> {
    let (mut out, fields) = (Vec::new(), schema.fields().iter());
    match format {
        Format::Json => out.push(b'['),
        Format::Cells => {
            let headings =
                fields.map(|field| Heading { name: field.name().clone(), kind: sql_name(field.data_type()) });
            json::write(&headings.collect::<Vec<_>>(), &mut out);
            out.push(b'\n');
        }
        Format::Csv | Format::Sheet => {
            // Without this mark, Excel reads UTF-8 as the code page of its country.
            out.extend(if format == Format::Sheet { "\u{feff}" } else { "" }.bytes());
            write_csv(fields.map(|field| (Some(field.name().clone()), format == Format::Sheet)), &mut out);
        }
        _ => {}
    }
    out
}

fn write_row(format: Format, columns: &mut [(&Field, Values<'_>)], row: usize, out: &mut Vec<u8>) {
    match format {
        Format::Csv | Format::Sheet => {
            let is_guarded = |of: &DataType| format == Format::Sheet && !of.is_numeric();
            write_csv(
                columns.iter_mut().map(|(field, values)| (values.text(row), is_guarded(field.data_type()))),
                out,
            );
        }
        Format::Cells => {
            json::write(&columns.iter_mut().map(|(_, values)| values.text(row)).collect::<Vec<_>>(), out);
            out.push(b'\n');
        }
        _ => {
            out.push(b'{');
            for (place, (field, values)) in columns.iter_mut().enumerate() {
                out.extend((place > 0).then_some(b','));
                json::write(field.name(), out);
                out.push(b':');
                values.write(row, out);
            }
            out.push(b'}');
            out.extend((format == Format::Lines).then_some(b'\n'));
        }
    }
}

/// Writes a line in which null is nothing, and an empty text has quotes. Each cell says whether to guard it against spreadsheets.
fn write_csv(cells: impl Iterator<Item = (Option<String>, bool)>, out: &mut Vec<u8>) {
    for (place, (cell, is_guarded)) in cells.enumerate() {
        out.extend((place > 0).then_some(b','));
        let Some(mut text) = cell else { continue };
        if is_guarded {
            text = guarded(&text);
        }
        if text.is_empty() || text.contains([',', '"', '\n', '\r', ';', '\t']) {
            text = format!("\"{}\"", text.replace('"', "\"\""));
        }
        out.extend(text.bytes());
    }
    out.push(b'\n');
}

/// Puts an apostrophe before a text that a spreadsheet would run as a formula.
fn guarded(text: &str) -> String {
    let is_formula = text.starts_with(['\t', '\r']) || text.trim_start().starts_with(['=', '+', '-', '@']);
    format!("{}{text}", if is_formula { "'" } else { "" })
}
