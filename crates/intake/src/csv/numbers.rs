//! Summarises the size and the notation of a column's numbers, and finds a type that holds all of them.

use crate::csv::cell::CellKind::{
    CommaGroups, CommaOrThousands, DecimalComma, DecimalPoint, DecoratedInteger, Integer, PointGroups,
    PointOrThousands, Year,
};
use crate::csv::cell::{CellKind, write_number};

/// A `double` holds every integer up to this one.
const DOUBLE_INTEGER_MAX: u128 = 1 << 53;
const LONG_MAX: u128 = (1 << 63) - 1;
const DECIMAL_DIGITS_MAX: usize = 38;

/// The scale that a decimal gets if its precision allows it, so that the fractions of later files fit too.
const SPARE_SCALE: usize = 9;

/// The numbers of a column, without their signs.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Numbers {
    /// The integer part of the first number, and whether it has a fraction or an exponent.
    first: Option<(u128, bool)>,
    /// The range of the integer parts. They saturate.
    min: u128,
    max: u128,
    /// The largest number that is written as an integer.
    integer_max: u128,
    /// The most digits in a fraction.
    scale: usize,
    has_exponent: bool,
    /// Whether a number has a separator or a sign, also in its exponent. Codes such as `12E4` have neither.
    has_punctuation: bool,
    exceeds_double: bool,
}

impl Numbers {
    /// Records a trimmed cell, unless it is not a number.
    pub(super) fn observe(&mut self, text: &str, kind: CellKind) {
        let decimal = match kind {
            DecimalPoint | PointOrThousands => Some(b'.'),
            DecimalComma | CommaOrThousands => Some(b','),
            Year | Integer | DecoratedInteger | PointGroups | CommaGroups => None,
            _ => return,
        };
        if let Some(usual) = Numbers::of_usual(text.as_bytes(), decimal) {
            self.merge(&usual);
            return;
        }

        let (mantissa, exponent) = split_once(text.as_bytes(), |byte| byte | 0x20 == b'e');
        let (integer, fraction) = split_once(mantissa, |byte| Some(byte) == decimal);
        let digits = integer.iter().copied().filter(u8::is_ascii_digit);
        let integer = digits
            .fold(0_u128, |value, digit| value.saturating_mul(10).saturating_add((digit - b'0').into()));
        self.merge(&Numbers {
            first: Some((integer, decimal.is_some())),
            min: integer,
            max: integer,
            integer_max: if decimal.is_none() { integer } else { 0 },
            scale: fraction.iter().copied().filter(u8::is_ascii_digit).count(),
            has_exponent: !exponent.is_empty(),
            has_punctuation: text.bytes().any(|byte| b".,+-".contains(&byte)),
            exceeds_double: exponent.len() >= 3 && decimal.is_some_and(|decimal| is_infinite(text, decimal)),
        });
    }

    /// The fast path for digits, with at most the `decimal` separator between them.
    fn of_usual(text: &[u8], decimal: Option<u8>) -> Option<Numbers> {
        let (digits, rest) = text.split_at(text.iter().take_while(|byte| byte.is_ascii_digit()).count());
        let scale = match rest.split_first() {
            None => 0,
            Some((mark, fraction)) if Some(*mark) == decimal && fraction.iter().all(u8::is_ascii_digit) => {
                fraction.len()
            }
            Some(_) => return None,
        };
        let add_digit = |value: u64, digit: &u8| value.checked_mul(10)?.checked_add((digit - b'0').into());
        let integer = u128::from(digits.iter().try_fold(0, add_digit)?);
        Some(Numbers {
            first: Some((integer, decimal.is_some())),
            min: integer,
            max: integer,
            integer_max: if decimal.is_none() { integer } else { 0 },
            scale,
            has_punctuation: !rest.is_empty(),
            ..Numbers::default()
        })
    }

    pub(super) fn merge(&mut self, other: &Numbers) {
        if other.first.is_none() {
            return;
        }
        self.min = if self.first.is_some() { self.min.min(other.min) } else { other.min };
        self.first = self.first.or(other.first);
        self.max = self.max.max(other.max);
        self.integer_max = self.integer_max.max(other.integer_max);
        self.scale = self.scale.max(other.scale);
        self.has_exponent |= other.has_exponent;
        self.has_punctuation |= other.has_punctuation;
        self.exceeds_double |= other.exceeds_double;
    }

    pub(super) fn has_fractions(&self) -> bool {
        self.scale > 0
    }

    pub(super) fn has_exponent(&self) -> bool {
        self.has_exponent
    }

    /// Returns whether there are cells such as `12E4`, and none that shows them to be numbers and not codes.
    pub(super) fn may_be_codes(&self) -> bool {
        self.has_exponent && !self.has_punctuation
    }

    /// Returns the type for numbers that are so large that the type of the first one might round or reject others.
    pub(super) fn wide_type(&self) -> Option<String> {
        let digits = self.max.checked_ilog10().map_or(1, |log| log as usize + 1);
        let scale_max = DECIMAL_DIGITS_MAX.checked_sub(digits).filter(|scale_max| *scale_max >= self.scale);
        match scale_max {
            _ if self.exceeds_double => Some("text".to_owned()),
            _ if self.max <= DOUBLE_INTEGER_MAX => None,
            None if self.integer_max <= DOUBLE_INTEGER_MAX => None,
            _ if self.has_exponent => Some("double".to_owned()),
            _ if self.scale == 0 && self.integer_max <= LONG_MAX => None,
            Some(_) if self.scale == 0 => Some(format!("decimal({DECIMAL_DIGITS_MAX},0)")),
            Some(scale_max) => {
                Some(format!("decimal({DECIMAL_DIGITS_MAX},{})", SPARE_SCALE.clamp(self.scale, scale_max)))
            }
            None => Some("text".to_owned()),
        }
    }

    /// Returns the narrowest type that holds these numbers exactly.
    pub(super) fn exact_type(&self) -> String {
        let digits = self.max.checked_ilog10().map_or(1, |log| log as usize + 1) + self.scale;
        if self.has_exponent || digits > DECIMAL_DIGITS_MAX {
            "double".to_owned()
        } else {
            format!("decimal({digits},{})", self.scale)
        }
    }

    /// Returns [`Numbers::samples`], and numbers with as many digits as any has. The largest is odd, so that a double
    /// rounds it if it would round another. A tenth of it is no Unix timestamp if it is one.
    pub(super) fn representatives(&self) -> Vec<String> {
        let mut numbers = self.samples();
        numbers.push((self.max | 1).to_string());
        numbers.extend((self.max / 10 > self.min).then(|| (self.max / 10).to_string()));
        numbers.extend((self.scale > 0).then(|| format!("{}.{}", self.max, "1".repeat(self.scale))));
        numbers.extend(
            self.has_exponent.then(|| if self.exceeds_double { "1e999" } else { "1e300" }.to_owned()),
        );
        numbers
    }

    /// Returns JSON numbers that stand for the first one and for the extremes.
    pub(super) fn samples(&self) -> Vec<String> {
        let Some(first) = self.first else { return Vec::new() };
        let samples = [first, (self.min, self.scale > 0), (self.max, false)];
        samples
            .map(|(integer, is_fraction)| format!("{integer}{}", if is_fraction { ".5" } else { "" }))
            .into()
    }
}

/// Returns the bytes before the first separator, and those after it.
fn split_once(bytes: &[u8], is_separator: impl Fn(u8) -> bool) -> (&[u8], &[u8]) {
    let mut parts = bytes.splitn(2, |byte| is_separator(*byte));
    (parts.next().unwrap_or_default(), parts.next().unwrap_or_default())
}

fn is_infinite(text: &str, decimal: u8) -> bool {
    let mut json = Vec::new();
    write_number(&mut json, text, decimal);
    String::from_utf8_lossy(&json).parse().is_ok_and(f64::is_infinite)
}
