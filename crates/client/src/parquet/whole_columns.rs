//! Validates and converts a batch column by column, so that the type of a column is examined once and not for each cell.
//!
//! Nested columns go through [`write_entry`] cell by cell. The records are those of `RecordBuilder`, byte for byte.

use std::ops::Range;

use arrow_array::cast::AsArray;
use arrow_array::types::{Float32Type, Float64Type, Int32Type, Int64Type};
use arrow_array::{Array, ArrayRef, RecordBatch, StringViewArray};
use arrow_schema::DataType;

use crate::parquet::caveats::Caveats;
use crate::parquet::records::{ensure_size, write_entry};
use crate::parquet::scalars::{Scalar, Value, write_string};
use crate::parquet::schema::{Column, Layout};

/// No boolean, number or timestamp of up to 64 bits has longer JSON.
const SHORT_VALUE_BYTES_MAX: usize = 96;

/// JSON needs at most so many bytes for a byte of a string.
const JSON_BYTES_PER_BYTE: usize = 6;

/// A longer key is not copied for each row of a batch.
const LABEL_BYTES_MAX: usize = 128;

/// A column of one batch, ready to be copied into its records.
enum Prepared {
    /// Each row's entry is a range of the text, with its comma. A null has an empty one, and a run of equal values shares one.
    Entries(String, Vec<Range<usize>>),
    Strings(StringViewArray),
    Cells,
}

/// Counts the caveats of a batch. Returns an upper bound on the size of its records, or `None` if a value is invalid.
pub(super) fn validate(
    columns: &[Column],
    batch: &RecordBatch,
    record_bytes_max: usize,
    caveats: &mut Caveats,
) -> Option<usize> {
    let mut record_bytes = "{}".len();
    let mut entry = String::new();
    for column in columns {
        let array = batch.column(column.index);
        if let Some(value_bytes) = ordinary_value_bytes(column, array) {
            record_bytes += ",".len() + column.label.len() + value_bytes;
            continue;
        }

        let mut longest = 0;
        for row in 0..array.len() {
            entry.clear();
            write_entry(column, array, row, record_bytes_max, caveats, &mut entry).ok()?;
            longest = longest.max(entry.len());
        }
        record_bytes += longest;
    }
    Some(record_bytes)
}

/// The records of a validated batch.
pub(super) struct Records<'a> {
    columns: Vec<(&'a Column, &'a ArrayRef, Prepared)>,
    record_bytes_max: usize,
    record: String,
}

impl<'a> Records<'a> {
    pub(super) fn new(columns: &'a [Column], batch: &'a RecordBatch, record_bytes_max: usize) -> Records<'a> {
        let prepare = |column: &'a Column| {
            let array = batch.column(column.index);
            (column, array, Prepared::of(column, array).unwrap_or(Prepared::Cells))
        };
        Records { columns: columns.iter().map(prepare).collect(), record_bytes_max, record: String::new() }
    }

    pub(super) fn get(&mut self, row: usize) -> Result<&[u8], String> {
        let record = &mut self.record;
        record.clear();
        for (column, array, prepared) in &self.columns {
            match prepared {
                Prepared::Entries(text, ranges) => {
                    record.push_str(
                        ranges.get(row).and_then(|range| text.get(range.clone())).unwrap_or_default(),
                    );
                }
                Prepared::Strings(strings) if strings.is_null(row) => {}
                Prepared::Strings(strings) => {
                    record.push(',');
                    record.push_str(&column.label);
                    write_string(strings.value(row), record);
                }
                Prepared::Cells => {
                    write_entry(column, array, row, self.record_bytes_max, &mut Caveats::default(), record)?;
                }
            }
        }

        // The brace takes the place of the first comma.
        record.replace_range(..record.len().min(1), "{");
        record.push('}');
        ensure_size(record.len(), self.record_bytes_max)?;
        Ok(record.as_bytes())
    }
}

impl Prepared {
    /// Returns `None` if the column is converted cell by cell, which also reports an invalid value.
    fn of(column: &Column, array: &ArrayRef) -> Option<Prepared> {
        let Layout::Scalar(scalar) = column.layout else { return None };
        if scalar == Scalar::Text {
            return strings(array).map(Prepared::Strings);
        }
        if column.label.len() > LABEL_BYTES_MAX {
            return None;
        }
        match array.data_type() {
            DataType::Boolean => entries(column, scalar, array.as_boolean().iter(), Value::Bool),
            DataType::Int32 => {
                let integers = array.as_primitive::<Int32Type>().iter();
                entries(column, scalar, integers, |integer| Value::Integer(integer.into()))
            }
            DataType::Int64 => {
                entries(column, scalar, array.as_primitive::<Int64Type>().iter(), Value::Integer)
            }
            // Their bits are compared, because 0.0 equals -0.0.
            DataType::Float64 => {
                let bits = array.as_primitive::<Float64Type>().iter().map(|float| float.map(f64::to_bits));
                entries(column, scalar, bits, |bits| Value::Float(f64::from_bits(bits)))
            }
            _ => None,
        }
    }
}

fn entries<T: Copy + Eq>(
    column: &Column,
    scalar: Scalar,
    cells: impl ExactSizeIterator<Item = Option<T>>,
    to_value: impl Fn(T) -> Value<'static>,
) -> Option<Prepared> {
    let mut text = String::new();
    let mut ranges = Vec::with_capacity(cells.len());
    let mut previous = None;
    let mut range = 0..0;
    for cell in cells {
        if cell != previous {
            let start = text.len();
            if let Some(cell) = cell {
                text.push(',');
                text.push_str(&column.label);
                scalar.write(to_value(cell), &mut text).ok()?;
            }
            previous = cell;
            range = start..text.len();
        }
        ranges.push(range.clone());
    }
    Some(Prepared::Entries(text, ranges))
}

/// Returns an upper bound on the JSON of a column's values, if all of them are sure to be valid and to have no caveat.
fn ordinary_value_bytes(column: &Column, array: &ArrayRef) -> Option<usize> {
    let Layout::Scalar(scalar) = column.layout else { return None };
    let is_ordinary = match (scalar, array.data_type()) {
        (Scalar::Text, _) => {
            let longest = strings(array)?.lengths().max().unwrap_or(0);
            return Some(JSON_BYTES_PER_BYTE * longest as usize + "\"\"".len());
        }
        (Scalar::Bool, DataType::Boolean)
        | (Scalar::Signed | Scalar::Unsigned32 | Scalar::Unsigned64, DataType::Int32 | DataType::Int64) => {
            true
        }
        (Scalar::Float, DataType::Float32) => {
            array.as_primitive::<Float32Type>().values().iter().all(|float| float.is_finite())
        }
        (Scalar::Float, DataType::Float64) => {
            array.as_primitive::<Float64Type>().values().iter().all(|float| float.is_finite())
        }
        (_, DataType::Int32) => {
            are_in_range(scalar, array.as_primitive::<Int32Type>().iter().flatten().map(i64::from))
        }
        (_, DataType::Int64) => are_in_range(scalar, array.as_primitive::<Int64Type>().iter().flatten()),
        _ => false,
    };
    is_ordinary.then_some(SHORT_VALUE_BYTES_MAX)
}

/// The ordinary values of a date, a time or a decimal are a range, so only the extremes are converted. Nanoseconds are the
/// exception.
fn are_in_range(scalar: Scalar, values: impl Iterator<Item = i64>) -> bool {
    let has_nanoseconds = matches!(scalar, Scalar::Timestamp { digits: 9, .. });
    let mut min = i64::MAX;
    let mut max = i64::MIN;
    for value in values {
        if has_nanoseconds && value % 1000 != 0 {
            return false;
        }
        min = min.min(value);
        max = max.max(value);
    }
    let is_ordinary = |value| scalar.write(Value::Integer(value), &mut String::new()) == Ok(None);
    min > max || (is_ordinary(min) && is_ordinary(max))
}

/// Returns `None` unless the column has byte arrays with valid UTF-8.
fn strings(array: &ArrayRef) -> Option<StringViewArray> {
    array.as_binary_view_opt()?.clone().to_string_view().ok()
}
