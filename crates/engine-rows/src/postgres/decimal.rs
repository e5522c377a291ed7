//! `Decimal`: the arithmetic of `PostgreSQL`'s `numeric`, for up to 76 digits.
//!
//! An Arrow column has one scale, but each `numeric` has its own. A column whose scale is known while planning is a
//! `Decimal128`. Any other, such as a quotient, is a [`VARIABLE_NUMERIC`], and its trailing zeros do not count.

use std::sync::LazyLock;

use datafusion::arrow::compute::num_cast;
use datafusion::arrow::datatypes::{DataType, i256};
use datafusion::error::{DataFusionError, Result};

use crate::postgres::sql_error;

/// The type of a `numeric` whose scale depends on its value.
pub const VARIABLE_NUMERIC: DataType = DataType::Decimal256(VARIABLE_PRECISION, VARIABLE_SCALE);
pub(super) const VARIABLE_PRECISION: u8 = 76;
pub(super) const VARIABLE_SCALE: i8 = 36;

/// The number of significant digits that a quotient has at least.
const QUOTIENT_DIGITS: i64 = 16;

/// The number of significant digits that a double always keeps. A result that would have fewer is an error.
pub(super) const DOUBLE_DIGITS: u8 = 15;

static POWERS_OF_TEN: LazyLock<Vec<i256>> =
    LazyLock::new(|| (0..=76).filter_map(|exponent| i256::from_i128(10).checked_pow(exponent)).collect());

/// The number `digits / 10^scale`. The scale is not negative.
#[derive(Clone, Copy, Debug)]
pub(super) struct Decimal {
    pub(super) digits: i256,
    pub(super) scale: i64,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Rounding {
    HalfAwayFromZero,
    TowardZero,
    Down,
    Up,
}

pub(super) fn invalid_syntax(type_name: &str, text: &str) -> DataFusionError {
    sql_error("22P02", format!("invalid input syntax for type {type_name}: \"{text}\""))
}

pub(super) fn out_of_range() -> DataFusionError {
    sql_error("22003", "numeric value out of range: it has too many digits; cast the operands to float8")
}

pub(super) fn division_by_zero() -> DataFusionError {
    sql_error("22012", "division by zero")
}

pub(super) fn power_of_ten(exponent: i64) -> Result<i256> {
    let power = usize::try_from(exponent).ok().and_then(|exponent| POWERS_OF_TEN.get(exponent));
    power.copied().ok_or_else(out_of_range)
}

fn shifted(digits: i256, places: i64) -> Result<i256> {
    if places == 0 || digits == i256::ZERO {
        return Ok(digits);
    }
    digits.checked_mul(power_of_ten(places)?).ok_or_else(out_of_range)
}

fn div_rem(dividend: i256, divisor: i256) -> Result<(i256, i256)> {
    if let (Some(dividend), Some(divisor @ 1..)) = (dividend.to_i128(), divisor.to_i128()) {
        let quotient = dividend / divisor;
        return Ok((i256::from_i128(quotient), i256::from_i128(dividend - quotient * divisor)));
    }
    dividend.checked_div_rem(divisor).ok_or_else(division_by_zero)
}

fn rounded_quotient(dividend: i256, divisor: i256, rounding: Rounding) -> Result<i256> {
    let (quotient, remainder) = div_rem(dividend, divisor)?;
    let is_negative = dividend.is_negative() != divisor.is_negative();
    let remainder = remainder.wrapping_abs();
    let grows = match rounding {
        _ if remainder == i256::ZERO => false,
        Rounding::HalfAwayFromZero => remainder >= divisor.wrapping_abs().wrapping_sub(remainder),
        Rounding::TowardZero => false,
        Rounding::Down => is_negative,
        Rounding::Up => !is_negative,
    };
    let step = if is_negative { i256::MINUS_ONE } else { i256::ONE };
    Ok(if grows { quotient.wrapping_add(step) } else { quotient })
}

impl From<i64> for Decimal {
    fn from(integer: i64) -> Decimal {
        Decimal { digits: i256::from_i128(integer.into()), scale: 0 }
    }
}

impl Decimal {
    pub(super) fn parse(text: &str) -> Result<Decimal> {
        let invalid = || invalid_syntax("numeric", text);
        let number = text.trim_ascii();
        if number.parse::<f64>().is_ok() && !number.contains(|ch: char| ch.is_ascii_digit()) {
            return Err(sql_error("0A000", format!("{number} is not supported as a numeric; use float8")));
        }
        let (mantissa, exponent) = number.split_once(['e', 'E']).unwrap_or((number, "0"));
        let exponent: i32 = exponent.parse().map_err(|_| invalid())?;
        let unsigned = mantissa.strip_prefix(['+', '-']).unwrap_or(mantissa);
        let (integer, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));
        if integer.is_empty() && fraction.is_empty() {
            return Err(invalid());
        }
        let mut digits = i256::ZERO;
        for ch in integer.chars().chain(fraction.chars()) {
            let digit = i256::from_i128(ch.to_digit(10).ok_or_else(invalid)?.into());
            digits = shifted(digits, 1)?.checked_add(digit).ok_or_else(out_of_range)?;
        }
        if mantissa.starts_with('-') {
            digits = digits.wrapping_neg();
        }
        let scale = i64::try_from(fraction.len()).map_err(|_| out_of_range())? - i64::from(exponent);
        Ok(Decimal { digits: shifted(digits, (-scale).max(0))?, scale: scale.max(0) })
    }

    /// Converts a float with this many significant digits.
    pub(super) fn from_float(float: f64, digits: u8) -> Result<Decimal> {
        Decimal::parse(&format!("{float:.places$e}", places = usize::from(digits) - 1))?.trimmed()
    }

    /// Returns the nearest double.
    pub(super) fn to_float(self) -> Result<f64> {
        let exact = |digits: i256| {
            digits.to_i128().filter(|digits| digits.unsigned_abs() <= 1 << 53).and_then(num_cast::<i128, f64>)
        };
        if let Some((digits, divisor)) = exact(self.digits).zip(power_of_ten(self.scale).ok().and_then(exact))
        {
            return Ok(digits / divisor);
        }
        format!("{}e-{}", self.digits, self.scale).parse().map_err(|_| out_of_range())
    }

    /// Removes the trailing zeros of the fraction.
    pub(super) fn trimmed(mut self) -> Result<Decimal> {
        for places in [32, 16, 8, 4, 2, 1] {
            if self.scale >= places {
                let (digits, remainder) = div_rem(self.digits, power_of_ten(places)?)?;
                if remainder == i256::ZERO {
                    self = Decimal { digits, scale: self.scale - places };
                }
            }
        }
        Ok(self)
    }

    /// Rounds to at most this many places. With negative places, it rounds to tens, hundreds and so on.
    pub(super) fn round(self, places: i64, rounding: Rounding) -> Result<Decimal> {
        if places >= self.scale {
            return Ok(self);
        }
        let dropped = self.scale.saturating_sub(places).min(76);
        let digits = rounded_quotient(self.digits, power_of_ten(dropped)?, rounding)?;
        Ok(Decimal { digits: shifted(digits, places.saturating_neg().max(0))?, scale: places.max(0) })
    }

    /// Returns the digits that it has in a column of this scale.
    pub(super) fn digits_at(self, scale: i64) -> Result<i256> {
        let rounded = self.round(scale, Rounding::HalfAwayFromZero)?;
        shifted(rounded.digits, scale - rounded.scale)
    }

    /// Returns the digits of both numbers at the larger of their scales, and that scale.
    fn aligned(self, other: Decimal) -> Result<(i256, i256, i64)> {
        let scale = self.scale.max(other.scale);
        Ok((self.digits_at(scale)?, other.digits_at(scale)?, scale))
    }

    pub(super) fn negated(self) -> Decimal {
        Decimal { digits: self.digits.wrapping_neg(), ..self }
    }

    pub(super) fn plus(self, other: Decimal) -> Result<Decimal> {
        let (left, right, scale) = self.aligned(other)?;
        Ok(Decimal { digits: left.checked_add(right).ok_or_else(out_of_range)?, scale })
    }

    pub(super) fn minus(self, other: Decimal) -> Result<Decimal> {
        self.plus(other.negated())
    }

    pub(super) fn times(self, other: Decimal) -> Result<Decimal> {
        let digits = self.digits.checked_mul(other.digits).ok_or_else(out_of_range)?;
        Ok(Decimal { digits, scale: self.scale + other.scale })
    }

    pub(super) fn modulo(self, other: Decimal) -> Result<Decimal> {
        let (left, right, scale) = self.aligned(other)?;
        Ok(Decimal { digits: div_rem(left, right)?.1, scale })
    }

    /// Divides, and rounds to an integer.
    pub(super) fn integer_quotient(self, other: Decimal, rounding: Rounding) -> Result<Decimal> {
        let (left, right, _) = self.aligned(other)?;
        Ok(Decimal { digits: rounded_quotient(left, right, rounding)?, scale: 0 })
    }

    /// Divides with the scale that `PostgreSQL` chooses, so that all digits are the same.
    pub(super) fn divided_by(self, other: Decimal) -> Result<Decimal> {
        let (weight, first) = self.leading_group()?;
        let (other_weight, other_first) = other.leading_group()?;
        let weight = weight - other_weight - i64::from(first <= other_first);
        let scale = (QUOTIENT_DIGITS - 4 * weight).max(self.scale).max(other.scale);
        let dividend = shifted(self.digits, scale + other.scale - self.scale)?;
        Ok(Decimal { digits: rounded_quotient(dividend, other.digits, Rounding::HalfAwayFromZero)?, scale })
    }

    /// Returns the exponent and the first digit in base 10,000, in which `PostgreSQL` stores a number.
    fn leading_group(self) -> Result<(i64, i256)> {
        let digits = self.digits.wrapping_abs();
        let Some(exponent) = digits.checked_ilog10() else { return Ok((0, i256::ZERO)) };
        let weight = (i64::from(exponent) - self.scale).div_euclid(4);
        let places = self.scale + 4 * weight;
        let first =
            if places < 0 { shifted(digits, -places)? } else { div_rem(digits, power_of_ten(places)?)?.0 };
        Ok((weight, first))
    }
}
