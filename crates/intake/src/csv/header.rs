//! Tells a header from the rows of data below it, and from the lines above it.

use std::net::IpAddr;

use crate::csv::cell::CellKind;
use crate::csv::date::{Date, is_time_of_day};

/// How many rows of a preamble may lack a colon after their label. More are taken for a table of their own.
const PLAIN_LABELS_MAX: usize = 2;

/// So many rows of one form are taken for a table, and not for titles.
const TABLE_ROWS_MIN: usize = 3;

/// A row of the sample at the start of a file. Its cells are trimmed.
#[derive(Debug)]
pub(super) struct SampleRow {
    pub(super) cells: Vec<String>,
    pub(super) follows_empty_line: bool,
}

/// A kind of value that can also name a column, as the days of a time series do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ValueKind {
    Date,
    TimeOfDay,
    Year,
    Boolean,
    Month,
    Money,
    Address,
    Uuid,
}

impl SampleRow {
    /// Returns the number of cells up to the last one that is not empty.
    fn width(&self) -> usize {
        self.cells.iter().rposition(|cell| !cell.is_empty()).map_or(0, |last| last + 1)
    }

    fn cell(&self, position: usize) -> Option<&str> {
        self.cells.get(position).map(String::as_str).filter(|cell| !cell.is_empty())
    }
}

/// Returns a cell of the first row which shows that this row is data: all cells below it are values of the same kind.
pub(super) fn value_in_header<'a>(header: &'a SampleRow, below: &[SampleRow]) -> Option<&'a str> {
    let kinds: Vec<Option<ValueKind>> = header.cells.iter().map(|cell| value_kind(cell)).collect();
    // Under a series of years, some column may have numbers that look like years.
    let has_one_year = kinds.iter().filter(|kind| **kind == Some(ValueKind::Year)).count() == 1;
    let is_value = |position: usize, kind: ValueKind| {
        let mut cells = below.iter().filter_map(|row| row.cell(position)).peekable();
        let has_evidence = cells.peek().is_some() || below.is_empty() && position == 0;
        has_evidence
            && (kind != ValueKind::Year || has_one_year)
            && cells
                .all(|cell| value_kind(cell) == Some(kind) || CellKind::classify(cell) == CellKind::Missing)
    };
    let position =
        kinds.iter().enumerate().position(|(at, kind)| kind.is_some_and(|kind| is_value(at, kind)))?;
    header.cell(position)
}

/// Returns how many of the rows are a preamble, such as the lines `Account;Giro` and `Period;March` of a bank
/// statement: labelled rows that are narrower than the header below them.
pub(super) fn preamble_rows(rows: &[SampleRow]) -> usize {
    let mut width = 0;
    for (position, row) in rows.iter().enumerate() {
        let (preamble, rest) = rows.split_at(position);
        if position > 0 && row.width() > width && ends_preamble(preamble, rest) {
            return if may_be_table(preamble) { 0 } else { position };
        }
        if !row.cell(0).is_some_and(is_name) {
            break;
        }
        width = width.max(row.width());
    }
    0
}

/// Returns whether the rows of a preamble could also be a header with its data, which must not be skipped.
fn may_be_table(preamble: &[SampleRow]) -> bool {
    let is_plain = |row: &&SampleRow| !row.cell(0).is_some_and(|label| label.ends_with(':'));
    let is_like_label = |row: &SampleRow| {
        row.width() <= 2 && !row.cell(0).is_some_and(|label| label.starts_with(char::is_lowercase))
    };
    let mut plain = preamble.iter().filter(is_plain);
    preamble.len() > 1 && (plain.clone().count() > PLAIN_LABELS_MAX || !plain.all(is_like_label))
}

/// Returns whether rows with one cell each look like a table: they are single words, or have equally many of another
/// delimiter.
pub(super) fn are_titles_a_table(titles: &[SampleRow], delimiters: &[u8]) -> bool {
    let texts = || titles.iter().filter_map(|row| row.cell(0));
    let has_columns = |delimiter: &u8| {
        let mut counts = texts().map(|text| text.matches(char::from(*delimiter)).count());
        counts.next().is_some_and(|first| first > 0 && counts.all(|count| count == first))
    };
    titles.len() >= TABLE_ROWS_MIN
        && (texts().all(|text| !text.contains(char::is_whitespace)) || delimiters.iter().any(has_columns))
}

fn ends_preamble(preamble: &[SampleRow], rest: &[SampleRow]) -> bool {
    let (Some(first), Some((header, below))) = (preamble.first(), rest.split_first()) else { return false };
    let names_column = |cell: &String| {
        is_name(cell) || header.follows_empty_line && CellKind::classify(cell) == CellKind::Year
    };
    let is_header = header.cells.iter().take(header.width()).all(names_column)
        // Otherwise two files were concatenated, and the second has more columns.
        && header.cell(0) != first.cell(0)
        && 2 * below.iter().filter(|row| row.cells.len() == header.cells.len()).count() > below.len();
    let is_value = |cell: &str| !is_name(cell);
    let has_column_of_values =
        (0..header.width()).any(|position| below.iter().all(|row| row.cell(position).is_some_and(is_value)));
    // Without an empty line, the first row is the header if the others fit under it.
    let fits_first_row = header.width() <= first.cells.len();
    is_header
        && if header.follows_empty_line {
            has_column_of_values || !fits_first_row
        } else {
            has_column_of_values && !fits_first_row && below.len() > 1
        }
}

fn is_name(cell: &str) -> bool {
    CellKind::classify(cell) == CellKind::Text && !cell.is_empty() && value_kind(cell).is_none()
}

fn value_kind(cell: &str) -> Option<ValueKind> {
    let is_uuid = || {
        cell.split('-').map(str::len).eq([8, 4, 4, 4, 12])
            && cell.bytes().all(|byte| byte == b'-' || byte.is_ascii_hexdigit())
    };
    let is_email = || cell.split_once('@').is_some_and(|(user, host)| !user.is_empty() && host.contains('.'));
    match CellKind::classify(cell) {
        CellKind::Year => Some(ValueKind::Year),
        CellKind::Boolean => Some(ValueKind::Boolean),
        CellKind::Formatted if cell.split('-').map(str::len).eq([4, 2]) => Some(ValueKind::Month),
        CellKind::Formatted if cell.contains(['$', '€', '£']) => Some(ValueKind::Money),
        _ if Date::parse(cell).is_some() => Some(ValueKind::Date),
        _ if is_time_of_day(cell) => Some(ValueKind::TimeOfDay),
        _ if cell.parse::<IpAddr>().is_ok() || cell.contains("://") || is_email() => Some(ValueKind::Address),
        _ => is_uuid().then_some(ValueKind::Uuid),
    }
}
