//! `RowFunction`: a scalar function of `PostgreSQL` that is written for one row. Its result is cast to the type that
//! the planner has chosen, which also checks its range.

use std::borrow::Cow;
use std::sync::Arc;

use datafusion::arrow::array::{
    Array, ArrayRef, ArrowPrimitiveType, AsArray, BinaryArray, BinaryBuilder, BooleanArray, BooleanBuilder,
    Decimal128Array, Decimal256Array, Float32Array, Float64Array, Int16Array, Int32Array, Int64Array,
    ListBuilder, PrimitiveBuilder, StringArray, StringBuilder, UInt64Array,
};
use datafusion::arrow::buffer::NullBuffer;
use datafusion::arrow::datatypes::{
    DataType, Decimal128Type, Decimal256Type, Float32Type, Float64Type, Int16Type, Int32Type, Int64Type, i256,
};
use datafusion::common::internal_err;
use datafusion::error::Result;

use crate::postgres::conversions::{Value, mismatch};
use crate::postgres::decimal::Decimal;

pub(super) type Body = for<'a> fn(&Row<'a>) -> Result<Value<'a>>;

/// The type of a parameter or a result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// `text`.
    Text,
    /// `bytea`.
    Bytes,
    /// `boolean`.
    Bool,
    /// Any integer as a parameter, and `integer` as a result.
    Int,
    /// `double precision`.
    Float,
    /// `numeric`. As a result, its scale varies.
    Numeric,
    /// A `numeric` result with as many places as the second argument says, or else none.
    Rounded,
    /// A `numeric` result without places.
    Integral,
    /// A result of the arguments' common type. For numerics, it has the largest of their scales.
    Common,
    /// A result like `Common`, but with the sum of the scales.
    Product,
    /// A result of the first argument's type.
    First,
    /// A `text[]` result.
    Texts,
    /// A result that is a set of `text[]`, as a list.
    Matches,
}

/// One overload of a function or an operator.
#[derive(Clone, Copy, Debug)]
pub struct RowFunction {
    /// The name of the function, or the operator.
    pub name: &'static str,
    /// The types of the parameters.
    pub parameters: &'static [Kind],
    /// The type of the result.
    pub result: Kind,
    /// The number of leading arguments for which NULL gives NULL. The body handles the others.
    strict_arguments: usize,
    body: Body,
}

impl RowFunction {
    /// Casts its argument to the type of the result. It does not cast to text.
    pub const CAST: RowFunction = function("cast", &[], Kind::First, |row| row.value(0));

    pub(super) const fn strict_only_in_first(self) -> RowFunction {
        RowFunction { strict_arguments: 1, ..self }
    }

    /// Calls the function for each row of `arguments`, which have the same length.
    pub fn evaluate(&self, arguments: &[ArrayRef], output: &DataType) -> Result<ArrayRef> {
        let strict = arguments.iter().take(self.strict_arguments);
        let rows = Rows {
            columns: arguments.iter().map(Column::new).collect::<Result<_>>()?,
            nulls: strict.fold(None, |nulls, array| NullBuffer::union(nulls.as_ref(), array.nulls())),
            count: arguments.first().map_or(0, Array::len),
            body: self.body,
        };
        match *output {
            DataType::Int16 => rows.numbers::<Int16Type>(output, |value| value.to_int("smallint")),
            DataType::Int32 => rows.numbers::<Int32Type>(output, |value| value.to_int("integer")),
            DataType::Int64 => rows.numbers::<Int64Type>(output, |value| value.to_int("bigint")),
            DataType::Float32 => rows.numbers::<Float32Type>(output, |value| value.to_real()),
            DataType::Float64 => rows.numbers::<Float64Type>(output, |value| value.to_float()),
            DataType::Decimal128(precision, scale) => rows.numbers::<Decimal128Type>(output, |value| {
                value.to_digits(precision, scale).map(i256::as_i128)
            }),
            DataType::Decimal256(precision, scale) => {
                rows.numbers::<Decimal256Type>(output, |value| value.to_significant_digits(precision, scale))
            }
            DataType::Boolean => rows.booleans(),
            DataType::Binary => rows.bytes(),
            DataType::Utf8 => rows.texts(),
            _ if self.result == Kind::Texts => rows.text_lists(),
            _ => rows.matches(),
        }
    }
}

pub(super) const fn function(
    name: &'static str,
    parameters: &'static [Kind],
    result: Kind,
    body: Body,
) -> RowFunction {
    RowFunction { name, parameters, result, strict_arguments: usize::MAX, body }
}

#[derive(Clone, Copy)]
enum Column<'a> {
    Bool(&'a BooleanArray),
    Int16(&'a Int16Array),
    Int32(&'a Int32Array),
    Int64(&'a Int64Array),
    UInt64(&'a UInt64Array),
    Real(&'a Float32Array),
    Float(&'a Float64Array),
    Fixed(&'a Decimal128Array, i8),
    Variable(&'a Decimal256Array, i8),
    Text(&'a StringArray),
    Bytes(&'a BinaryArray),
}

impl Column<'_> {
    fn new(array: &ArrayRef) -> Result<Column<'_>> {
        Ok(match *array.data_type() {
            DataType::Boolean => Column::Bool(array.as_boolean()),
            DataType::Int16 => Column::Int16(array.as_primitive()),
            DataType::Int32 => Column::Int32(array.as_primitive()),
            DataType::Int64 => Column::Int64(array.as_primitive()),
            DataType::UInt64 => Column::UInt64(array.as_primitive()),
            DataType::Float32 => Column::Real(array.as_primitive()),
            DataType::Float64 => Column::Float(array.as_primitive()),
            DataType::Decimal128(_, scale @ 0..) => Column::Fixed(array.as_primitive(), scale),
            DataType::Decimal256(_, scale @ 0..) => Column::Variable(array.as_primitive(), scale),
            DataType::Utf8 => Column::Text(array.as_string()),
            DataType::Binary => Column::Bytes(array.as_binary()),
            ref other => return internal_err!("a function cannot read a value of type {other}"),
        })
    }
}

/// The arguments of one call. The accessors take the position of an argument, and cast it.
pub(super) struct Row<'a> {
    columns: &'a [Column<'a>],
    index: usize,
}

impl<'a> Row<'a> {
    pub(super) fn count(&self) -> usize {
        self.columns.len()
    }

    #[inline]
    pub(super) fn value(&self, position: usize) -> Result<Value<'a>> {
        let index = self.index;
        let decimal = |digits, scale: i8| Decimal { digits, scale: scale.into() };
        let Some(column) = self.columns.get(position) else { return Ok(Value::Null) };
        Ok(match *column {
            Column::Bool(array) => Value::Bool(array.value(index)),
            Column::Int16(array) => Value::Int(array.value(index).into()),
            Column::Int32(array) => Value::Int(array.value(index).into()),
            Column::Int64(array) => Value::Int(array.value(index)),
            Column::UInt64(array) => Value::Decimal(decimal(i256::from_i128(array.value(index).into()), 0)),
            Column::Real(array) => Value::Real(array.value(index)),
            Column::Float(array) => Value::Float(array.value(index)),
            Column::Fixed(array, scale) => {
                Value::Decimal(decimal(i256::from_i128(array.value(index)), scale))
            }
            Column::Variable(array, scale) => Value::Decimal(decimal(array.value(index), scale).trimmed()?),
            Column::Text(array) => Value::Text(Cow::Borrowed(array.value(index))),
            Column::Bytes(array) => Value::Bytes(Cow::Borrowed(array.value(index))),
        })
    }

    #[inline]
    pub(super) fn int(&self, position: usize) -> Result<i64> {
        match self.columns.get(position) {
            Some(Column::Int64(array)) => Ok(array.value(self.index)),
            Some(Column::Int32(array)) => Ok(array.value(self.index).into()),
            _ => self.value(position)?.to_int("bigint"),
        }
    }

    #[inline]
    pub(super) fn float(&self, position: usize) -> Result<f64> {
        match self.columns.get(position) {
            Some(Column::Float(array)) => Ok(array.value(self.index)),
            _ => self.value(position)?.to_float(),
        }
    }

    #[inline]
    pub(super) fn decimal(&self, position: usize) -> Result<Decimal> {
        self.value(position)?.to_decimal()
    }

    /// Returns the number of bits of an integer argument's type.
    pub(super) fn bits(&self, position: usize) -> u32 {
        match self.columns.get(position) {
            Some(Column::Int16(_)) => 16,
            Some(Column::Int32(_)) => 32,
            _ => 64,
        }
    }

    /// Returns `None` if the argument is NULL, missing or no text.
    pub(super) fn optional_text(&self, position: usize) -> Option<&'a str> {
        match *self.columns.get(position)? {
            Column::Text(array) if array.is_valid(self.index) => Some(array.value(self.index)),
            _ => None,
        }
    }

    /// Returns an empty string if the argument is missing.
    pub(super) fn text(&self, position: usize) -> &'a str {
        self.optional_text(position).unwrap_or_default()
    }

    /// Returns the bytes of a `bytea` or a text.
    pub(super) fn bytes(&self, position: usize) -> &'a [u8] {
        match self.columns.get(position).copied() {
            Some(Column::Bytes(array)) => array.value(self.index),
            _ => self.text(position).as_bytes(),
        }
    }
}

struct Rows<'a> {
    columns: Vec<Column<'a>>,
    nulls: Option<NullBuffer>,
    count: usize,
    body: Body,
}

impl Rows<'_> {
    #[inline]
    fn result(&self, index: usize) -> Result<Value<'_>> {
        if self.nulls.as_ref().is_some_and(|nulls| nulls.is_null(index)) {
            return Ok(Value::Null);
        }
        (self.body)(&Row { columns: &self.columns, index })
    }

    fn numbers<T: ArrowPrimitiveType>(
        &self,
        output: &DataType,
        convert: impl Fn(Value<'_>) -> Result<T::Native>,
    ) -> Result<ArrayRef> {
        let mut builder = PrimitiveBuilder::<T>::with_capacity(self.count).with_data_type(output.clone());
        for index in 0..self.count {
            match self.result(index)? {
                Value::Null => builder.append_null(),
                value => builder.append_value(convert(value)?),
            }
        }
        Ok(Arc::new(builder.finish()))
    }

    fn booleans(&self) -> Result<ArrayRef> {
        let mut builder = BooleanBuilder::with_capacity(self.count);
        for index in 0..self.count {
            match self.result(index)? {
                Value::Null => builder.append_null(),
                value => builder.append_value(value.to_bool()?),
            }
        }
        Ok(Arc::new(builder.finish()))
    }

    fn bytes(&self) -> Result<ArrayRef> {
        let mut builder = BinaryBuilder::new();
        for index in 0..self.count {
            match self.result(index)? {
                Value::Null => builder.append_null(),
                value => builder.append_value(value.to_bytes()?),
            }
        }
        Ok(Arc::new(builder.finish()))
    }

    fn texts(&self) -> Result<ArrayRef> {
        let mut builder = StringBuilder::new();
        for index in 0..self.count {
            match self.result(index)? {
                Value::Null => builder.append_null(),
                Value::Text(text) => builder.append_value(text),
                _ => return Err(mismatch("text")),
            }
        }
        Ok(Arc::new(builder.finish()))
    }

    fn text_lists(&self) -> Result<ArrayRef> {
        let mut builder = ListBuilder::new(StringBuilder::new());
        for index in 0..self.count {
            match self.result(index)? {
                Value::Null => builder.append_null(),
                Value::Texts(texts) => builder.append_value(texts),
                _ => return Err(mismatch("text[]")),
            }
        }
        Ok(Arc::new(builder.finish()))
    }

    fn matches(&self) -> Result<ArrayRef> {
        let mut builder = ListBuilder::new(ListBuilder::new(StringBuilder::new()));
        for index in 0..self.count {
            match self.result(index)? {
                Value::Null => builder.append_null(),
                Value::Matches(matches) => builder.append_value(matches.into_iter().map(Some)),
                _ => return Err(mismatch("setof text[]")),
            }
        }
        Ok(Arc::new(builder.finish()))
    }
}
