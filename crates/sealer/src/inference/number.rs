//! `Number`: a JSON number, parsed without rounding, so that inference can tell which column types hold it exactly.

use core::fmt::NumBuffer;

use quantity::{TrailingZeros, show_decimal};

use crate::values::json::{Json, Limits};

/// A double represents all integers up to this one exactly.
pub(super) const EXACT_INTEGER_MAX: u128 = 1 << 53;

/// The maximum length of a string that is parsed as a number.
const QUOTED_BYTES_MAX: usize = 88;

/// A number with the value `digits` times ten to the power of `exponent`.
#[derive(Clone, Copy, Debug)]
pub(super) struct Number<'a> {
    /// `None` if the digits do not fit into 128 bits.
    digits: Option<i128>,
    exponent: i64,
    /// The original text, or `None` for a 64-bit integer.
    text: Option<&'a str>,
}

impl<'a> Number<'a> {
    /// Parses a number, which may be quoted. `"007"` and `"+1"` are not numbers.
    #[inline]
    pub(super) fn of(value: &'a Json<'_>) -> Option<Number<'a>> {
        match value {
            Json::Integer(integer) => Some(Number { digits: Some(*integer), exponent: 0, text: None }),
            Json::Decimal(text) => Some(Number::read(text)),
            Json::Text(text) if text.len() <= QUOTED_BYTES_MAX => {
                let is_bare =
                    text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'-' | b'+' | b'.' | b'e' | b'E'));
                (is_bare && Json::parse_leniently(text.as_bytes(), Limits::NONE).is_some())
                    .then(|| Number::read(text))
            }
            _ => None,
        }
    }

    /// Parses a valid JSON number. Trailing zeros go into the exponent.
    fn read(text: &'a str) -> Number<'a> {
        let (mantissa, power) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
        // An exponent that overflows an `i32` saturates.
        let saturated_power = if power.starts_with('-') { i32::MIN } else { i32::MAX };
        let fraction_len = mantissa.split_once('.').map_or(0, |(_, fraction)| fraction.len());

        // Zeros are multiplied in only when a nonzero digit follows, so trailing zeros cannot overflow `digits`.
        let mut digits = Some(0_i128);
        let mut pending_zeros = 0_u32;
        for digit in mantissa.bytes().filter(u8::is_ascii_digit).map(|digit| i128::from(digit - b'0')) {
            pending_zeros = pending_zeros.saturating_add(1);
            if digit != 0 {
                let shifted = |digits: i128| {
                    if digits == 0 { Some(0) } else { digits.checked_mul(ten_to(pending_zeros)?) }
                };
                digits = digits.and_then(shifted).and_then(|digits| digits.checked_add(digit));
                pending_zeros = 0;
            }
        }

        let exponent = i64::from(power.parse().unwrap_or(saturated_power)) + i64::from(pending_zeros);
        Number {
            digits: digits.map(|digits| if text.starts_with('-') { -digits } else { digits }),
            exponent: if digits == Some(0) { 0 } else { exponent - i64::try_from(fraction_len).unwrap_or(0) },
            text: Some(text),
        }
    }

    /// Returns whether the number was written with a point or an exponent.
    pub(super) fn is_written_as_fraction(self) -> bool {
        self.text.is_some_and(|text| text.contains(['.', 'e', 'E']))
    }

    /// Multiplies by ten to the power of `scale`, and truncates to an integer. Also returns whether the result is
    /// exact. Returns `None` on overflow.
    #[inline]
    pub(super) fn scaled(self, scale: i64) -> Option<(i128, bool)> {
        let digits = self.digits?;
        let power = self.exponent + scale;
        if power == 0 || digits == 0 {
            return Some((digits, true));
        }
        match u32::try_from(power.unsigned_abs()).ok().and_then(ten_to) {
            Some(factor) if power < 0 => Some((digits / factor, digits % factor == 0)),
            None if power < 0 => Some((0, false)),
            factor => Some((digits.checked_mul(factor?)?, true)),
        }
    }

    /// Returns the integer that a `decimal(digits, scale)` column stores for this number, if the conversion is
    /// lossless.
    #[inline]
    pub(super) fn unscaled(self, digits: u8, scale: u8) -> Option<i128> {
        let (unscaled, is_exact) = self.scaled(scale.into())?;
        (is_exact && unscaled.unsigned_abs() < 10_u128.pow(digits.into())).then_some(unscaled)
    }

    /// Returns the nearest double, and whether its shortest decimal representation equals this number.
    #[expect(clippy::cast_precision_loss, reason = "the loss is reported")]
    pub(super) fn double(self) -> Option<(f64, bool)> {
        let double = match self.text {
            Some(text) => text.parse().ok().filter(|double: &f64| double.is_finite())?,
            None => self.digits? as f64,
        };
        // A double distinguishes all numbers of up to 15 digits, unless it is subnormal.
        let is_short = self.digits.is_some_and(|digits| digits.unsigned_abs() < 1_000_000_000_000_000);
        if is_short && self.exponent > -300 {
            return Some((double, true));
        }
        // Otherwise, print the double, and check that this gives the same digits at the same exponent.
        let shortest = format!("{double:e}");
        let round_trip = Number::read(&shortest);
        Some((
            double,
            self.scaled(-round_trip.exponent)
                .is_some_and(|scaled| Some(scaled) == round_trip.digits.zip(Some(true))),
        ))
    }
}

fn ten_to(power: u32) -> Option<i128> {
    10_i128.checked_pow(power)
}

/// Formats the unscaled value of a decimal as a JSON number, without trailing zeros in the fraction.
pub(super) fn decimal_text(unscaled: i128, scale: usize) -> String {
    show_decimal(unscaled.format_into(&mut NumBuffer::new()), scale.cast_signed(), TrailingZeros::Trim)
}
