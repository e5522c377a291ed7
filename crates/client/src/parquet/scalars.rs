//! Parquet's scalar types: the column type that each gets, and its values as JSON.

use core::fmt::NumBuffer;
use std::fmt::{Arguments, Write};

use arrow_array::Array;
use arrow_array::cast::AsArray;
use arrow_array::types::{Float32Type, Float64Type, Int32Type, Int64Type};
use arrow_buffer::i256;
use arrow_schema::{DataType, TimeUnit as ArrowUnit};
use chrono::{DateTime, Datelike};
use parquet::basic::{ConvertedType, LogicalType, TimeUnit, Type as PhysicalType};
use parquet::schema::types::ColumnDescriptor;
use quantity::{TrailingZeros, show_decimal};
use sealer::{Envelope, Kind};
use serde::de::IgnoredAny;

use crate::parquet::caveats::Caveat;

pub(super) const DECIMAL_DIGITS_MAX: u8 = 38;

/// The digits of the largest unsigned 64-bit integer.
const UINT64_DIGITS: u8 = 20;

const SECONDS_IN_DAY: i128 = 86_400;
const JULIAN_DAY_OF_1970: i128 = 2_440_588;

/// The meaning of a column's physical values. `digits` is the unit of a time, as the digits after the second.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Scalar {
    /// The column has no type, and is always null.
    Null,
    Bool,
    Signed,
    Unsigned32,
    Unsigned64,
    Float,
    Float16,
    Decimal {
        precision: u32,
        scale: u32,
    },
    Date,
    TimeOfDay {
        digits: u32,
    },
    /// Includes INT96.
    Timestamp {
        digits: u32,
        is_utc: bool,
    },
    /// `shown_digits` is the unit of the table's column.
    Duration {
        digits: u32,
        shown_digits: u32,
    },
    Interval,
    Text,
    Json,
    Uuid,
    Binary,
}

/// A physical value.
#[derive(Clone, Copy, Debug)]
pub(super) enum Value<'a> {
    Bool(bool),
    Integer(i64),
    Float(f64),
    Single(f32),
    Bytes(&'a [u8]),
}

impl<'a> Value<'a> {
    pub(super) fn at(array: &'a dyn Array, row: usize) -> Option<Value<'a>> {
        match array.data_type() {
            _ if array.is_null(row) => None,
            DataType::Boolean => Some(Value::Bool(array.as_boolean().value(row))),
            DataType::Int32 => Some(Value::Integer(array.as_primitive::<Int32Type>().value(row).into())),
            DataType::Int64 => Some(Value::Integer(array.as_primitive::<Int64Type>().value(row))),
            DataType::Float32 => Some(Value::Single(array.as_primitive::<Float32Type>().value(row))),
            DataType::Float64 => Some(Value::Float(array.as_primitive::<Float64Type>().value(row))),
            DataType::BinaryView => Some(Value::Bytes(array.as_binary_view().value(row))),
            DataType::FixedSizeBinary(_) => Some(Value::Bytes(array.as_fixed_size_binary().value(row))),
            other => unreachable!("the decoder reads only physical types, and not {other}"),
        }
    }
}

impl Scalar {
    /// `arrow_type` is the column's type in the Arrow schema that the file may have.
    pub(super) fn of(column: &ColumnDescriptor, arrow_type: Option<&DataType>) -> Scalar {
        let digits = |unit: &TimeUnit| match unit {
            TimeUnit::MILLIS => 3,
            TimeUnit::MICROS => 6,
            TimeUnit::NANOS => 9,
        };
        // The library derives the older converted type from the logical type, where one corresponds.
        match (column.logical_type_ref(), column.converted_type()) {
            (Some(LogicalType::Unknown), _) => Scalar::Null,
            (Some(LogicalType::Uuid), _) => Scalar::Uuid,
            (Some(LogicalType::Float16), _) => Scalar::Float16,
            (Some(LogicalType::Time(time)), _) => Scalar::TimeOfDay { digits: digits(&time.unit) },
            (Some(LogicalType::Timestamp(time)), _) => {
                Scalar::Timestamp { digits: digits(&time.unit), is_utc: time.is_adjusted_to_u_t_c }
            }
            (_, ConvertedType::TIME_MILLIS) => Scalar::TimeOfDay { digits: 3 },
            (_, ConvertedType::TIME_MICROS) => Scalar::TimeOfDay { digits: 6 },
            (_, ConvertedType::TIMESTAMP_MILLIS) => Scalar::Timestamp { digits: 3, is_utc: true },
            (_, ConvertedType::TIMESTAMP_MICROS) => Scalar::Timestamp { digits: 6, is_utc: true },
            (_, ConvertedType::DATE) => Scalar::Date,
            (_, ConvertedType::INTERVAL) => Scalar::Interval,
            (_, ConvertedType::DECIMAL) => Scalar::Decimal {
                precision: column.type_precision().unsigned_abs(),
                scale: column.type_scale().unsigned_abs(),
            },
            (_, ConvertedType::UINT_8 | ConvertedType::UINT_16 | ConvertedType::UINT_32) => {
                Scalar::Unsigned32
            }
            (_, ConvertedType::UINT_64) => Scalar::Unsigned64,
            (_, ConvertedType::UTF8 | ConvertedType::ENUM) => Scalar::Text,
            (_, ConvertedType::JSON) => Scalar::Json,
            _ => Scalar::of_physical(column.physical_type(), arrow_type),
        }
    }

    fn of_physical(physical_type: PhysicalType, arrow_type: Option<&DataType>) -> Scalar {
        let digits = |unit: &ArrowUnit| match unit {
            ArrowUnit::Second => 0,
            ArrowUnit::Millisecond => 3,
            ArrowUnit::Microsecond => 6,
            ArrowUnit::Nanosecond => 9,
        };
        let is_utc = matches!(arrow_type, Some(DataType::Timestamp(_, Some(_))));
        match (physical_type, arrow_type) {
            (PhysicalType::BOOLEAN, _) => Scalar::Bool,
            (PhysicalType::FLOAT | PhysicalType::DOUBLE, _) => Scalar::Float,
            (PhysicalType::BYTE_ARRAY | PhysicalType::FIXED_LEN_BYTE_ARRAY, _) => Scalar::Binary,
            (PhysicalType::INT96, _) => Scalar::Timestamp { digits: 9, is_utc },
            (_, Some(DataType::Timestamp(unit, _))) => Scalar::Timestamp { digits: digits(unit), is_utc },
            (_, Some(DataType::Date64)) => Scalar::Timestamp { digits: 3, is_utc },
            (_, Some(DataType::Time32(unit) | DataType::Time64(unit))) => {
                Scalar::TimeOfDay { digits: digits(unit) }
            }
            (_, Some(DataType::Duration(unit))) => {
                Scalar::Duration { digits: digits(unit), shown_digits: digits(unit) }
            }
            (PhysicalType::INT32 | PhysicalType::INT64, _) => Scalar::Signed,
        }
    }

    /// Returns the type of a new column.
    pub(super) fn kind(self) -> Option<Kind> {
        Some(match self {
            Scalar::Null => return None,
            Scalar::Bool => Kind::Bool,
            Scalar::Signed | Scalar::Unsigned32 | Scalar::Duration { .. } => Kind::Long,
            Scalar::Unsigned64 => Kind::Decimal(UINT64_DIGITS, 0),
            Scalar::Float | Scalar::Float16 => Kind::Double,
            Scalar::Decimal { precision, scale } => match (u8::try_from(precision), u8::try_from(scale)) {
                (Ok(precision @ ..=DECIMAL_DIGITS_MAX), Ok(scale)) => Kind::Decimal(precision, scale),
                _ => Kind::Text,
            },
            Scalar::Date => Kind::Date,
            Scalar::Timestamp { is_utc: true, .. } => Kind::Time,
            Scalar::Timestamp { is_utc: false, .. } => Kind::LocalTime,
            Scalar::Json => Kind::Json,
            Scalar::TimeOfDay { .. } | Scalar::Interval | Scalar::Text | Scalar::Uuid | Scalar::Binary => {
                Kind::Text
            }
        })
    }

    /// Returns the caveat of a type that a table lacks.
    pub(super) fn caveat(self) -> Option<Caveat> {
        match self {
            Scalar::Decimal { .. } if self.kind() == Some(Kind::Text) => Some(Caveat::WideDecimal),
            Scalar::TimeOfDay { .. } | Scalar::Interval => Some(Caveat::TimeAsText),
            _ => None,
        }
    }

    /// Appends a value as JSON. Returns a caveat if its cell will not show it as it is.
    pub(super) fn write(self, value: Value<'_>, out: &mut String) -> Result<Option<Caveat>, &'static str> {
        match (self, value) {
            (Scalar::Bool, Value::Bool(value)) => push(out, format_args!("{value}")),
            (Scalar::Signed, Value::Integer(value)) => out.push_str(value.format_into(&mut NumBuffer::new())),
            (Scalar::Duration { digits, shown_digits }, Value::Integer(units)) => {
                write_duration(units, digits, shown_digits, out)?;
            }
            (Scalar::Unsigned32, Value::Integer(value)) => {
                push(out, format_args!("{}", value & i64::from(u32::MAX)));
            }
            (Scalar::Unsigned64, Value::Integer(value)) => {
                push(out, format_args!("{}", value.cast_unsigned()));
            }
            (Scalar::Float, Value::Float(value)) => return Ok(write_float(value, out)),
            // Its shortest spelling is the number that was meant: 19.99, and not 19.989999771118164.
            (Scalar::Float, Value::Single(value)) if value.is_finite() => {
                push(out, format_args!("{value:?}"));
            }
            (Scalar::Float, Value::Single(value)) => return Ok(write_float(value.into(), out)),
            (Scalar::Float16, Value::Bytes(&[low, high])) => {
                return Ok(write_float(from_half(u16::from_le_bytes([low, high])), out));
            }
            (Scalar::Decimal { precision, scale }, value) => write_decimal(value, precision, scale, out)?,
            (Scalar::Date, Value::Integer(days)) => {
                return Ok(in_quotes(out, |out| write_date(days.into(), out)));
            }
            (Scalar::TimeOfDay { digits }, Value::Integer(units)) => {
                let units = u64::try_from(units).map_err(|_| "a negative time of day")?;
                in_quotes(out, |out| write_clock(units.into(), digits, out));
            }
            (Scalar::Timestamp { digits, is_utc }, value) => {
                let units = timestamp_units(value).ok_or(INVALID)?;
                return Ok(in_quotes(out, |out| write_timestamp(units, digits, is_utc, out)));
            }
            (Scalar::Interval, Value::Bytes(bytes)) => write_interval(bytes, out)?,
            (Scalar::Text, Value::Bytes(bytes)) => write_string(as_text(bytes)?, out),
            (Scalar::Json, Value::Bytes(bytes)) => return Ok(write_json(as_text(bytes)?, out)),
            (Scalar::Uuid, Value::Bytes(bytes)) => write_uuid(bytes, out),
            (Scalar::Binary, Value::Bytes(bytes)) => {
                let text = Envelope::text_of(bytes);
                write_string(&text, out);
                return Ok((text.as_bytes() != bytes).then_some(Caveat::Binary));
            }
            _ => return Err(INVALID),
        }
        Ok(None)
    }
}

const INVALID: &str = "a value that does not match its type";

pub(super) fn as_text(bytes: &[u8]) -> Result<&str, &'static str> {
    str::from_utf8(bytes).map_err(|_| "a string that is not UTF-8")
}

pub(super) fn write_string(text: &str, out: &mut String) {
    let is_special = |byte: u8| byte < b' ' || byte == b'"' || byte == b'\\';
    // Unlike `any`, `fold` has no early exit, so the compiler can vectorize it.
    if text.bytes().fold(false, |found, byte| found | is_special(byte)) {
        out.push_str(&serde_json::to_string(text).expect("a string can be serialized"));
    } else {
        in_quotes(out, |out| out.push_str(text));
    }
}

fn push(out: &mut String, text: Arguments<'_>) {
    out.write_fmt(text).expect("a string takes any text");
}

fn in_quotes<T>(out: &mut String, write: impl FnOnce(&mut String) -> T) -> T {
    out.push('"');
    let result = write(out);
    out.push('"');
    result
}

/// JSON has no NaN and no infinities. They get the same spelling as in the results of queries.
fn write_float(value: f64, out: &mut String) -> Option<Caveat> {
    if value.is_finite() {
        push(out, format_args!("{value:?}"));
        return None;
    }
    let infinity = if value < 0.0 { "-Infinity" } else { "Infinity" };
    write_string(if value.is_nan() { "NaN" } else { infinity }, out);
    Some(Caveat::NotFinite)
}

/// Converts an IEEE 754 half-precision number.
fn from_half(bits: u16) -> f64 {
    let exponent = i32::from((bits >> 10) & 0x1f);
    let fraction = bits & 0x3ff;
    let magnitude = match (exponent, fraction) {
        (0, _) => f64::from(fraction) * 2_f64.powi(-24),
        (0x1f, 0) => f64::INFINITY,
        (0x1f, _) => f64::NAN,
        _ => f64::from(0x400 + fraction) * 2_f64.powi(exponent - 25),
    };
    if bits & 0x8000 == 0 { magnitude } else { -magnitude }
}

fn write_decimal(value: Value<'_>, precision: u32, scale: u32, out: &mut String) -> Result<(), &'static str> {
    /// The digits that 256 bits hold.
    const PRECISION_MAX: u32 = 76;
    let units = match value {
        _ if precision > PRECISION_MAX => return Err("a decimal type of more than 76 digits"),
        Value::Integer(units) => i256::from_i128(units.into()),
        // Big-endian two's complement of any length.
        Value::Bytes(bytes @ [first, ..]) => {
            let mut extended = [if first & 0x80 == 0 { 0 } else { 0xff }; 32];
            let start = extended.len().checked_sub(bytes.len());
            start.and_then(|start| extended.get_mut(start..)).ok_or(INVALID)?.copy_from_slice(bytes);
            i256::from_be_bytes(extended)
        }
        _ => return Err(INVALID),
    };
    let text = units.to_i128().map_or_else(|| units.to_string(), |units| units.to_string());
    if text.trim_start_matches('-').len() > precision as usize {
        return Err("a decimal with more digits than its type");
    }
    let number = show_decimal(&text, (scale as usize).cast_signed(), TrailingZeros::Keep);
    let quote = if precision > DECIMAL_DIGITS_MAX.into() { "\"" } else { "" };
    out.extend([quote, &number, quote]);
    Ok(())
}

/// Writes a duration in the unit of its column, with a fraction if that is coarser.
fn write_duration(units: i64, digits: u32, shown_digits: u32, out: &mut String) -> Result<(), &'static str> {
    let units = i128::from(units) * 10_i128.pow(shown_digits.saturating_sub(digits));
    let scale = digits.saturating_sub(shown_digits);
    if units % 10_i128.pow(scale) == 0 {
        push(out, format_args!("{}", units / 10_i128.pow(scale)));
        return Ok(());
    }
    write_decimal(Value::Bytes(&units.to_be_bytes()), DECIMAL_DIGITS_MAX.into(), scale, out)
}

/// An INT96 has the nanoseconds of the day, and then the Julian day.
fn timestamp_units(value: Value<'_>) -> Option<i128> {
    match value {
        Value::Integer(units) => Some(units.into()),
        Value::Bytes(bytes) => {
            let (nanos, day) = bytes.split_first_chunk()?;
            let days = i128::from(i32::from_le_bytes(day.try_into().ok()?)) - JULIAN_DAY_OF_1970;
            Some(days * SECONDS_IN_DAY * 1_000_000_000 + i128::from(i64::from_le_bytes(*nanos)))
        }
        Value::Bool(_) | Value::Float(_) | Value::Single(_) => None,
    }
}

fn write_timestamp(units: i128, digits: u32, is_utc: bool, out: &mut String) -> Option<Caveat> {
    let units_in_day = SECONDS_IN_DAY * 10_i128.pow(digits);
    let caveat = write_date(units.div_euclid(units_in_day), out);
    out.push('T');
    write_clock(units.rem_euclid(units_in_day).unsigned_abs(), digits, out);
    out.push_str(if is_utc { "Z" } else { "" });
    caveat.or((digits == 9 && units % 1000 != 0).then_some(Caveat::Nanoseconds))
}

fn write_date(days: i128, out: &mut String) -> Option<Caveat> {
    let seconds = i64::try_from(days * SECONDS_IN_DAY).ok();
    let Some(date) = seconds.and_then(|seconds| DateTime::from_timestamp(seconds, 0)) else {
        push(out, format_args!("1970-01-01{days:+}d"));
        return Some(Caveat::YearOutOfRange);
    };
    push(out, format_args!("{}", date.date_naive()));
    (!(1..=9999).contains(&date.year())).then_some(Caveat::YearOutOfRange)
}

fn write_clock(units: u128, digits: u32, out: &mut String) {
    let seconds = units / 10_u128.pow(digits);
    let fraction = units % 10_u128.pow(digits);
    push(out, format_args!("{:02}:{:02}:{:02}", seconds / 3600, seconds / 60 % 60, seconds % 60));
    if digits > 0 {
        push(out, format_args!(".{fraction:0width$}", width = digits as usize));
    }
}

/// Writes months, days and milliseconds as a duration of ISO 8601.
fn write_interval(bytes: &[u8], out: &mut String) -> Result<(), &'static str> {
    let (&[months, days, millis], []) = bytes.as_chunks::<4>() else { return Err(INVALID) };
    let [months, days, millis] = [months, days, millis].map(u32::from_le_bytes);
    push(out, format_args!("\"P{months}M{days}DT{}.{:03}S\"", millis / 1000, millis % 1000));
    Ok(())
}

fn write_json(text: &str, out: &mut String) -> Option<Caveat> {
    if serde_json::from_str::<IgnoredAny>(text).is_err() {
        write_string(text, out);
        return Some(Caveat::InvalidJson);
    }
    // In valid JSON a line break is only whitespace, and `tail` prints a record on each line.
    out.extend(text.trim().split(['\n', '\r']));
    None
}

fn write_uuid(bytes: &[u8], out: &mut String) {
    in_quotes(out, |out| {
        for (index, byte) in bytes.iter().enumerate() {
            push(out, format_args!("{}{byte:02x}", if matches!(index, 4 | 6 | 8 | 10) { "-" } else { "" }));
        }
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    fn json(scalar: Scalar, value: Value<'_>) -> Result<(String, Option<Caveat>), &'static str> {
        let mut out = String::new();
        scalar.write(value, &mut out).map(|caveat| (out, caveat))
    }

    fn int96(julian_day: i32, nanos: i64) -> Vec<u8> {
        [&nanos.to_le_bytes()[..], &julian_day.to_le_bytes()].concat()
    }

    #[test]
    fn timestamps_are_exact_before_1970_and_outside_the_range_of_nanoseconds() {
        let [millis, nanos] = [3, 9].map(|digits| Scalar::Timestamp { digits, is_utc: digits == 3 });
        let first = int96(1_721_426, 0);
        let last = int96(5_373_484, 86_399_999_999_999);
        for (scalar, value, text, caveat) in [
            (millis, Value::Integer(-1), "1969-12-31T23:59:59.999Z", None),
            (nanos, Value::Bytes(&first), "0001-01-01T00:00:00.000000000", None),
            (nanos, Value::Bytes(&last), "9999-12-31T23:59:59.999999999", Some(Caveat::Nanoseconds)),
            (Scalar::Date, Value::Integer(2_932_897), "+10000-01-01", Some(Caveat::YearOutOfRange)),
            (
                Scalar::Date,
                Value::Integer(2_147_483_647),
                "1970-01-01+2147483647d",
                Some(Caveat::YearOutOfRange),
            ),
        ] {
            assert_eq!(json(scalar, value), Ok((format!("\"{text}\""), caveat)));
        }
    }

    #[test]
    fn decimals_keep_their_sign_and_scale() {
        let decimal =
            |precision, scale, value| json(Scalar::Decimal { precision, scale }, value).map(|json| json.0);
        assert_eq!(decimal(4, 4, Value::Integer(-5)).unwrap(), "-0.0005");
        assert_eq!(decimal(4, 0, Value::Bytes(&[0xff, 0x00])).unwrap(), "-256");
        assert_eq!(decimal(40, 1, Value::Bytes(&[0x00, 0xff])).unwrap(), "\"25.5\"");
        assert!(decimal(2, 0, Value::Integer(100)).is_err());
    }

    #[test]
    fn half_precision_numbers_are_widened_exactly() {
        let widened = [0x3c00, 0xc000, 0x7bff, 0x0001, 0xfc00].map(|bits| from_half(bits).to_string());
        assert_eq!(widened, ["1", "-2", "65504", "0.00000005960464477539063", "-inf"]);
    }
}
