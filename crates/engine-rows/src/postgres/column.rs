//! `Column`: an Arrow array in the one representation that the output functions of its type read.
//!
//! Every conversion that can fail happens here, once for each batch. So writing a value neither fails nor allocates.

use datafusion::arrow::array::{
    Array, ArrayRef, AsArray, BinaryViewArray, Int64Array, StringViewArray, StructArray,
};
use datafusion::arrow::buffer::{BooleanBuffer, NullBuffer, ScalarBuffer};
use datafusion::arrow::compute::{CastOptions, cast_with_options};
use datafusion::arrow::datatypes::{
    ArrowNativeType, ArrowPrimitiveType, DataType, Date32Type, Decimal128Type, Decimal256Type, Field,
    Float32Type, Float64Type, Int64Type, IntervalMonthDayNanoType, TimeUnit, i256,
};
use datafusion::error::Result;

use crate::postgres::json::{is_stored_json, json_key, stored_as_jsonb};
use crate::postgres::time::Zone;
use crate::postgres::types::{PgType, element_field};
use crate::postgres::{json_texts, sql_error};
use crate::types::{is_string, sql_type_name};

pub(super) const DAY_MICROSECONDS: i64 = 86_400_000_000;

pub(super) struct Column {
    pub(super) pg_type: PgType,
    pub(super) values: Values,
    nulls: Option<NullBuffer>,
}

pub(super) enum Values {
    Bool(BooleanBuffer),
    /// They are in the range of the column's type.
    Integer(ScalarBuffer<i64>),
    Float4(ScalarBuffer<f32>),
    Float8(ScalarBuffer<f64>),
    /// Unscaled values, and their scale.
    Decimal(ScalarBuffer<i128>, i8),
    /// The same for a `numeric` whose scale varies by value, so that the zeros at the end of a fraction mean nothing.
    WideDecimal(ScalarBuffer<i256>, i8),
    Text(StringViewArray),
    /// A `bytea` or a `uuid`.
    Bytes(BinaryViewArray),
    /// Days since 1970.
    Date(ScalarBuffer<i32>),
    /// Microseconds since midnight.
    Time(ScalarBuffer<i64>),
    /// Microseconds since 1970, and for a `timestamptz` the zone in which they are printed.
    Timestamp(ScalarBuffer<i64>, Option<Zone>),
    Interval(Vec<Interval>),
    /// The offsets of the rows, and the elements.
    List(Vec<usize>, Box<Column>),
    /// The offsets of the rows, and the keys and the values.
    Map(Vec<usize>, Box<[Column; 2]>),
    /// The members in the order of `jsonb`: by the length of their key, and then by its bytes.
    Struct(Vec<(String, Column)>),
}

#[derive(Clone, Copy, Default)]
pub(super) struct Interval {
    pub(super) months: i32,
    pub(super) days: i32,
    pub(super) microseconds: i64,
}

impl Column {
    /// `pg_type` must fit the type of the array.
    pub(super) fn new(array: &dyn Array, pg_type: PgType, zone: Zone) -> Result<Column> {
        Ok(Column { pg_type, values: Values::new(array, pg_type, zone)?, nulls: array.logical_nulls() })
    }

    /// Returns the values of a field within a JSON value.
    fn of_part(values: &ArrayRef, field: &Field, zone: Zone) -> Result<Column> {
        if is_stored_json(field) {
            return Column::new(&stored_as_jsonb(values)?, PgType::Jsonb, zone);
        }
        Column::new(values, PgType::of(field), zone)
    }

    pub(super) fn is_null(&self, row: usize) -> bool {
        self.nulls.as_ref().is_some_and(|nulls| nulls.is_null(row))
    }
}

impl Values {
    fn new(array: &dyn Array, pg_type: PgType, zone: Zone) -> Result<Values> {
        Ok(match array.data_type() {
            _ if let Some(texts) = json_texts(array) => Values::new(texts, pg_type, zone)?,
            DataType::Dictionary(_, values) => Values::new(&convert(array, values)?, pg_type, zone)?,
            DataType::RunEndEncoded(_, values) => {
                Values::new(&convert(array, values.data_type())?, pg_type, zone)?
            }
            DataType::Boolean => Values::Bool(array.as_boolean().values().clone()),
            integer if integer.is_integer() && pg_type == PgType::Numeric => {
                Values::new(&convert(array, &DataType::Decimal128(38, 0))?, pg_type, zone)?
            }
            integer if integer.is_integer() => Values::Integer(integers(array, pg_type)?),
            DataType::Float16 | DataType::Float32 => Values::Float4(primitives::<Float32Type>(array)?),
            DataType::Float64 => Values::Float8(primitives::<Float64Type>(array)?),
            DataType::Decimal32(_, scale) | DataType::Decimal64(_, scale) => {
                Values::new(&convert(array, &DataType::Decimal128(38, *scale))?, pg_type, zone)?
            }
            DataType::Decimal128(_, scale) => {
                Values::Decimal(array.as_primitive::<Decimal128Type>().values().clone(), *scale)
            }
            DataType::Decimal256(_, scale) => {
                Values::WideDecimal(array.as_primitive::<Decimal256Type>().values().clone(), *scale)
            }
            text if is_string(text) || text.is_null() => {
                Values::Text(convert(array, &DataType::Utf8View)?.as_string_view().clone())
            }
            DataType::Binary
            | DataType::LargeBinary
            | DataType::BinaryView
            | DataType::FixedSizeBinary(_) => {
                Values::Bytes(convert(array, &DataType::BinaryView)?.as_binary_view().clone())
            }
            DataType::Date32 | DataType::Date64 => Values::Date(primitives::<Date32Type>(array)?),
            DataType::Time32(unit) | DataType::Time64(unit) => Values::Time(microseconds(array, *unit)?),
            DataType::Timestamp(unit, tag) => {
                Values::Timestamp(microseconds(array, *unit)?, tag.as_ref().map(|_| zone))
            }
            DataType::Duration(unit) => {
                Values::Interval(microseconds(array, *unit)?.iter().copied().map(in_days).collect())
            }
            DataType::Interval(_) => Values::Interval(intervals(array)?),
            DataType::Struct(_) => Values::Struct(members(array.as_struct(), zone)?),
            DataType::Map(..) => {
                let map = array.as_map();
                let column = |part: &ArrayRef| Column::new(part, PgType::default_for(part.data_type()), zone);
                Values::Map(offsets(map.offsets()), Box::new([column(map.keys())?, column(map.values())?]))
            }
            list if let Some(element) = element_field(list) => Values::list(array, element, pg_type, zone)?,
            other => {
                let message = format!("a value of type {} cannot be sent", sql_type_name(other));
                return Err(sql_error("0A000", message));
            }
        })
    }

    fn list(array: &dyn Array, element: &Field, pg_type: PgType, zone: Zone) -> Result<Values> {
        let lists = convert(array, &DataType::LargeList(element.clone().into()))?;
        let lists = lists.as_list::<i64>();
        let elements = match pg_type {
            PgType::Array(element_type) => Column::new(lists.values(), *element_type, zone)?,
            PgType::Int2Vector => Column::new(lists.values(), PgType::Int2, zone)?,
            PgType::OidVector => Column::new(lists.values(), PgType::Oid, zone)?,
            _ => Column::of_part(lists.values(), element, zone)?,
        };
        Ok(Values::List(offsets(lists.offsets()), Box::new(elements)))
    }
}

/// Returns the value of a row that the column has.
pub(super) fn at<T: Copy + Default>(values: &[T], row: usize) -> T {
    values.get(row).copied().unwrap_or_default()
}

/// Returns the rows of the elements that belong to a row of a list or map.
pub(super) fn element_rows(offsets: &[usize], row: usize) -> std::ops::Range<usize> {
    at(offsets, row)..at(offsets, row + 1)
}

/// Casts an array. A value that does not fit is an error, and not NULL.
pub(super) fn convert(array: &dyn Array, to: &DataType) -> Result<ArrayRef> {
    Ok(cast_with_options(array, to, &CastOptions { safe: false, ..CastOptions::default() })?)
}

fn primitives<T: ArrowPrimitiveType>(array: &dyn Array) -> Result<ScalarBuffer<T::Native>> {
    Ok(convert(array, &T::DATA_TYPE)?.as_primitive::<T>().values().clone())
}

fn integers(array: &dyn Array, pg_type: PgType) -> Result<ScalarBuffer<i64>> {
    let exact = match pg_type {
        PgType::Int2 => DataType::Int16,
        PgType::Int4 => DataType::Int32,
        PgType::Int8 => DataType::Int64,
        _ => DataType::UInt32,
    };
    let out_of_range = |_| sql_error("22003", format!("{} out of range", pg_type.sql_name()));
    primitives::<Int64Type>(&convert(array, &exact).map_err(out_of_range)?)
}

fn microseconds(array: &dyn Array, unit: TimeUnit) -> Result<ScalarBuffer<i64>> {
    let counts = convert(array, &DataType::Int64)?;
    let counts = counts.as_primitive::<Int64Type>();
    let scale = |factor: i64| {
        let out_of_range = || sql_error("22008", "timestamp or interval out of range");
        counts.try_unary(|count| count.checked_mul(factor).ok_or_else(out_of_range))
    };
    let scaled: Int64Array = match unit {
        TimeUnit::Second => scale(1_000_000)?,
        TimeUnit::Millisecond => scale(1000)?,
        TimeUnit::Microsecond => counts.clone(),
        TimeUnit::Nanosecond => counts.unary(|count| count.div_euclid(1000)),
    };
    Ok(scaled.values().clone())
}

/// Splits a duration into days and the rest, as `PostgreSQL` does with the difference of two timestamps.
fn in_days(microseconds: i64) -> Interval {
    let days = i32::try_from(microseconds / DAY_MICROSECONDS).expect("64 bits of microseconds are 2^27 days");
    Interval { months: 0, days, microseconds: microseconds % DAY_MICROSECONDS }
}

fn intervals(array: &dyn Array) -> Result<Vec<Interval>> {
    let intervals = primitives::<IntervalMonthDayNanoType>(array)?;
    let intervals = intervals.iter().map(|interval| Interval {
        months: interval.months,
        days: interval.days,
        microseconds: interval.nanoseconds / 1000,
    });
    Ok(intervals.collect())
}

fn members(array: &StructArray, zone: Zone) -> Result<Vec<(String, Column)>> {
    let mut members = Vec::new();
    for (field, values) in array.fields().iter().zip(array.columns()) {
        members.push((json_key(field).to_owned(), Column::of_part(values, field, zone)?));
    }
    members.sort_by(|(left, _), (right, _)| (left.len(), left).cmp(&(right.len(), right)));
    Ok(members)
}

fn offsets<T: ArrowNativeType>(offsets: &[T]) -> Vec<usize> {
    offsets.iter().map(|offset| offset.as_usize()).collect()
}
