//! `DecimalMark`: parses localized numbers, such as `1.234,5`, for a column whose pin names the decimal mark.

use serde::{Deserialize, Serialize};

/// Thousands separators that are never decimal marks.
const GROUP_SEPARATORS: [char; 4] = [' ', '\u{a0}', '\u{202f}', '\''];

/// The character before the fraction. The other one of the two separates thousands.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum DecimalMark {
    Point,
    Comma,
}

impl DecimalMark {
    /// Returns the example number by which a pin (a type override) names this mark, as in `double(1.234,5)`.
    pub(super) fn example(self) -> &'static str {
        match self {
            DecimalMark::Point => "1,234.5",
            DecimalMark::Comma => "1.234,5",
        }
    }

    pub(super) fn from_example(example: &str) -> Result<DecimalMark, String> {
        [DecimalMark::Point, DecimalMark::Comma]
            .into_iter()
            .find(|mark| mark.example() == example.trim())
            .ok_or_else(|| {
                "write double(1,234.5) for a decimal point, or double(1.234,5) for a comma".to_owned()
            })
    }

    /// Reads a number. Thousands must be in groups of three, so that `1.5` is not 15 if the mark is a comma.
    pub(super) fn read(self, text: &str) -> Option<f64> {
        let (mark, thousands) = if self == DecimalMark::Point { ('.', ',') } else { (',', '.') };
        let text = text.trim();
        // Accountants write `5-` and `(5)`.
        let negated_text = text.strip_prefix(['-', '\u{2212}']).or_else(|| text.strip_suffix('-'));
        let negated_text = negated_text.or_else(|| text.strip_circumfix('(', ')'));
        let unsigned = negated_text.or_else(|| text.strip_prefix('+')).unwrap_or(text);

        let (mantissa, exponent) = unsigned.split_once(['e', 'E']).unwrap_or((unsigned, "0"));
        let (integer, fraction) = mantissa.split_once(mark).unwrap_or((mantissa, ""));
        let groups: Vec<&str> =
            integer.split(|ch| ch == thousands || GROUP_SEPARATORS.contains(&ch)).collect();
        let (first_group, later_groups) = groups.split_first()?;
        let is_grouped = (1..=3).contains(&first_group.len())
            && !first_group.starts_with('0')
            && later_groups.iter().all(|group| group.len() == 3);
        let integer = groups.concat();
        if !(later_groups.is_empty() || is_grouped)
            || !integer.bytes().chain(fraction.bytes()).all(|byte| byte.is_ascii_digit())
        {
            return None;
        }

        let sign = if negated_text.is_some() { "-" } else { "" };
        format!("{sign}{integer}.{fraction}e{exponent}")
            .parse()
            .ok()
            .filter(|number: &f64| number.is_finite())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_number_is_read_only_if_its_separators_fit_the_mark() {
        for (text, with_point, with_comma) in [
            ("1.200", Some(1.2), Some(1200.0)),
            ("30", Some(30.0), Some(30.0)),
            (".097", Some(0.097), None),
            ("0.200", Some(0.2), None),
            ("1.5", Some(1.5), None),
            ("-1.234.567,5", None, Some(-1_234_567.5)),
            ("(1 234.50)", Some(-1234.5), None),
            ("+2,5e3", None, Some(2500.0)),
            ("", None, None),
            ("-", None, None),
            ("1e", None, None),
            ("1e999", None, None),
            ("31.03.2019", None, None),
        ] {
            assert_eq!(
                [DecimalMark::Point, DecimalMark::Comma].map(|mark| mark.read(text)),
                [with_point, with_comma],
                "{text}"
            );
        }
    }
}
