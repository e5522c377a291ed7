//! `Cell`: what the text of a cell could mean, and the JSON of a cell that is a number.

/// How programs write that a value is missing, or could not be computed.
const MISSING: [&str; 12] =
    ["NA", "N/A", "n/a", "#N/A", "NULL", "null", "NaN", "nan", "\\N", "#DIV/0!", "#VALUE!", "#REF!"];

/// The marks between thousands that never mark decimals.
const SPACES: [char; 4] = [' ', '\u{a0}', '\u{202f}', '\''];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cell {
    Missing,
    Boolean,
    /// A whole number from 1900 to 2099, which may also name a column.
    Year,
    Whole,
    /// `19.99`, `1e3`, `1,234.50` or `(7.25)`.
    Point,
    /// `19,99` or `1.234,50`.
    Comma,
    /// `1.234`, which is a whole number where a comma marks decimals.
    PointOrThousands,
    /// `1,234`, which is a whole number where a point marks decimals.
    CommaOrThousands,
    /// `1.234.567`, which could also be an address or a version.
    PointGroups,
    /// `1,234,567`, which could also be a list.
    CommaGroups,
    /// `1 200`, `(5)` or `5-`, which could also be a telephone number or a footnote.
    Dressed,
    /// Digits with other marks, such as `12 %` or `$5`.
    Formatted,
    /// Digits that are no JSON number, such as `007` or `+4930123`.
    Code,
    Text,
}

impl Cell {
    /// `text` has no white space around it.
    pub(super) fn of(text: &str) -> Cell {
        let (unsigned, _) = split_sign(text);
        let is_mark = |letter: char| ".,-$€£%()".contains(letter) || SPACES.contains(&letter);
        match of_number(unsigned) {
            Some(Cell::Whole) if text.len() == 4 && ("1900".."2100").contains(&text) => Cell::Year,
            Some(Cell::Whole) if !text.ends_with(unsigned) => Cell::Dressed,
            Some(cell) => cell,
            None if MISSING.contains(&text) => Cell::Missing,
            None if text.eq_ignore_ascii_case("true") || text.eq_ignore_ascii_case("false") => Cell::Boolean,
            None if is_digits(text.strip_prefix('+').unwrap_or(text)) => Cell::Code,
            // Dates and versions have several points or dashes.
            None if text.chars().any(char::is_numeric)
                && text.chars().all(|letter| letter.is_numeric() || is_mark(letter))
                && text.matches(['.', '-']).count() < 2 =>
            {
                Cell::Formatted
            }
            None => Cell::Text,
        }
    }

    /// Returns whether a row with this cell is not a header.
    pub(super) fn is_data(self) -> bool {
        !matches!(
            self,
            Cell::Text | Cell::Year | Cell::Missing | Cell::Boolean | Cell::Formatted | Cell::Dressed
        )
    }
}

/// Writes a cell that is a number as JSON. `mark` stands before its decimals.
pub(super) fn write_number(record: &mut Vec<u8>, text: &str, mark: u8) {
    let (unsigned, is_negative) = split_sign(text);
    record.extend(is_negative.then_some(b'-'));
    record.extend(unsigned.bytes().filter_map(|byte| match byte {
        b'0'..=b'9' | b'e' | b'E' | b'+' | b'-' => Some(byte),
        _ => (byte == mark).then_some(b'.'),
    }));
}

/// Returns a number without its sign, and whether it is negative. Accountants write `(5)` and `5-`.
fn split_sign(text: &str) -> (&str, bool) {
    let bare = text.strip_prefix(['-', '\u{2212}']).or_else(|| text.strip_suffix('-'));
    let bare = bare.or_else(|| text.strip_prefix('(')?.strip_suffix(')'));
    (bare.unwrap_or(text), bare.is_some())
}

fn of_number(text: &str) -> Option<Cell> {
    if !text.starts_with(|first: char| first.is_ascii_digit()) {
        return None;
    }
    if let Some((digits, exponent)) = text.split_once(['e', 'E']) {
        let (whole, fraction) = digits.split_once(['.', ',']).unwrap_or((digits, "0"));
        let is_sound = is_whole(whole)
            && is_digits(fraction)
            && is_digits(exponent.strip_prefix(['+', '-']).unwrap_or(exponent));
        return is_sound.then_some(if digits.contains(',') { Cell::Comma } else { Cell::Point });
    }
    let has_decimals = |mark: char, other: char| {
        text.split_once(mark).is_some_and(|(whole, fraction)| {
            is_digits(fraction)
                && (is_whole(whole) || is_grouped(whole, &[other]) || is_grouped(whole, &SPACES))
        })
    };
    match (has_decimals('.', ','), is_grouped(text, &['.']), has_decimals(',', '.'), is_grouped(text, &[',']))
    {
        (true, true, ..) => Some(Cell::PointOrThousands),
        (true, ..) => Some(Cell::Point),
        (_, true, ..) => Some(Cell::PointGroups),
        (.., true, true) => Some(Cell::CommaOrThousands),
        (.., true, _) => Some(Cell::Comma),
        (.., true) => Some(Cell::CommaGroups),
        _ if is_whole(text) => Some(Cell::Whole),
        _ => is_grouped(text, &SPACES).then_some(Cell::Dressed),
    }
}

/// Returns whether one of these marks divides a whole number into thousands.
fn is_grouped(text: &str, marks: &[char]) -> bool {
    text.split_once(marks).is_some_and(|(first, rest)| {
        first.len() <= 3
            && first != "0"
            && is_whole(first)
            && rest.split(marks).all(|group| group.len() == 3 && is_digits(group))
    })
}

fn is_whole(text: &str) -> bool {
    text == "0" || is_digits(text) && !text.starts_with('0')
}

fn is_digits(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}
