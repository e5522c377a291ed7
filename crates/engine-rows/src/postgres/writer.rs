//! Serializes a result as the messages of `PostgreSQL`'s protocol.

use std::io;

use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::datatypes::{Field, Fields};
use datafusion::error::Result;
use query_wire::{PAYLOAD_BYTES_MAX, ValueFormat};

use crate::postgres::binary::{has_binary_format, set_length, write_binary, write_field};
use crate::postgres::column::{Column, convert};
use crate::postgres::copy::{BINARY_HEADER, BINARY_TRAILER, CopyFormat, LineFormat};
use crate::postgres::sql_error;
use crate::postgres::text::{rewrite_tail, tail, write_separated, write_text};
use crate::postgres::time::Zone;
use crate::postgres::types::{PgType, type_modifier};

/// Writes the messages of one result, batch by batch. The fields decide the type of each column, whatever the batches
/// declare, so the values always agree with their description.
#[derive(Debug)]
pub struct MessageWriter {
    fields: Fields,
    formats: Vec<ValueFormat>,
    copy: Option<CopyFormat>,
    zone: Zone,
    out: Vec<u8>,
    rows: u64,
}

/// Returns a `ParameterDescription`, and then a `RowDescription`, or `NoData` for a statement without `fields`.
pub fn describe_statement(parameter_oids: &[u32], fields: Option<&Fields>) -> Result<Vec<u8>> {
    let mut out = Vec::new();
    let count = u16::try_from(parameter_oids.len()).map_err(|_| sql_error("54000", "too many parameters"))?;
    write_message(b't', &mut out, |out| {
        out.extend(count.to_be_bytes());
        out.extend(parameter_oids.iter().flat_map(|oid| oid.to_be_bytes()));
    })?;
    match fields {
        Some(fields) => write_row_description(fields, &vec![ValueFormat::Text; fields.len()], &mut out)?,
        None => write_message(b'n', &mut out, |_| {})?,
    }
    Ok(out)
}

/// Returns a `ParameterStatus` for each name and value.
pub fn parameter_statuses(settings: &[(String, String)]) -> Result<Vec<u8>> {
    let mut out = Vec::new();
    for (name, value) in settings {
        write_message(b'S', &mut out, |out| {
            out.extend([name.as_bytes(), b"\0", value.as_bytes(), b"\0"].concat());
        })?;
    }
    Ok(out)
}

impl MessageWriter {
    /// Begins with a `RowDescription`. `formats` has an entry for each column, one for all, or none for text.
    pub fn for_rows(fields: Fields, formats: &[ValueFormat], zone: &str) -> Result<MessageWriter> {
        let formats = match formats {
            [] => vec![ValueFormat::Text; fields.len()],
            [format] => vec![*format; fields.len()],
            _ if formats.len() == fields.len() => formats.to_vec(),
            _ => {
                let given = formats.len();
                let columns = fields.len();
                let message =
                    format!("bind message has {given} result formats but query has {columns} columns");
                return Err(sql_error("08P01", message));
            }
        };
        let mut out = Vec::new();
        write_row_description(&fields, &formats, &mut out)?;
        Ok(MessageWriter { fields, formats, copy: None, zone: Zone::of_session(zone)?, out, rows: 0 })
    }

    /// Begins with a `CopyOutResponse`.
    pub fn for_copy(fields: Fields, copy: CopyFormat, zone: &str) -> Result<MessageWriter> {
        let format = if matches!(copy, CopyFormat::Binary) { ValueFormat::Binary } else { ValueFormat::Text };
        let count = column_count(&fields)?;
        let mut out = Vec::new();
        write_message(b'H', &mut out, |out| {
            out.push(u8::from(format == ValueFormat::Binary));
            out.extend(count);
            out.extend(fields.iter().flat_map(|_| format_code(format)));
        })?;
        if let CopyFormat::Lines(lines @ LineFormat { has_header: true, .. }) = &copy {
            write_message(b'd', &mut out, |out| write_header(&fields, lines, out))?;
        }
        let formats = vec![format; fields.len()];
        Ok(MessageWriter { fields, formats, copy: Some(copy), zone: Zone::of_session(zone)?, out, rows: 0 })
    }

    /// Serializes a batch, and passes its messages to `send`.
    pub fn write(&mut self, batch: &RecordBatch, send: &dyn Fn(&[u8]) -> io::Result<()>) -> Result<()> {
        let mut columns = Vec::new();
        for ((field, array), format) in self.fields.iter().zip(batch.columns()).zip(&self.formats) {
            let pg_type = PgType::of(field);
            let column = if pg_type.fits(array.data_type()) {
                Column::new(array, pg_type, self.zone)?
            } else {
                Column::new(&convert(array, field.data_type())?, pg_type, self.zone)?
            };
            if *format == ValueFormat::Binary && !has_binary_format(&column) {
                let message = format!("{} has no binary format here: cast it to text", pg_type.sql_name());
                return Err(sql_error("0A000", message));
            }
            columns.push((column, *format));
        }

        let count = column_count(&self.fields)?;
        let tag = if self.copy.is_some() { b'd' } else { b'D' };
        for row in 0..batch.num_rows() {
            write_message(tag, &mut self.out, |out| match &self.copy {
                Some(CopyFormat::Lines(lines)) => write_line(&columns, row, lines, out),
                copy => {
                    // As in `PostgreSQL`, the header is in the message of the first row. ADBC relies on that.
                    if copy.is_some() && self.rows == 0 {
                        out.extend_from_slice(BINARY_HEADER);
                    }
                    out.extend(count);
                    write_fields(&columns, row, out);
                }
            })?;
            self.rows += 1;

            if self.out.len() >= PAYLOAD_BYTES_MAX {
                // Only whole frames are sent, unless the batch ends.
                let whole = self.out.len() / PAYLOAD_BYTES_MAX * PAYLOAD_BYTES_MAX;
                send(self.out.drain(..whole).as_slice())?;
            }
        }
        Ok(send(self.out.drain(..).as_slice())?)
    }

    /// Returns the remaining messages. The last one is a `CommandComplete` with the tag that `tag` makes of the number of
    /// rows.
    pub fn finish(mut self, tag: impl FnOnce(u64) -> String) -> Result<Vec<u8>> {
        if let Some(CopyFormat::Binary) = self.copy {
            let header = if self.rows == 0 { BINARY_HEADER } else { &[] };
            write_message(b'd', &mut self.out, |out| out.extend(header.iter().chain(&BINARY_TRAILER)))?;
        }
        if self.copy.is_some() {
            write_message(b'c', &mut self.out, |_| {})?;
        }
        write_message(b'C', &mut self.out, |out| out.extend(tag(self.rows).bytes().chain([0])))?;
        Ok(self.out)
    }
}

fn write_message(tag: u8, out: &mut Vec<u8>, write_body: impl FnOnce(&mut Vec<u8>)) -> Result<()> {
    out.push(tag);
    let start = out.len();
    out.extend([0; 4]);
    write_body(out);
    if i32::try_from(out.len() - start).is_err() {
        return Err(sql_error("54000", "a row exceeds 2 GiB"));
    }
    set_length(out, start, 0);
    Ok(())
}

/// Names no table, because JDBC would then ask the catalog about it.
fn write_row_description(fields: &Fields, formats: &[ValueFormat], out: &mut Vec<u8>) -> Result<()> {
    let count = column_count(fields)?;
    write_message(b'T', out, |out| {
        out.extend(count);
        for (field, format) in fields.iter().zip(formats) {
            let pg_type = PgType::of(field);
            write_name(field, out);
            // The end of the name, the table's OID, and the column's number in that table.
            out.extend([0; 1 + 4 + 2]);
            out.extend(pg_type.oid().to_be_bytes());
            out.extend(pg_type.length().to_be_bytes());
            out.extend(type_modifier(field).to_be_bytes());
            out.extend(format_code(*format));
        }
    })
}

fn column_count(fields: &Fields) -> Result<[u8; 2]> {
    let too_many = |_| sql_error("54011", format!("a result can have at most {} columns", i16::MAX));
    Ok(i16::try_from(fields.len()).map_err(too_many)?.to_be_bytes())
}

fn format_code(format: ValueFormat) -> [u8; 2] {
    i16::from(format == ValueFormat::Binary).to_be_bytes()
}

fn write_fields(columns: &[(Column, ValueFormat)], row: usize, out: &mut Vec<u8>) {
    for (column, format) in columns {
        match format {
            ValueFormat::Text => write_field(column, row, out, write_c_text),
            ValueFormat::Binary => write_field(column, row, out, write_binary),
        }
    }
}

fn write_header(fields: &Fields, format: &LineFormat, out: &mut Vec<u8>) {
    write_separated(fields.iter(), &[format.delimiter], out, |field, out| {
        let start = out.len();
        write_name(field, out);
        format.escape(out, start, None);
    });
    out.push(b'\n');
}

fn write_line(columns: &[(Column, ValueFormat)], row: usize, format: &LineFormat, out: &mut Vec<u8>) {
    write_separated(columns.iter().enumerate(), &[format.delimiter], out, |(index, (column, _)), out| {
        if column.is_null(row) {
            return out.extend_from_slice(format.null.as_bytes());
        }
        let start = out.len();
        write_c_text(column, row, out);
        format.escape(out, start, Some(index));
    });
    out.push(b'\n');
}

fn write_name(field: &Field, out: &mut Vec<u8>) {
    let start = out.len();
    out.extend_from_slice(field.name().as_bytes());
    replace_nuls(out, start);
}

fn write_c_text(column: &Column, row: usize, out: &mut Vec<u8>) {
    let start = out.len();
    write_text(column, row, out);
    replace_nuls(out, start);
}

/// Replaces each NUL from `start` on with U+FFFD. `PostgreSQL` never sends a NUL in a text, and a client that reads C
/// strings would silently drop the rest of the value.
fn replace_nuls(out: &mut Vec<u8>, start: usize) {
    if tail(out, start).contains(&0) {
        rewrite_tail(out, start, |byte, out| match byte {
            0 => out.extend_from_slice("\u{FFFD}".as_bytes()),
            _ => out.push(byte),
        });
    }
}
