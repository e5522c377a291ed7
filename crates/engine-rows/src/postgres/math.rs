//! `PostgreSQL`'s operators and functions for numbers. An overflow or an argument outside the domain is an error.

use std::f64::consts::PI;

use datafusion::arrow::datatypes::i256;
use datafusion::error::{DataFusionError, Result};

use crate::postgres::conversions::{Value, float_out_of_range, integer_out_of_range};
use crate::postgres::decimal::{
    DOUBLE_DIGITS, Decimal, Rounding, VARIABLE_SCALE, division_by_zero, out_of_range,
};
use crate::postgres::scalar::Kind::{Common, First, Float, Int, Integral, Numeric, Product, Rounded};
use crate::postgres::scalar::{Row, RowFunction, function};
use crate::postgres::sql_error;

const RADIANS_PER_DEGREE: f64 = PI / 180.0;

/// The overloads of each name are in the order of `PostgreSQL`'s preference for integer arguments.
pub static MATH_FUNCTIONS: &[RowFunction] = &[
    function("+", &[Int, Int], Common, |row| integer(row.int(0)?.checked_add(row.int(1)?))),
    function("+", &[Float, Float], Common, |row| float(row, row.float(0)? + row.float(1)?)),
    function("+", &[Numeric, Numeric], Common, |row| numeric(row, Decimal::plus)),
    function("-", &[Int, Int], Common, |row| integer(row.int(0)?.checked_sub(row.int(1)?))),
    function("-", &[Float, Float], Common, |row| float(row, row.float(0)? - row.float(1)?)),
    function("-", &[Numeric, Numeric], Common, |row| numeric(row, Decimal::minus)),
    function("-", &[Int], First, |row| integer(row.int(0)?.checked_neg())),
    function("-", &[Float], First, |row| Ok(Value::Float(-row.float(0)?))),
    function("-", &[Numeric], First, |row| Ok(Value::Decimal(row.decimal(0)?.negated()))),
    function("*", &[Int, Int], Common, |row| integer(row.int(0)?.checked_mul(row.int(1)?))),
    function("*", &[Float, Float], Common, |row| product(row, row.float(0)? * row.float(1)?)),
    function("*", &[Numeric, Numeric], Product, |row| numeric(row, Decimal::times)),
    function("/", &[Int, Int], Common, |row| integer(row.int(0)?.checked_div(divisor(row)?))),
    function("/", &[Float, Float], Common, divide_floats),
    function("/", &[Numeric, Numeric], Numeric, |row| numeric(row, Decimal::divided_by)),
    function("mod", &[Int, Int], Common, |row| Ok(Value::Int(row.int(0)?.wrapping_rem(divisor(row)?)))),
    function("mod", &[Numeric, Numeric], Common, |row| numeric(row, Decimal::modulo)),
    function("div", &[Numeric, Numeric], Integral, |row| integer_quotient(row, Rounding::TowardZero)),
    function("floor_div", &[Numeric, Numeric], Integral, |row| integer_quotient(row, Rounding::Down)),
    function("gcd", &[Int, Int], Common, |row| numeric(row, greatest_common_divisor)),
    function("gcd", &[Numeric, Numeric], Common, |row| numeric(row, greatest_common_divisor)),
    function("lcm", &[Int, Int], Common, |row| numeric(row, least_common_multiple)),
    function("lcm", &[Numeric, Numeric], Common, |row| numeric(row, least_common_multiple)),
    function("&", &[Int, Int], Common, |row| Ok(Value::Int(row.int(0)? & row.int(1)?))),
    function("|", &[Int, Int], Common, |row| Ok(Value::Int(row.int(0)? | row.int(1)?))),
    function("#", &[Int, Int], Common, |row| Ok(Value::Int(row.int(0)? ^ row.int(1)?))),
    function("~", &[Int], First, |row| Ok(Value::Int(!row.int(0)?))),
    function("<<", &[Int, Int], First, shift_left),
    function(">>", &[Int, Int], First, |row| Ok(Value::Int(row.int(0)? >> shift_count(row)?))),
    function("abs", &[Int], First, |row| integer(row.int(0)?.checked_abs())),
    function("abs", &[Float], First, |row| Ok(Value::Float(row.float(0)?.abs()))),
    function("abs", &[Numeric], First, |row| with_digits(row, i256::wrapping_abs)),
    function("sign", &[Float], Float, |row| {
        let value = row.float(0)?;
        Ok(Value::Int(i64::from(value > 0.0) - i64::from(value < 0.0)))
    }),
    function("sign", &[Numeric], Integral, |row| {
        Ok(Value::Decimal(Decimal { digits: row.decimal(0)?.digits.signum(), scale: 0 }))
    }),
    function("round", &[Float], Float, |row| unary(row, f64::round_ties_even)),
    function("round", &[Numeric], Rounded, |row| round(row, Rounding::HalfAwayFromZero)),
    function("round", &[Numeric, Int], Rounded, |row| round(row, Rounding::HalfAwayFromZero)),
    function("trunc", &[Float], Float, |row| unary(row, f64::trunc)),
    function("trunc", &[Numeric], Rounded, |row| round(row, Rounding::TowardZero)),
    function("trunc", &[Numeric, Int], Rounded, |row| round(row, Rounding::TowardZero)),
    function("floor", &[Float], Float, |row| unary(row, f64::floor)),
    function("floor", &[Numeric], Rounded, |row| round(row, Rounding::Down)),
    function("ceil", &[Float], Float, |row| unary(row, f64::ceil)),
    function("ceil", &[Numeric], Rounded, |row| round(row, Rounding::Up)),
    function("sqrt", &[Float], Float, square_root),
    function("sqrt", &[Numeric], Numeric, numeric_square_root),
    function("power", &[Float, Float], Float, power),
    function("power", &[Numeric, Numeric], Numeric, numeric_power),
    function("exp", &[Float], Float, |row| product(row, row.float(0)?.exp())),
    function("exp", &[Numeric], Numeric, |row| approximate(&product(row, row.float(0)?.exp())?)),
    function("ln", &[Float], Float, |row| Ok(Value::Float(positive(row, 0)?.ln()))),
    function("ln", &[Numeric], Numeric, |row| approximate(&Value::Float(numeric_ln(row, 0)?))),
    function("log", &[Float], Float, |row| Ok(Value::Float(positive(row, 0)?.log10()))),
    function("log", &[Numeric], Numeric, |row| logarithm(numeric_ln(row, 0)?, 10_f64.ln())),
    function("log", &[Numeric, Numeric], Numeric, |row| logarithm(numeric_ln(row, 1)?, numeric_ln(row, 0)?)),
    function("cbrt", &[Float], Float, |row| unary(row, f64::cbrt)),
    function("degrees", &[Float], Float, |row| product(row, row.float(0)? / RADIANS_PER_DEGREE)),
    function("radians", &[Float], Float, |row| product(row, row.float(0)? * RADIANS_PER_DEGREE)),
    function("sin", &[Float], Float, |row| unary(row, f64::sin)),
    function("cos", &[Float], Float, |row| unary(row, f64::cos)),
    function("tan", &[Float], Float, |row| unary(row, f64::tan)),
    function("cot", &[Float], Float, |row| unary(row, |angle| 1.0 / angle.tan())),
    function("asin", &[Float], Float, |row| unary(row, f64::asin)),
    function("acos", &[Float], Float, |row| unary(row, f64::acos)),
    function("atan", &[Float], Float, |row| unary(row, f64::atan)),
    function("atan2", &[Float, Float], Float, |row| Ok(Value::Float(row.float(0)?.atan2(row.float(1)?)))),
    function("sinh", &[Float], Float, |row| unary(row, f64::sinh)),
    function("cosh", &[Float], Float, |row| unary(row, f64::cosh)),
    function("tanh", &[Float], Float, |row| unary(row, f64::tanh)),
    function("width_bucket", &[Float, Float, Float, Int], Int, float_bucket),
    function("width_bucket", &[Numeric, Numeric, Numeric, Int], Int, numeric_bucket),
];

/// The square of a numeric.
pub const SQUARE: RowFunction = function("square", &[Numeric], Numeric, |row| {
    let value = row.decimal(0)?;
    value.times(value).map(Value::Decimal)
});

/// The variance, from the count, the sum, the sum of squares, and 1 for a sample or 0 for a population. It is one function
/// because its intermediate results can have more digits than a column holds.
pub const VARIANCE: RowFunction = function("variance", &[Int, Numeric, Numeric, Int], Numeric, |row| {
    let count = row.decimal(0)?;
    let sum = row.decimal(1)?;
    let pairs = count.times(count.minus(row.decimal(3)?)?)?;
    if pairs.digits == i256::ZERO {
        return Ok(Value::Null);
    }
    let squared_sum = sum.times(sum)?.round(VARIABLE_SCALE.into(), Rounding::HalfAwayFromZero)?;
    let spread = count.times(row.decimal(2)?)?.minus(squared_sum)?.trimmed()?;
    // Only the rounding of the squares can make it negative.
    Decimal { digits: spread.digits.max(i256::ZERO), ..spread }.divided_by(pairs).map(Value::Decimal)
});

fn integer<'a>(result: Option<i64>) -> Result<Value<'a>> {
    result.map(Value::Int).ok_or_else(|| integer_out_of_range("bigint"))
}

fn divisor(row: &Row<'_>) -> Result<i64> {
    Some(row.int(1)?).filter(|divisor| *divisor != 0).ok_or_else(division_by_zero)
}

fn greatest_common_divisor(mut first: Decimal, mut second: Decimal) -> Result<Decimal> {
    while second.digits != i256::ZERO {
        let remainder = first.modulo(second)?;
        first = second;
        second = remainder;
    }
    Ok(Decimal { digits: first.digits.wrapping_abs(), ..first })
}

fn least_common_multiple(first: Decimal, second: Decimal) -> Result<Decimal> {
    if first.digits == i256::ZERO {
        return Ok(first);
    }
    let factor = first.integer_quotient(greatest_common_divisor(first, second)?, Rounding::TowardZero)?;
    let multiple = factor.times(second)?;
    Ok(Decimal { digits: multiple.digits.wrapping_abs(), ..multiple })
}

/// As in C, a `smallint` is shifted as an `integer`, and the count wraps around.
fn shift_count(row: &Row<'_>) -> Result<i64> {
    Ok(row.int(1)?.rem_euclid(row.bits(0).max(32).into()))
}

fn shift_left<'a>(row: &Row<'a>) -> Result<Value<'a>> {
    let unused_bits = 64 - row.bits(0);
    Ok(Value::Int((row.int(0)? << shift_count(row)? << unused_bits) >> unused_bits))
}

fn has_argument(row: &Row<'_>, matches: fn(f64) -> bool) -> bool {
    (0..row.count()).any(|position| row.float(position).is_ok_and(matches))
}

/// Checks a result for an overflow.
#[inline]
fn float<'a>(row: &Row<'a>, result: f64) -> Result<Value<'a>> {
    if result.is_infinite() && !has_argument(row, f64::is_infinite) {
        return Err(float_out_of_range("overflow"));
    }
    Ok(Value::Float(result))
}

/// Checks a result that only a zero or an infinity can make zero, also for an underflow.
#[inline]
fn product<'a>(row: &Row<'a>, result: f64) -> Result<Value<'a>> {
    if result == 0.0 && !has_argument(row, |argument| argument == 0.0 || argument.is_infinite()) {
        return Err(float_out_of_range("underflow"));
    }
    float(row, result)
}

fn divide_floats<'a>(row: &Row<'a>) -> Result<Value<'a>> {
    let dividend = row.float(0)?;
    let divisor = row.float(1)?;
    if divisor == 0.0 && !dividend.is_nan() {
        Err(division_by_zero())
    } else {
        product(row, dividend / divisor)
    }
}

fn unary<'a>(row: &Row<'a>, apply: fn(f64) -> f64) -> Result<Value<'a>> {
    let argument = row.float(0)?;
    let result = apply(argument);
    if result.is_nan() && !argument.is_nan() {
        return Err(sql_error("22003", "input is out of range"));
    }
    Ok(Value::Float(result))
}

fn invalid_power(message: &str) -> DataFusionError {
    sql_error("2201F", message)
}

fn square_root<'a>(row: &Row<'a>) -> Result<Value<'a>> {
    let argument = row.float(0)?;
    if argument < 0.0 {
        return Err(invalid_power("cannot take square root of a negative number"));
    }
    Ok(Value::Float(argument.sqrt()))
}

/// A root with more integer digits than a double keeps gets them from one step of Newton's method.
fn numeric_square_root<'a>(row: &Row<'a>) -> Result<Value<'a>> {
    let estimate = square_root(row)?;
    if estimate.to_float()? < 10_f64.powi(DOUBLE_DIGITS.into()) {
        return approximate(&estimate);
    }
    let root = estimate.to_decimal()?;
    let dividend = root.times(root)?.plus(row.decimal(0)?)?;
    dividend.integer_quotient(root.plus(root)?, Rounding::HalfAwayFromZero).map(Value::Decimal)
}

fn power<'a>(row: &Row<'a>) -> Result<Value<'a>> {
    let base = row.float(0)?;
    let exponent = row.float(1)?;
    if base == 0.0 && exponent < 0.0 {
        return Err(invalid_power("zero raised to a negative power is undefined"));
    }
    if base < 0.0 && exponent.fract().abs() > 0.0 {
        return Err(invalid_power("a negative number raised to a non-integer power yields a complex result"));
    }
    product(row, base.powf(exponent))
}

/// An integer exponent gives the exact power if that has few enough digits. `PostgreSQL` 15 rounds it to 16 places.
fn numeric_power<'a>(row: &Row<'a>) -> Result<Value<'a>> {
    let base = row.decimal(0)?;
    let exponent = row.decimal(1)?.trimmed()?;
    let count = exponent.digits.to_i128().and_then(|count| u32::try_from(count).ok());
    if let Some(count) = count.filter(|_| exponent.scale == 0)
        && let Some(digits) = base.digits.checked_pow(count)
    {
        let exact = Decimal { digits, scale: base.scale * i64::from(count) };
        return exact.round(base.scale.max(16), Rounding::HalfAwayFromZero).map(Value::Decimal);
    }
    let estimate = power(row)?;
    let magnitude = row.float(0)?.abs();
    if !(0.5..2.0).contains(&magnitude) {
        return approximate(&estimate);
    }
    // A large exponent multiplies the error of the base as a double. Its distance from 1 has the digits that it lacks.
    let distance = if row.float(0)? < 0.0 { Decimal::from(-1).minus(base)? } else { base.minus(1.into())? };
    let error = (distance.to_float()? - (magnitude - 1.0)) / magnitude;
    approximate(&Value::Float(estimate.to_float()? * (row.float(1)? * error).exp()))
}

fn positive(row: &Row<'_>, position: usize) -> Result<f64> {
    let argument = row.float(position)?;
    if argument <= 0.0 {
        let kind = if argument < 0.0 { "a negative number" } else { "zero" };
        return Err(sql_error("2201E", format!("cannot take logarithm of {kind}")));
    }
    Ok(argument)
}

/// Near 1, the logarithm depends on digits that a double lacks, so the 1 is subtracted first.
fn numeric_ln(row: &Row<'_>, position: usize) -> Result<f64> {
    let argument = positive(row, position)?;
    if (0.5..2.0).contains(&argument) {
        return Ok(row.decimal(position)?.minus(1.into())?.to_float()?.ln_1p());
    }
    Ok(argument.ln())
}

fn logarithm<'a>(of_value: f64, of_base: f64) -> Result<Value<'a>> {
    if of_base == 0.0 { Err(division_by_zero()) } else { approximate(&Value::Float(of_value / of_base)) }
}

/// Returns a numeric that was computed as a double, unless digits of its integer part would be wrong.
fn approximate<'a>(result: &Value<'_>) -> Result<Value<'a>> {
    if result.to_float()?.abs() >= 10_f64.powi(DOUBLE_DIGITS.into()) {
        return Err(out_of_range());
    }
    result.to_decimal().map(Value::Decimal)
}

#[inline]
fn numeric<'a>(row: &Row<'a>, apply: fn(Decimal, Decimal) -> Result<Decimal>) -> Result<Value<'a>> {
    apply(row.decimal(0)?, row.decimal(1)?).map(Value::Decimal)
}

fn with_digits<'a>(row: &Row<'a>, apply: fn(i256) -> i256) -> Result<Value<'a>> {
    let number = row.decimal(0)?;
    Ok(Value::Decimal(Decimal { digits: apply(number.digits), ..number }))
}

fn integer_quotient<'a>(row: &Row<'a>, rounding: Rounding) -> Result<Value<'a>> {
    row.decimal(0)?.integer_quotient(row.decimal(1)?, rounding).map(Value::Decimal)
}

fn round<'a>(row: &Row<'a>, rounding: Rounding) -> Result<Value<'a>> {
    let places = if row.count() > 1 { row.int(1)? } else { 0 };
    row.decimal(0)?.round(places, rounding).map(Value::Decimal)
}

/// Returns the number of buckets of `width_bucket`.
fn bucket_count(row: &Row<'_>, has_valid_range: bool) -> Result<i64> {
    match row.int(3)? {
        count @ 1.. if has_valid_range => Ok(count),
        1.. => Err(sql_error("2201G", "the bounds must be finite and differ, and the operand cannot be NaN")),
        _ => Err(sql_error("2201G", "count must be greater than zero")),
    }
}

fn float_bucket<'a>(row: &Row<'a>) -> Result<Value<'a>> {
    let low = row.float(1)?;
    let high = row.float(2)?;
    let direction = (high - low).signum();
    let offset = (row.float(0)? - low) * direction;
    let width = (high - low).abs();
    let count = bucket_count(row, !offset.is_nan() && width.is_finite() && width > 0.0)?;
    if offset < 0.0 || offset >= width {
        return Ok(Value::Int(if offset < 0.0 { 0 } else { count.saturating_add(1) }));
    }
    Ok(Value::Float((row.float(3)? * offset / width + 1.0).trunc()))
}

fn numeric_bucket<'a>(row: &Row<'a>) -> Result<Value<'a>> {
    let offset = row.decimal(0)?.minus(row.decimal(1)?)?;
    let width = row.decimal(2)?.minus(row.decimal(1)?)?;
    let count = Decimal::from(bucket_count(row, width.digits != i256::ZERO)?);
    let index = offset.times(count)?.integer_quotient(width, Rounding::Down)?.digits;
    Ok(Value::Decimal(Decimal { digits: index.clamp(i256::MINUS_ONE, count.digits) + i256::ONE, scale: 0 }))
}
