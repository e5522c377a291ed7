//! `Value`: one value of a row, and `PostgreSQL`'s casts between booleans, numbers and strings.

use std::borrow::Cow;
use std::num::IntErrorKind;

use datafusion::arrow::compute::num_cast;
use datafusion::arrow::datatypes::{DataType, i256};
use datafusion::common::{ScalarValue, internal_datafusion_err};
use datafusion::error::{DataFusionError, Result};

use crate::postgres::decimal::{
    DOUBLE_DIGITS, Decimal, VARIABLE_NUMERIC, VARIABLE_PRECISION, VARIABLE_SCALE, invalid_syntax,
    out_of_range, power_of_ten,
};
use crate::postgres::sql_error;

/// The largest scale of a computed `Decimal128`. It leaves 26 digits for the integer part.
const FIXED_SCALE_MAX: i8 = 12;

/// The number of significant digits that a `real` always keeps.
const REAL_DIGITS: u8 = 6;

#[derive(Clone, Debug)]
pub(super) enum Value<'a> {
    Null,
    Bool(bool),
    Int(i64),
    Real(f32),
    Float(f64),
    Decimal(Decimal),
    Text(Cow<'a, str>),
    Bytes(Cow<'a, [u8]>),
    Texts(Vec<Option<&'a str>>),
    /// The groups of each match of a regular expression.
    Matches(Vec<Vec<Option<&'a str>>>),
}

/// Returns the type of a computed `numeric` with this scale.
pub fn numeric_type(scale: i64) -> DataType {
    match i8::try_from(scale.max(0)) {
        Ok(scale) if scale <= FIXED_SCALE_MAX => DataType::Decimal128(38, scale),
        _ => VARIABLE_NUMERIC,
    }
}

/// Parses a `numeric`, and keeps its scale if possible.
pub fn parse_numeric(text: &str) -> Result<ScalarValue> {
    let number = Decimal::parse(text)?;
    if let DataType::Decimal128(precision, scale) = numeric_type(number.scale)
        && let Ok(digits) = Value::Decimal(number).to_digits(precision, scale)
    {
        return Ok(ScalarValue::Decimal128(digits.to_i128(), precision, scale));
    }
    let digits = Value::Decimal(number).to_significant_digits(VARIABLE_PRECISION, VARIABLE_SCALE)?;
    Ok(ScalarValue::Decimal256(Some(digits), VARIABLE_PRECISION, VARIABLE_SCALE))
}

pub(super) fn integer_out_of_range(type_name: &str) -> DataFusionError {
    sql_error("22003", format!("{type_name} out of range"))
}

pub(super) fn float_out_of_range(kind: &str) -> DataFusionError {
    sql_error("22003", format!("value out of range: {kind}"))
}

impl Value<'_> {
    pub(super) fn to_bool(&self) -> Result<bool> {
        match self {
            Value::Bool(boolean) => Ok(*boolean),
            Value::Int(integer) => Ok(*integer != 0),
            Value::Text(text) => {
                let word = text.trim_ascii().to_ascii_lowercase();
                let is_any = |words: [&str; 4]| words.iter().any(|full| full.starts_with(&word));
                match (is_any(["true", "yes", "on", "1"]), is_any(["false", "no", "off", "0"])) {
                    (is_true, is_false) if is_true != is_false => Ok(is_true),
                    _ => Err(invalid_syntax("boolean", text)),
                }
            }
            _ => Err(mismatch("boolean")),
        }
    }

    /// A float rounds a half to even, and a numeric away from zero.
    #[inline]
    pub(super) fn to_int<T: TryFrom<i64>>(&self, type_name: &str) -> Result<T> {
        let integer = match self {
            Value::Int(integer) => Some(*integer),
            Value::Bool(boolean) => Some(i64::from(*boolean)),
            Value::Real(_) | Value::Float(_) => num_cast(self.to_float()?.round_ties_even()),
            Value::Decimal(number) => {
                number.digits_at(0)?.to_i128().and_then(|digits| digits.try_into().ok())
            }
            Value::Text(text) => match text.trim_ascii().parse::<i64>() {
                Ok(integer) => Some(integer),
                Err(error)
                    if matches!(error.kind(), IntErrorKind::PosOverflow | IntErrorKind::NegOverflow) =>
                {
                    None
                }
                Err(_) => return Err(invalid_syntax(type_name, text)),
            },
            _ => return Err(mismatch(type_name)),
        };
        integer.and_then(|integer| T::try_from(integer).ok()).ok_or_else(|| integer_out_of_range(type_name))
    }

    /// All NaNs get the same bits, so that they compare as equal.
    #[inline]
    pub(super) fn to_float(&self) -> Result<f64> {
        let float = match self {
            Value::Float(float) => *float,
            Value::Real(real) => f64::from(*real),
            Value::Int(integer) => num_cast(*integer).unwrap_or_default(),
            Value::Decimal(number) => number.to_float()?,
            Value::Text(text) => parse_float(text)?,
            _ => return Err(mismatch("double precision")),
        };
        Ok(if float.is_nan() { f64::NAN } else { float })
    }

    pub(super) fn to_real(&self) -> Result<f32> {
        let float = self.to_float()?;
        let real: f32 = num_cast(float).unwrap_or(f32::INFINITY);
        if real.is_infinite() && float.is_finite() {
            return Err(float_out_of_range("overflow"));
        }
        if real == 0.0 && float != 0.0 { Err(float_out_of_range("underflow")) } else { Ok(real) }
    }

    #[inline]
    pub(super) fn to_decimal(&self) -> Result<Decimal> {
        match self {
            Value::Decimal(number) => Ok(*number),
            Value::Int(integer) => Ok(Decimal::from(*integer)),
            Value::Real(real) => Decimal::from_float(f64::from(*real), REAL_DIGITS),
            Value::Float(float) => Decimal::from_float(*float, DOUBLE_DIGITS),
            Value::Text(text) => Decimal::parse(text),
            _ => Err(mismatch("numeric")),
        }
    }

    /// Returns the digits that it has in a column of type `numeric(precision, scale)`.
    pub(super) fn to_digits(&self, precision: u8, scale: i8) -> Result<i256> {
        let digits = self.to_decimal()?.digits_at(scale.into())?;
        if digits.wrapping_abs() >= power_of_ten(precision.into())? {
            return Err(sql_error("22003", "numeric field overflow"));
        }
        Ok(digits)
    }

    /// Like `to_digits`, for a column whose scale the query did not specify. It must not round significant digits away.
    pub(super) fn to_significant_digits(&self, precision: u8, scale: i8) -> Result<i256> {
        let number = self.to_decimal()?;
        let digits = Value::Decimal(number).to_digits(precision, scale).map_err(|_| out_of_range())?;
        if number.scale > scale.into()
            && number.trimmed()?.scale > scale.into()
            && digits.wrapping_abs() < power_of_ten(i64::from(DOUBLE_DIGITS) - 1)?
        {
            return Err(out_of_range());
        }
        Ok(digits)
    }

    pub(super) fn to_bytes(&self) -> Result<Cow<'_, [u8]>> {
        match self {
            Value::Bytes(bytes) => Ok(Cow::Borrowed(bytes)),
            Value::Text(text) if let Some(hex) = text.strip_prefix("\\x") => parse_hex(hex).map(Cow::Owned),
            Value::Text(text) if text.contains('\\') => Err(sql_error(
                "0A000",
                "the escape format of bytea is not supported; write '\\x' and hex digits",
            )),
            Value::Text(text) => Ok(Cow::Borrowed(text.as_bytes())),
            _ => Err(mismatch("bytea")),
        }
    }
}

/// The planner allows only the casts that exist, so this error is a bug.
pub(super) fn mismatch(type_name: &str) -> DataFusionError {
    internal_datafusion_err!("a value is not of type {type_name}")
}

fn parse_float(text: &str) -> Result<f64> {
    let number = text.trim_ascii();
    let float: f64 = number.parse().map_err(|_| invalid_syntax("double precision", text))?;
    let mantissa = number.split(['e', 'E']).next().unwrap_or_default();
    if (float == 0.0 || float.is_infinite()) && mantissa.contains(|ch| matches!(ch, '1'..='9')) {
        return Err(sql_error("22003", format!("\"{text}\" is out of range for type double precision")));
    }
    Ok(float)
}

fn parse_hex(hex: &str) -> Result<Vec<u8>> {
    let mut digits = hex.chars().filter(|ch| !ch.is_ascii_whitespace()).map(|ch| ch.to_digit(16));
    let mut bytes = Vec::new();
    while let Some(high) = digits.next() {
        let byte =
            high.zip(digits.next().flatten()).and_then(|(high, low)| u8::try_from(high * 16 + low).ok());
        bytes.push(byte.ok_or_else(|| sql_error("22023", "invalid hexadecimal data"))?);
    }
    Ok(bytes)
}
