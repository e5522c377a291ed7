//! `Cell`: what the text of a cell could mean.

/// How programs write that a value is missing.
const MISSING: [&str; 8] = ["NA", "N/A", "n/a", "#N/A", "NULL", "null", "NaN", "\\N"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cell {
    Missing,
    Boolean,
    /// A whole number from 1900 to 2099, which may also name a column.
    Year,
    Whole,
    /// A JSON number with a point or an exponent.
    Point,
    /// `1.234`, which is a whole number where a comma marks decimals.
    PointOrThousands,
    /// `19,99`
    Comma,
    /// `1,234`
    CommaOrThousands,
    /// Digits with other marks between or around them, such as `1.234,50`, `12 %` or `$5`.
    Formatted,
    /// Digits that are no JSON number, such as `007` or `+4930123`.
    Code,
    Text,
}

impl Cell {
    /// `text` has no white space around it.
    pub(super) fn of(text: &str) -> Cell {
        let unsigned = text.strip_prefix('-').unwrap_or(text);
        let (whole, rest) = split_digits(unsigned);
        if whole == "0" || !whole.is_empty() && !whole.starts_with('0') {
            let (mark, after) = rest.split_at_checked(1).unwrap_or_default();
            let (fraction, end) = split_digits(after);
            let may_be_thousands = whole.len() <= 3 && whole != "0" && fraction.len() == 3 && end.is_empty();
            match mark {
                _ if rest.is_empty() && text.len() == 4 && ("1900".."2100").contains(&text) => {
                    return Cell::Year;
                }
                _ if rest.is_empty() => return Cell::Whole,
                "." if may_be_thousands => return Cell::PointOrThousands,
                "," if may_be_thousands => return Cell::CommaOrThousands,
                "." if !fraction.is_empty() && (end.is_empty() || is_exponent(end)) => return Cell::Point,
                "," if !fraction.is_empty() && (end.is_empty() || is_exponent(end)) => return Cell::Comma,
                _ if is_exponent(rest) => return Cell::Point,
                _ => {}
            }
        }
        let is_mark = |letter: char| ".,' \u{a0}\u{202f}\u{2212}$€£%()".contains(letter);
        if MISSING.contains(&text) {
            Cell::Missing
        } else if text.eq_ignore_ascii_case("true") || text.eq_ignore_ascii_case("false") {
            Cell::Boolean
        } else if !unsigned.contains(|letter: char| letter.is_ascii_digit()) {
            Cell::Text
        } else if split_digits(text.strip_prefix('+').unwrap_or(text)).1.is_empty() {
            Cell::Code
        } else if unsigned.chars().all(|letter| letter.is_ascii_digit() || is_mark(letter))
            // Dates, versions and addresses have several points.
            && (unsigned.matches('.').count() < 2 || unsigned.contains(','))
        {
            Cell::Formatted
        } else {
            Cell::Text
        }
    }

    /// Returns whether a row with this cell is not a header.
    pub(super) fn is_data(self) -> bool {
        !matches!(self, Cell::Text | Cell::Year | Cell::Missing | Cell::Boolean | Cell::Formatted)
    }
}

fn split_digits(text: &str) -> (&str, &str) {
    text.split_at(text.bytes().take_while(u8::is_ascii_digit).count())
}

fn is_exponent(text: &str) -> bool {
    let digits = text.strip_prefix(['e', 'E']).map(|rest| rest.strip_prefix(['+', '-']).unwrap_or(rest));
    digits.is_some_and(|digits| !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit()))
}
