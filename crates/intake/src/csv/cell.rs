//! Classifies CSV cells for type inference, and converts numeric cells to JSON.

/// Common spellings of a missing value or a spreadsheet error.
const MISSING: [&str; 12] =
    ["NA", "N/A", "n/a", "#N/A", "NULL", "null", "NaN", "nan", "\\N", "#DIV/0!", "#VALUE!", "#REF!"];

/// Thousands separators that are never decimal separators.
const GROUP_SEPARATORS: [char; 4] = [' ', '\u{a0}', '\u{202f}', '\''];

/// After a plus sign, more digits in a row are a telephone number, such as `+1.4155550123`.
const SIGNED_DIGITS_MAX: usize = 6;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CellKind {
    Missing,
    Boolean,
    /// An integer from 1900 to 2099. It may be a year in a header row, and so does not prove that its row is data.
    Year,
    Integer,
    /// A number whose decimal separator is a point: `19.99`, `1e3`, `1,234.50` or `(7.25)`.
    DecimalPoint,
    /// A number whose decimal separator is a comma: `19,99` or `1.234,50`.
    DecimalComma,
    /// `1.234`, which is an integer if the decimal separator is a comma.
    PointOrThousands,
    /// `1,234`, which is an integer if the decimal separator is a point.
    CommaOrThousands,
    /// An integer grouped by points, such as `1.234.567`, which could also be an address or a version.
    PointGroups,
    /// An integer grouped by commas, such as `1,234,567`, which could also be a list.
    CommaGroups,
    /// An integer such as `1 200`, `(5)` or `5-`, which could also be a telephone number or a footnote.
    DecoratedInteger,
    /// Digits with other symbols, such as `12 %` or `$5`.
    Formatted,
    /// Digits that are not a valid JSON number, such as `007` or `+4930123`.
    DigitString,
    Text,
}

impl CellKind {
    /// Classifies a cell. `text` must be trimmed.
    pub(super) fn classify(text: &str) -> CellKind {
        CellKind::classify_usual(text).unwrap_or_else(|| CellKind::classify_any(text))
    }

    /// The fast path for words and for numbers without a sign or thousands separators.
    fn classify_usual(text: &str) -> Option<CellKind> {
        let digits = text.bytes().take_while(u8::is_ascii_digit).count();
        let is_integer = digits == 1 || (digits > 1 && !text.starts_with('0'));
        match text.as_bytes().get(digits..)? {
            [] if is_integer && digits != 4 => Some(CellKind::Integer),
            // A hexadecimal id. An `e` could begin an exponent.
            [next, ..] if digits > 0 && next.is_ascii_alphabetic() && !b"eE".contains(next) => {
                Some(CellKind::Text)
            }
            [b'.', fraction @ ..] if is_integer && ![0, 3].contains(&fraction.len()) => {
                fraction.iter().all(u8::is_ascii_digit).then_some(CellKind::DecimalPoint)
            }
            [first, ..] if digits == 0 && (first.is_ascii_alphabetic() || *first == b'/') => {
                (text.len() > 5 || !b"nNtTfF".contains(first)).then_some(CellKind::Text)
            }
            // A date with a time of day.
            [b'-', _, _, b'-', _, _, _, _, _, b':', ..] => Some(CellKind::Text),
            _ => None,
        }
    }

    fn classify_any(text: &str) -> CellKind {
        let (unsigned, _) = split_sign(text);
        let is_symbol = |ch: char| ".,-$€£%()".contains(ch) || GROUP_SEPARATORS.contains(&ch);
        match classify_number(unsigned) {
            Some(CellKind::Integer) if text.len() == 4 && ("1900".."2100").contains(&text) => CellKind::Year,
            Some(CellKind::Integer) if !text.ends_with(unsigned) => CellKind::DecoratedInteger,
            Some(cell) => cell,
            None if MISSING.contains(&text) => CellKind::Missing,
            None if text.eq_ignore_ascii_case("true") || text.eq_ignore_ascii_case("false") => {
                CellKind::Boolean
            }
            None if is_digits(text.strip_prefix('+').unwrap_or(text)) => CellKind::DigitString,
            // A cell with several points or dashes is probably a date or a version, and not a formatted number.
            None if text.chars().any(char::is_numeric)
                && text.chars().all(|ch| ch.is_numeric() || is_symbol(ch))
                && text.matches(['.', '-']).count() < 2 =>
            {
                CellKind::Formatted
            }
            None => CellKind::Text,
        }
    }

    /// Returns whether this cell shows that its row is data and not a header.
    pub(super) fn is_data(self) -> bool {
        !matches!(
            self,
            CellKind::Text
                | CellKind::Year
                | CellKind::Missing
                | CellKind::Boolean
                | CellKind::Formatted
                | CellKind::DecoratedInteger
        )
    }
}

/// Returns the standard spelling of a number such as `.097`, `5.` or `+1.5`, and its kind. `written` is the kind of the
/// trimmed cell.
pub(super) fn respell_number(text: &str, written: CellKind) -> Option<(String, CellKind)> {
    let may_be_number = matches!(written, CellKind::Formatted | CellKind::DigitString | CellKind::Text)
        && match text.as_bytes() {
            [b'0'..=b'9', .., last] => *last == b'.',
            [b'.' | b',' | b'+' | b'-', ..] => true,
            _ => text.starts_with('\u{2212}'),
        };
    if !may_be_number {
        return None;
    }
    let (sign, unsigned) = match text.strip_prefix(['-', '\u{2212}']) {
        Some(unsigned) => ("-", unsigned),
        None => ("", text.strip_prefix('+').unwrap_or(text)),
    };
    let has_plus = text.starts_with('+');
    let respelled = if unsigned.starts_with(['.', ',']) {
        format!("0{unsigned}")
    } else if let Some(integer) = unsigned.strip_suffix('.').filter(|integer| is_integer(integer)) {
        // `5.` may be an ordinal.
        return Some((format!("{sign}{integer}"), CellKind::DecoratedInteger));
    } else if has_plus && unsigned.split(['.', ',']).all(|part| part.len() <= SIGNED_DIGITS_MAX) {
        unsigned.to_owned()
    } else {
        return None;
    };
    // `+49` and `+1 234 567` may be telephone numbers.
    let kind = match classify_number(&respelled)? {
        CellKind::Integer => CellKind::DecoratedInteger,
        kind => kind,
    };
    Some((format!("{sign}{respelled}"), kind))
}

/// Writes a numeric cell as a JSON number, without thousands separators.
pub(super) fn write_number(record: &mut Vec<u8>, text: &str, decimal_separator: u8) {
    let is_json = |byte: u8| byte.is_ascii_digit() || (byte == b'.' && decimal_separator == b'.');
    if matches!(text.as_bytes(), [b'0'..=b'9'] | [b'0'..=b'9', .., b'0'..=b'9']) && text.bytes().all(is_json)
    {
        record.extend_from_slice(text.as_bytes());
        return;
    }

    // Numbers in the standard spelling start and end with a digit.
    let is_digit = |ch: char| ch.is_ascii_digit();
    let is_standard = text.trim_start_matches('-').starts_with(is_digit) && text.ends_with(is_digit);
    let respelled = if is_standard { None } else { respell_number(text, CellKind::classify(text)) };
    let (unsigned, is_negative) = split_sign(respelled.as_ref().map_or(text, |(text, _)| text));
    if is_negative {
        record.push(b'-');
    }
    record.extend(unsigned.bytes().filter_map(|byte| match byte {
        b'0'..=b'9' | b'e' | b'E' | b'+' | b'-' => Some(byte),
        _ => (byte == decimal_separator).then_some(b'.'),
    }));
}

/// Returns a number without its sign, and whether it is negative. Accountants write `(5)` and `5-`.
fn split_sign(text: &str) -> (&str, bool) {
    let bare = text.strip_prefix(['-', '\u{2212}']).or_else(|| text.strip_suffix('-'));
    let bare = bare.or_else(|| text.strip_circumfix('(', ')'));
    (bare.unwrap_or(text), bare.is_some())
}

fn classify_number(text: &str) -> Option<CellKind> {
    if !text.starts_with(|first: char| first.is_ascii_digit()) {
        return None;
    }
    if let Some((digits, exponent)) = text.split_once(['e', 'E']) {
        let (integer, fraction) = digits.split_once(['.', ',']).unwrap_or((digits, "0"));
        let is_valid = is_integer(integer)
            && is_digits(fraction)
            && is_digits(exponent.strip_prefix(['+', '-']).unwrap_or(exponent));
        return is_valid.then_some(if digits.contains(',') {
            CellKind::DecimalComma
        } else {
            CellKind::DecimalPoint
        });
    }

    let has_decimals = |decimal: char, thousands: char| {
        text.split_once(decimal).is_some_and(|(integer, fraction)| {
            is_digits(fraction)
                && (is_integer(integer)
                    || is_grouped(integer, &[thousands])
                    || is_grouped(integer, &GROUP_SEPARATORS))
        })
    };
    match (has_decimals('.', ','), is_grouped(text, &['.']), has_decimals(',', '.'), is_grouped(text, &[',']))
    {
        (true, true, ..) => Some(CellKind::PointOrThousands),
        (true, ..) => Some(CellKind::DecimalPoint),
        (_, true, ..) => Some(CellKind::PointGroups),
        (.., true, true) => Some(CellKind::CommaOrThousands),
        (.., true, _) => Some(CellKind::DecimalComma),
        (.., true) => Some(CellKind::CommaGroups),
        _ if is_integer(text) => Some(CellKind::Integer),
        _ => is_grouped(text, &GROUP_SEPARATORS).then_some(CellKind::DecoratedInteger),
    }
}

/// Returns whether `text` is an integer whose thousands are grouped by one of `separators`.
fn is_grouped(text: &str, separators: &[char]) -> bool {
    text.split_once(separators).is_some_and(|(first, rest)| {
        first.len() <= 3
            && first != "0"
            && is_integer(first)
            && rest.split(separators).all(|group| group.len() == 3 && is_digits(group))
    })
}

fn is_integer(text: &str) -> bool {
    text == "0" || is_digits(text) && !text.starts_with('0')
}

fn is_digits(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(20_000))]
        #[test]
        fn the_fast_path_agrees_with_the_rule(text in "[012]{0,5}[.,]?[01]{0,4}|[nNaAULtrue/]{1,6}|[0-9]{1,3}[a-fE][0-9a-f]{0,3}|[0-9]{0,4}-[0-9e]{2}-01 09:3") {
            prop_assert_eq!(CellKind::classify(&text), CellKind::classify_any(&text));
        }
    }
}
