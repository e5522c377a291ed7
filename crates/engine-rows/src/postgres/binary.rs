//! The binary format of each type, as `PostgreSQL`'s `send` functions write it.

use std::ops::Range;

use crate::postgres::column::{Column, DAY_MICROSECONDS, Values, at, element_rows};
use crate::postgres::text::{tail, write_text};
use crate::postgres::types::PgType;

/// Binary dates and timestamps count from the year 2000. This is that day, counted from 1970.
pub(super) const EPOCH_DAYS: i32 = 10_957;
pub(super) const EPOCH_MICROSECONDS: i64 = EPOCH_DAYS as i64 * DAY_MICROSECONDS;

/// The first byte of a `jsonb`. Its text follows.
pub(super) const JSONB_VERSION: u8 = 1;

/// The sign field of a negative `numeric`.
pub(super) const NUMERIC_NEGATIVE: u16 = 0x4000;
/// The sign fields of the values of a `numeric` that have no digits.
pub(super) const NUMERIC_SPECIALS: [(&str, u16); 3] =
    [("NaN", 0xC000), ("Infinity", 0xD000), ("-Infinity", 0xF000)];

/// Appends a value with its length before it, or the length -1 for NULL. `write` appends a value that is not NULL.
pub(super) fn write_field(
    column: &Column,
    row: usize,
    out: &mut Vec<u8>,
    write: impl Fn(&Column, usize, &mut Vec<u8>),
) {
    let start = out.len();
    out.extend((-1_i32).to_be_bytes());
    if !column.is_null(row) {
        write(column, row, out);
        set_length(out, start, 4);
    }
}

/// Sets the length field at `start` to the number of bytes from there on, less `uncounted`. A length that does not fit
/// is caught when the message ends.
pub(super) fn set_length(out: &mut [u8], start: usize, uncounted: usize) {
    let length = i32::try_from(out.len() - start - uncounted).unwrap_or(i32::MAX);
    if let Some(field) = out.get_mut(start..start + 4) {
        field.copy_from_slice(&length.to_be_bytes());
    }
}

/// Returns whether a column can be sent. An object's name cannot, because its binary format is an OID.
pub(super) fn has_binary_format(column: &Column) -> bool {
    match &column.values {
        Values::Text(_) => !column.pg_type.is_object_name(),
        Values::List(_, elements) if column.pg_type.element().is_some() => has_binary_format(elements),
        _ => true,
    }
}

/// Appends a value that is not NULL.
pub(super) fn write_binary(column: &Column, row: usize, out: &mut Vec<u8>) {
    match (&column.values, column.pg_type) {
        (_, PgType::Numeric) => {
            let start = out.len();
            write_text(column, row, out);
            encode_numeric(out, start);
        }
        (_, PgType::Jsonb) => {
            out.push(JSONB_VERSION);
            write_text(column, row, out);
        }
        (Values::Bool(values), _) => out.push(values.value(row).into()),
        (Values::Integer(values), pg_type) => {
            let width = match pg_type {
                PgType::Int8 => 8,
                PgType::Int2 => 2,
                _ => 4,
            };
            out.extend_from_slice(tail(&at(values, row).to_be_bytes(), 8 - width));
        }
        (Values::Float4(values), _) => out.extend(at(values, row).to_be_bytes()),
        (Values::Float8(values), _) => out.extend(at(values, row).to_be_bytes()),
        (Values::Text(values), PgType::Char) => out.push(at(values.value(row).as_bytes(), 0)),
        (Values::Bytes(values), _) => out.extend_from_slice(values.value(row)),
        // The largest value stands for infinity, and the smallest one for its opposite.
        (Values::Date(values), _) => out.extend(match at(values, row) {
            i32::MAX => i32::MAX.to_be_bytes(),
            days => days.saturating_sub(EPOCH_DAYS).to_be_bytes(),
        }),
        (Values::Timestamp(values, _), _) => out.extend(match at(values, row) {
            i64::MAX => i64::MAX.to_be_bytes(),
            microseconds => microseconds.saturating_sub(EPOCH_MICROSECONDS).to_be_bytes(),
        }),
        (Values::Time(values), _) => out.extend(at(values, row).to_be_bytes()),
        (Values::Interval(values), _) => {
            let interval = at(values, row);
            out.extend(interval.microseconds.to_be_bytes());
            out.extend(interval.days.to_be_bytes());
            out.extend(interval.months.to_be_bytes());
        }
        (Values::List(offsets, elements), PgType::Array(_)) => {
            write_array(elements, element_rows(offsets, row), 1, out);
        }
        (Values::List(offsets, elements), PgType::Int2Vector | PgType::OidVector) => {
            write_array(elements, element_rows(offsets, row), 0, out);
        }
        // Both formats are the same for strings and for `json`.
        _ => write_text(column, row, out),
    }
}

fn write_array(elements: &Column, rows: Range<usize>, lower_bound: i32, out: &mut Vec<u8>) {
    let dimensions = i32::from(!rows.is_empty());
    let has_nulls = i32::from(rows.clone().any(|row| elements.is_null(row)));
    out.extend(dimensions.to_be_bytes());
    out.extend(has_nulls.to_be_bytes());
    out.extend(elements.pg_type.oid().to_be_bytes());
    if !rows.is_empty() {
        out.extend(i32::try_from(rows.len()).unwrap_or(i32::MAX).to_be_bytes());
        out.extend(lower_bound.to_be_bytes());
    }
    for row in rows {
        write_field(elements, row, out, write_binary);
    }
}

/// Replaces the text of a `numeric`, which begins at `start`, with its binary format: the number of digits, the weight
/// of the first one, the sign, the number of decimal places, and the digits in base 10,000.
fn encode_numeric(out: &mut Vec<u8>, start: usize) {
    let end = out.len();
    let text = tail(out, start);
    if let Some((_, sign)) = NUMERIC_SPECIALS.iter().find(|(special, _)| special.as_bytes() == text) {
        out.truncate(start);
        return out.extend([0, 0, *sign, 0].into_iter().flat_map(u16::to_be_bytes));
    }

    let is_negative = text.starts_with(b"-");
    let integer_places = text.iter().take_while(|byte| **byte != b'.').count() - usize::from(is_negative);
    let places = text.iter().skip_while(|byte| **byte != b'.').skip(1).count();
    let mut weight = short(integer_places.div_ceil(4)) - 1;
    // A digit has four decimal digits, counted from the decimal point.
    let mut filled = integer_places.next_multiple_of(4) - integer_places;
    let mut digit = 0_u16;

    out.resize(end + places.next_multiple_of(4) - places, b'0');
    let header = out.len();
    out.extend([0; 8]);
    for index in start..header {
        let decimal @ b'0'..=b'9' = at(out, index) else { continue };
        digit = digit * 10 + u16::from(decimal - b'0');
        filled += 1;
        if filled < 4 {
            continue;
        }
        if digit == 0 && out.len() == header + 8 {
            weight -= 1;
        } else {
            out.extend(digit.to_be_bytes());
        }
        filled = 0;
        digit = 0;
    }

    while tail(out, header + 8).ends_with(&[0, 0]) {
        out.truncate(out.len() - 2);
    }
    let count = short(tail(out, header + 8).len() / 2);
    let sign = if is_negative { NUMERIC_NEGATIVE.cast_signed() } else { 0 };
    let fields = [count, if count == 0 { 0 } else { weight }, sign, short(places)];
    out.splice(start..header + 8, fields.into_iter().flat_map(i16::to_be_bytes));
}

fn short(count: usize) -> i16 {
    i16::try_from(count).expect("no number has more than a few hundred digits")
}
