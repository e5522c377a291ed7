//! What the registry takes from the text of JSON, because a `Value` loses it or is too large for it.

use std::borrow::Cow;
use std::cmp::Ordering;

use num_bigint::BigUint;
use serde::de::IgnoredAny;
use serde_json::{Number, Value};

use crate::source::Source;

/// A NUL, which has only this spelling in JSON.
const MARK: &str = r"\u0000";

/// Division takes quadratic time.
const DIVIDED_DIGITS_MAX: usize = 100;

/// The exact number `0.DIGITS` times ten to the `exponent`. The digits neither begin nor end with a zero.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Decimal {
    sign: i8,
    exponent: i64,
    digits: String,
}

impl Decimal {
    /// Reads a number in JSON that has passed [`with_exact_numbers`].
    pub(crate) fn of(json: &Value) -> Option<Decimal> {
        match json {
            Value::Number(number) => Decimal::parse(&number.to_string()),
            _ => Decimal::parse(marked_number(json)?),
        }
    }

    fn parse(literal: &str) -> Option<Decimal> {
        let (mantissa, exponent) = literal.split_once(['e', 'E']).unwrap_or((literal, "0"));
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        let all = [whole.trim_start_matches('-'), fraction].concat();
        let significant = all.trim_start_matches('0');
        if significant.is_empty() {
            return Some(Decimal { sign: 0, exponent: 0, digits: String::new() });
        }
        let shift = i64::try_from(significant.len()).ok()? - i64::try_from(fraction.len()).ok()?;
        Some(Decimal {
            sign: if whole.starts_with('-') { -1 } else { 1 },
            exponent: exponent.parse::<i64>().ok()?.checked_add(shift)?,
            digits: significant.trim_end_matches('0').to_owned(),
        })
    }

    pub(crate) fn compare(&self, other: &Decimal) -> Ordering {
        let size = (self.exponent, &self.digits).cmp(&(other.exponent, &other.digits));
        self.sign.cmp(&other.sign).then(if self.sign < 0 { size.reverse() } else { size })
    }

    /// Returns `None` if the numbers have too many digits to tell.
    pub(crate) fn is_multiple_of(&self, step: &Decimal) -> Option<bool> {
        if self == step || self.sign <= 0 || step.sign <= 0 {
            return Some(self == step);
        }
        if self.digits.len().max(step.digits.len()) > DIVIDED_DIGITS_MAX {
            return None;
        }
        let last_place = |own: &Decimal| own.exponent.checked_sub(i64::try_from(own.digits.len()).ok()?);
        let Ok(zeros) = u64::try_from(last_place(self)?.checked_sub(last_place(step)?)?) else {
            return Some(false);
        };
        let divisor: BigUint = step.digits.parse().ok()?;
        let scale = BigUint::from(10_u8).modpow(&zeros.into(), &divisor);
        Some(self.digits.parse::<BigUint>().ok()? * scale % divisor == BigUint::ZERO)
    }
}

/// Replaces each number that a `Value` would round by a string: a NUL, and one spelling for each value. A string that
/// begins with a NUL gets a second one, so that none is taken for a number. Invalid JSON stays as it is.
pub(crate) fn with_exact_numbers(text: &str) -> Cow<'_, str> {
    let mut marked = String::new();
    let mut copied = 0;
    for (start, token) in tokens(text) {
        let replacement = match token.strip_prefix('"') {
            Some(string) => string.starts_with(MARK).then(|| format!("\"{MARK}{string}")),
            None => exact_if_rounded(token).map(|exact| format!("\"{MARK}{exact}\"")),
        };
        if let Some(replacement) = replacement {
            marked.push_str(&text[copied..start]);
            marked.push_str(&replacement);
            copied = start + token.len();
        }
    }
    if copied == 0 || serde_json::from_str::<IgnoredAny>(text).is_err() {
        return Cow::Borrowed(text);
    }
    Cow::Owned(marked + &text[copied..])
}

/// Returns the number that [`with_exact_numbers`] has replaced by this string.
pub(crate) fn marked_number(json: &Value) -> Option<&str> {
    json.as_str()?.strip_prefix('\0').filter(|rest| !rest.starts_with('\0'))
}

/// Checks the number of objects and arrays before they are parsed. A `Value` takes over 600 bytes for an object.
pub(crate) fn ensure_containers(source: &Source, max: usize) -> Result<(), String> {
    if source.texts().flat_map(tokens).filter(|(_, token)| matches!(*token, "{" | "[")).count() > max {
        return Err(format!("a schema with its references can have at most {max} JSON objects and arrays"));
    }
    Ok(())
}

fn exact_if_rounded(token: &str) -> Option<String> {
    if matches!(token, "{" | "[") || token.parse::<i64>().is_ok() {
        return None;
    }
    let parsed: Number = serde_json::from_str(token).ok()?;
    let Some(exact) = Decimal::parse(token) else { return Some(token.to_owned()) };
    if Decimal::parse(&parsed.to_string()).as_ref() == Some(&exact) {
        return None;
    }
    let sign = if exact.sign < 0 { "-" } else { "" };
    Some(format!("{sign}0.{}e{}", exact.digits, exact.exponent))
}

/// Returns the strings, numbers and opening brackets, with their offsets.
fn tokens(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let mut end = 0;
    std::iter::from_fn(move || {
        let is_first = |byte: u8| matches!(byte, b'"' | b'{' | b'[' | b'-' | b'0'..=b'9');
        let start = end + text[end..].bytes().position(is_first)?;
        let rest = &text[start..];
        let len = match rest.bytes().next()? {
            b'"' => quoted_len(rest),
            b'{' | b'[' => 1,
            _ => rest.bytes().take_while(|byte| byte.is_ascii_digit() || b"+-.eE".contains(byte)).count(),
        };
        end = start + len;
        Some((start, &rest[..len]))
    })
}

/// Returns the length of the string that a text begins with, including its quotes.
pub(crate) fn quoted_len(text: &str) -> usize {
    let mut bytes = text.bytes().enumerate();
    let quote = bytes.next().map(|(_, quote)| quote);
    while let Some((offset, byte)) = bytes.next() {
        if Some(byte) == quote {
            return offset + 1;
        }
        if byte == b'\\' {
            bytes.next();
        }
    }
    text.len()
}
