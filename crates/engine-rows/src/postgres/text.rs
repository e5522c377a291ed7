//! The text format of each type, as `PostgreSQL` 15 prints it with its default settings.

use core::fmt::NumBuffer;
use std::fmt::{Display, LowerExp};
use std::io::Write;

use datafusion::arrow::array::{Array, ArrayRef, StringArray, StringBuilder};
use datafusion::error::Result;
use quantity::{TrailingZeros, write_decimal};

use crate::json;
use crate::postgres::column::{Column, Values, at, element_rows};
use crate::postgres::sql_error;
use crate::postgres::text_times::{Style, write_date, write_interval, write_time, write_timestamp};
use crate::postgres::time::Zone;
use crate::postgres::types::PgType;

/// Returns each value as its type's output function prints it. `pg_type` must fit the type of the array.
pub fn to_text(array: &ArrayRef, pg_type: PgType, zone: &str) -> Result<StringArray> {
    to_strings(array, pg_type, zone, write_text)
}

/// Returns each value as `PostgreSQL`'s `to_jsonb` prints it. `pg_type` must fit the type of the array.
pub fn to_jsonb(array: &ArrayRef, pg_type: PgType, zone: &str) -> Result<StringArray> {
    to_strings(array, pg_type, zone, write_jsonb)
}

fn to_strings(
    array: &ArrayRef,
    pg_type: PgType,
    zone: &str,
    write: fn(&Column, usize, &mut Vec<u8>),
) -> Result<StringArray> {
    let zone = Zone::of_session(zone)?;
    let column = Column::new(array, pg_type, zone)?;
    let mut strings = StringBuilder::with_capacity(array.len(), 0);
    let mut text = Vec::new();
    for row in 0..array.len() {
        if column.is_null(row) {
            strings.append_null();
            continue;
        }
        text.clear();
        write(&column, row, &mut text);
        if i32::try_from(strings.values_slice().len() + text.len()).is_err() {
            return Err(sql_error("54000", "the strings in one batch of rows exceed 2 GiB"));
        }
        strings.append_value(String::from_utf8_lossy(&text));
    }
    Ok(strings.finish())
}

/// Appends a value that is not NULL.
pub(super) fn write_text(column: &Column, row: usize, out: &mut Vec<u8>) {
    let is_numeric = column.pg_type == PgType::Numeric;
    match &column.values {
        Values::Bool(values) => out.push(if values.value(row) { b't' } else { b'f' }),
        Values::Integer(values) => json::write(&at(values, row), out),
        Values::Float4(values) if is_numeric => write_without_exponent(at(values, row), out),
        Values::Float8(values) if is_numeric => write_without_exponent(at(values, row), out),
        Values::Float4(values) => write_float4(at(values, row), out),
        Values::Float8(values) => write_float8(at(values, row), out),
        Values::Decimal(values, scale) => {
            write_decimal(
                at(values, row).format_into(&mut NumBuffer::new()),
                (*scale).into(),
                TrailingZeros::Keep,
                out,
            );
        }
        Values::WideDecimal(values, scale) => {
            let unscaled = at(values, row);
            let text = unscaled.to_i128().map_or_else(|| unscaled.to_string(), |narrow| narrow.to_string());
            write_decimal(&text, (*scale).into(), TrailingZeros::Trim, out);
        }
        Values::Text(values) => out.extend_from_slice(values.value(row).as_bytes()),
        Values::Bytes(values) if column.pg_type == PgType::Uuid => write_uuid(values.value(row), out),
        Values::Bytes(values) => write_bytea(values.value(row), out),
        Values::Date(values) => write_date(at(values, row), out),
        Values::Time(values) => write_time(at(values, row).unsigned_abs(), out),
        Values::Timestamp(values, zone) => write_timestamp(at(values, row), *zone, Style::Sql, out),
        Values::Interval(values) => write_interval(at(values, row), out),
        Values::List(offsets, elements) if column.pg_type.element().is_some() => {
            write_array(elements, element_rows(offsets, row), out);
        }
        Values::List(offsets, elements)
            if matches!(column.pg_type, PgType::Int2Vector | PgType::OidVector) =>
        {
            write_separated(element_rows(offsets, row), b" ", out, |row, out| write_text(elements, row, out));
        }
        Values::List(..) | Values::Map(..) | Values::Struct(_) => write_jsonb(column, row, out),
    }
}

/// Appends a value or NULL as JSON.
fn write_jsonb(column: &Column, row: usize, out: &mut Vec<u8>) {
    if column.is_null(row) {
        return out.extend_from_slice(b"null");
    }
    match &column.values {
        Values::Bool(values) => json::write(&values.value(row), out),
        Values::Float4(values) if at(values, row).is_finite() => write_without_exponent(at(values, row), out),
        Values::Float8(values) if at(values, row).is_finite() => write_without_exponent(at(values, row), out),
        Values::Integer(_) | Values::Decimal(..) | Values::WideDecimal(..) => write_text(column, row, out),
        Values::Text(_) if matches!(column.pg_type, PgType::Json | PgType::Jsonb) => {
            write_text(column, row, out);
        }
        Values::Timestamp(values, zone) => {
            out.push(b'"');
            write_timestamp(at(values, row), *zone, Style::Json, out);
            out.push(b'"');
        }
        Values::List(offsets, elements) => {
            out.push(b'[');
            write_separated(element_rows(offsets, row), b", ", out, |row, out| {
                write_jsonb(elements, row, out);
            });
            out.push(b']');
        }
        Values::Map(offsets, entries) => {
            let [keys, values] = &**entries;
            out.push(b'{');
            write_separated(element_rows(offsets, row), b", ", out, |row, out| {
                write_json_string(keys, row, out);
                out.extend_from_slice(b": ");
                write_jsonb(values, row, out);
            });
            out.push(b'}');
        }
        Values::Struct(members) => {
            out.push(b'{');
            // A table stores NULL for a key that a record lacks, and such a key must not seem to exist.
            let members = members.iter().filter(|(_, values)| !values.is_null(row));
            write_separated(members, b", ", out, |(name, values), out| {
                json::write(name, out);
                out.extend_from_slice(b": ");
                write_jsonb(values, row, out);
            });
            out.push(b'}');
        }
        _ => write_json_string(column, row, out),
    }
}

fn write_json_string(column: &Column, row: usize, out: &mut Vec<u8>) {
    if let Values::Text(values) = &column.values {
        return json::write(&values.value(row), out);
    }
    // No other type prints a control character.
    let start = out.len();
    write_text(column, row, out);
    quote_tail(out, start, b'"', b'\\');
}

fn write_array(elements: &Column, rows: std::ops::Range<usize>, out: &mut Vec<u8>) {
    out.push(b'{');
    write_separated(rows, b",", out, |row, out| {
        if elements.is_null(row) {
            return out.extend_from_slice(b"NULL");
        }
        let start = out.len();
        write_text(elements, row, out);
        quote_element(out, start);
    });
    out.push(b'}');
}

/// Quotes the element of an array that begins at `start`, if it needs that.
pub(super) fn quote_element(out: &mut Vec<u8>, start: usize) {
    let text = tail(out, start);
    let is_special = |byte: &u8| matches!(byte, b'"' | b'\\' | b'{' | b'}' | b',' | b' ' | b'\t'..=b'\r');
    if text.is_empty() || text.eq_ignore_ascii_case(b"NULL") || text.iter().any(is_special) {
        quote_tail(out, start, b'"', b'\\');
    }
}

pub(super) fn write_separated<T>(
    items: impl IntoIterator<Item = T>,
    separator: &[u8],
    out: &mut Vec<u8>,
    mut write: impl FnMut(T, &mut Vec<u8>),
) {
    for (index, item) in items.into_iter().enumerate() {
        if index > 0 {
            out.extend_from_slice(separator);
        }
        write(item, out);
    }
}

/// Returns the bytes from `start` on.
pub(super) fn tail(out: &[u8], start: usize) -> &[u8] {
    out.get(start..).unwrap_or_default()
}

/// Replaces each byte from `start` on with what `write` appends for it.
pub(super) fn rewrite_tail(out: &mut Vec<u8>, start: usize, write: impl Fn(u8, &mut Vec<u8>)) {
    let end = out.len();
    for index in start..end {
        write(at(out, index), out);
    }
    out.drain(start..end);
}

/// Puts the bytes from `start` on in quotes, and `escape` before each quote or escape character among them.
pub(super) fn quote_tail(out: &mut Vec<u8>, start: usize, quote: u8, escape: u8) {
    rewrite_tail(out, start, |byte, out| {
        if byte == quote || byte == escape {
            out.push(escape);
        }
        out.push(byte);
    });
    out.insert(start, quote);
    out.push(quote);
}

pub(super) fn write_float4(value: f32, out: &mut Vec<u8>) {
    write_float(value, (1e-4..1e6).contains(&value.abs()), out);
}

pub(super) fn write_float8(value: f64, out: &mut Vec<u8>) {
    write_float(value, (1e-4..1e15).contains(&value.abs()), out);
}

/// Appends the shortest text that is read back as the same number.
fn write_float<T: Copy + Into<f64> + LowerExp + serde::Serialize>(
    value: T,
    is_fixed: bool,
    out: &mut Vec<u8>,
) {
    let number: f64 = value.into();
    if is_fixed || number == 0.0 {
        // In this range JSON has no exponent either, and always a fraction. It is faster than `Display`.
        json::write(&value, out);
        return trim_fraction(out);
    }
    if !number.is_finite() {
        return write_non_finite(number, out);
    }
    let start = out.len();
    let _infallible = write!(out, "{value:e}");
    // The exponent has a sign and at least two digits.
    let mut digits = start + tail(out, start).iter().position(|byte| *byte == b'e').unwrap_or_default() + 1;
    if at(out, digits) != b'-' {
        out.insert(digits, b'+');
    }
    digits += 1;
    if out.len() == digits + 1 {
        out.insert(digits, b'0');
    }
}

/// Appends a float as a `numeric`, which has neither an exponent nor a negative zero.
fn write_without_exponent<T: Copy + Into<f64> + Display>(value: T, out: &mut Vec<u8>) {
    let number: f64 = value.into();
    if !number.is_finite() {
        write_non_finite(number, out);
    } else if number == 0.0 {
        out.push(b'0');
    } else {
        let _infallible = write!(out, "{value}");
    }
}

fn write_non_finite(number: f64, out: &mut Vec<u8>) {
    let text = match (number.is_nan(), number.is_sign_positive()) {
        (true, _) => "NaN",
        (false, true) => "Infinity",
        (false, false) => "-Infinity",
    };
    out.extend_from_slice(text.as_bytes());
}

/// Removes the zeros at the end of a number that has a decimal point, and the point if nothing follows it.
pub(super) fn trim_fraction(out: &mut Vec<u8>) {
    while out.pop_if(|byte| *byte == b'0').is_some() {}
    out.pop_if(|byte| *byte == b'.');
}

pub(super) fn write_bytea(bytes: &[u8], out: &mut Vec<u8>) {
    out.extend_from_slice(b"\\x");
    out.extend(bytes.iter().flat_map(|byte| hex_digits(*byte)));
}

pub(super) fn write_uuid(bytes: &[u8], out: &mut Vec<u8>) {
    for (index, byte) in bytes.iter().enumerate() {
        if matches!(index, 4 | 6 | 8 | 10) {
            out.push(b'-');
        }
        out.extend(hex_digits(*byte));
    }
}

fn hex_digits(byte: u8) -> [u8; 2] {
    [byte >> 4, byte & 15].map(|digit| at(b"0123456789abcdef", usize::from(digit)))
}
