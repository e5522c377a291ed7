//! `to_char` for numbers, with patterns such as `FM9,990.00`.

use datafusion::error::Result;

use crate::postgres::time::rejected;

pub(super) struct NumberPattern {
    /// False after `FM`.
    is_padded: bool,
    /// The nines, zeros and commas before the point.
    whole: String,
    /// The nines and zeros after the point.
    fraction: String,
    /// Literal text at the end.
    suffix: String,
}

impl NumberPattern {
    pub(super) fn parse(pattern: &str) -> Result<NumberPattern> {
        let unpadded = pattern.strip_prefix("FM").or_else(|| pattern.strip_prefix("fm"));
        let number = unpadded.unwrap_or(pattern).trim_end_matches(['%', ' ']);
        let suffix = unpadded.unwrap_or(pattern).strip_prefix(number).unwrap_or_default().to_owned();
        let number = number.replace('G', ",").replace('D', ".");
        let (whole, fraction) = number.split_once('.').unwrap_or((&number, ""));
        let are_digits =
            |digits: &str| !digits.is_empty() && digits.chars().all(|digit| "09".contains(digit));
        if !whole.split(',').all(are_digits) || (number.contains('.') && !are_digits(fraction)) {
            let hint = "use FM, 9, 0, a comma and a point, as in 'FM9,990.00'";
            return Err(rejected(
                "0A000",
                format!("the pattern \"{pattern}\" is not supported for numbers"),
                hint,
            ));
        }
        Ok(NumberPattern {
            is_padded: unpadded.is_none(),
            whole: whole.to_owned(),
            fraction: fraction.to_owned(),
            suffix,
        })
    }

    /// `PostgreSQL` drops the places beyond the 15 digits of a double, which is not imitated.
    pub(super) fn format_double(&self, number: f64) -> Result<String> {
        let places = self.fraction.len();
        if !number.is_finite() || (places > 0 && format!("{:.0}", number.abs()).len() + places > 15) {
            let message = format!("to_char cannot format {number} with this pattern");
            return Err(rejected("0A000", message, "cast it to numeric, or use fewer decimal places"));
        }
        let digits = format!("{:.places$}", number.abs()).replace('.', "");
        Ok(self.format(number.is_sign_negative(), &digits))
    }

    /// Formats the text of an integer or a decimal. A half rounds away from zero.
    pub(super) fn format_exact(&self, number: &str) -> String {
        let unsigned = number.trim_start_matches('-');
        let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));
        let places = self.fraction.len();
        let mut digits = format!("0{whole}{fraction:0<places$.places$}").into_bytes();
        if fraction.as_bytes().get(places).is_some_and(|next| *next >= b'5') {
            for digit in digits.iter_mut().rev() {
                *digit = if *digit == b'9' { b'0' } else { *digit + 1 };
                if *digit != b'0' {
                    break;
                }
            }
        }
        let is_negative = number.starts_with('-') && digits.iter().any(|digit| *digit != b'0');
        self.format(is_negative, &String::from_utf8_lossy(&digits))
    }

    /// `digits` ends with as many decimal places as the pattern has.
    fn format(&self, is_negative: bool, digits: &str) -> String {
        let (whole, fraction) = digits.split_at(digits.len() - self.fraction.len());
        let whole = whole.trim_start_matches('0');
        let positions = self.whole.replace(',', "");
        let sign = if is_negative { "-" } else { "" };
        let point = if self.fraction.is_empty() { "" } else { "." };
        let (whole, fraction) = if whole.len() > positions.len() {
            ("#".repeat(positions.len()), "#".repeat(fraction.len()))
        } else {
            // A zero in the pattern demands its digit, and all between it and the point.
            let places =
                if self.is_padded { fraction.len() } else { self.fraction.trim_end_matches('9').len() };
            let fraction = format!("{:0<places$}", fraction.trim_end_matches('0'));
            let least = positions.trim_start_matches('9').len().max(usize::from(fraction.is_empty()));
            (format!("{whole:0>least$}"), fraction)
        };
        let mut remaining = whole.chars().rev().peekable();
        let reversed: Vec<char> = (self.whole.chars().rev())
            .map_while(
                |position| if position == ',' { remaining.peek().map(|_| ',') } else { remaining.next() },
            )
            .collect();
        let whole: String = sign.chars().chain(reversed.into_iter().rev()).collect();
        let width = if self.is_padded { self.whole.len() + 1 } else { 0 };
        format!("{whole:>width$}{point}{fraction}{}", self.suffix)
    }
}
