//! Detects the delimiter and the header row of CSV from its first rows.

use crate::csv::cell::CellKind;
use crate::csv::header::{SampleRow, are_titles_a_table, preamble_rows, value_in_header};
use crate::csv::row::RowReader;
use crate::format::CsvOptions;
use crate::window::Window;

/// The candidate delimiters. If several fit the sampled rows equally well, the last in this list wins: a comma is more
/// likely than a tab to be part of a cell's text.
const DELIMITERS: [u8; 4] = *b"|,;\t";

/// The number of rows that are sampled, and how many of them may be title rows above the header.
const SAMPLE_ROWS_MAX: usize = 32;
const TITLE_ROWS_MAX: usize = 10;

/// During format detection, a cell with more bytes or words than this counts as prose, and not as a column name.
const NAME_BYTES_MAX: usize = 64;
const NAME_WORDS_MAX: usize = 5;

#[derive(Debug)]
pub(super) struct Dialect {
    pub(super) delimiter: u8,
    /// The number of non-empty title and preamble rows above the header.
    pub(super) title_rows: usize,
    /// Whether the first row could be either the header or a title, because no row below has a number that would tell
    /// names from values, or because the titles look like a table.
    pub(super) is_header_ambiguous: bool,
    /// A cell that shows that the first row is data, although it is not a number.
    pub(super) value_in_header: Option<String>,
    header: Vec<String>,
    /// How many of the rows below the header have as many cells as it has, and how many do not.
    matching_rows: usize,
    mismatching_rows: usize,
}

impl Dialect {
    /// Detects the delimiter and the header row. Blocks until two lines have arrived, and samples whatever other input
    /// is available by then. `declared` is the delimiter that the user or the file itself names.
    pub(super) fn detect(window: &mut Window<'_>, declared: Option<u8>, options: &CsvOptions) -> Dialect {
        window.fill_until(|head| count_complete_lines(head) >= 2);
        // A read that fills the buffer suggests that more input is available without blocking.
        while count_complete_lines(window.buffered()) < SAMPLE_ROWS_MAX && window.is_full() && window.fill() {
        }
        let mut sample = window.buffered();
        if window.is_full()
            && let Some(end) = sample.iter().rposition(|byte| b"\r\n".contains(byte))
        {
            sample = sample.get(..end).unwrap_or_default();
        }
        if options.has_header || !options.columns.is_empty() {
            let detected =
                || DELIMITERS.into_iter().max_by_key(|delimiter| fit_of(sample, *delimiter, options));
            return Dialect::without_titles(declared.or_else(detected).unwrap_or(b','));
        }
        if let Some(delimiter) = declared {
            let dialect = Dialect::try_delimiter(sample, delimiter, options);
            return dialect
                .filter(|dialect| !dialect.is_header_ambiguous)
                .unwrap_or(Dialect::without_titles(delimiter));
        }
        let candidates =
            DELIMITERS.into_iter().filter_map(|delimiter| Dialect::try_delimiter(sample, delimiter, options));
        let best = candidates.max_by_key(|dialect| (dialect.matching_rows + 1, dialect.header.len()));
        best.unwrap_or(Dialect::without_titles(b','))
    }

    /// Returns the dialect of a file whose first row is the header.
    fn without_titles(delimiter: u8) -> Dialect {
        Dialect {
            delimiter,
            title_rows: 0,
            is_header_ambiguous: false,
            value_in_header: None,
            header: Vec::new(),
            matching_rows: 0,
            mismatching_rows: 0,
        }
    }

    /// Returns whether input of an unknown format is CSV beyond reasonable doubt.
    pub(super) fn is_likely_csv(&self) -> bool {
        !self.is_header_ambiguous
            && self.matching_rows > self.mismatching_rows
            && self.header.iter().all(|name| is_column_name(name))
    }

    fn try_delimiter(head: &[u8], delimiter: u8, options: &CsvOptions) -> Option<Dialect> {
        let sample = sample_rows(head, delimiter, options);
        let titles = sample
            .iter()
            .take(TITLE_ROWS_MAX + 1)
            .position(|row| row.cells.iter().skip(1).any(|cell| !cell.is_empty()))?;
        let rest = sample.get(titles..)?;
        let has_first_table = are_titles_a_table(sample.get(..titles)?, &DELIMITERS);
        let preamble = preamble_rows(rest);
        let titles = titles + if preamble > 0 { preamble } else { usize::from(has_group_names(rest)) };

        let (header, below) = sample.get(titles..)?.split_first()?;
        let fitting = below.iter().filter(|row| row.cells.len() == header.cells.len()).count();
        let has_numbers =
            below.iter().flat_map(|row| &row.cells).any(|cell| CellKind::classify(cell).is_data());
        let is_in_doubt = has_first_table || titles > 0 && preamble == 0 && !has_numbers;
        let dialect = Dialect {
            delimiter,
            title_rows: titles,
            is_header_ambiguous: is_in_doubt,
            value_in_header: value_in_header(header, below).map(str::to_owned),
            header: header.cells.clone(),
            matching_rows: fitting,
            mismatching_rows: below.len() - fitting,
        };

        // Skip title rows only above a plausible header. Otherwise a single-column file would lose all rows before the
        // first one that contains a delimiter.
        let is_header = || {
            dialect.matching_rows > dialect.mismatching_rows
                && !header.cells.iter().any(|name| CellKind::classify(name).is_data())
        };
        (titles == 0 || is_header()).then_some(dialect)
    }
}

fn sample_rows(head: &[u8], delimiter: u8, options: &CsvOptions) -> Vec<SampleRow> {
    let mut window = Window::new(Box::new(head), head.len());
    let mut rows = RowReader::new(delimiter, options.escape);
    let mut sample = Vec::new();
    while sample.len() < SAMPLE_ROWS_MAX && rows.advance(&mut window) == Ok(true) {
        let cells = rows.cells().map(|cell| String::from_utf8_lossy(cell).trim().to_owned()).collect();
        sample.push(SampleRow { cells, follows_empty_line: rows.follows_empty_line });
    }
    sample
}

/// Ranks a delimiter for a file that begins with its header or its data. The usual one wins if none splits the first row.
fn fit_of(head: &[u8], delimiter: u8, options: &CsvOptions) -> (bool, bool, bool, usize, usize, bool) {
    let sample = sample_rows(head, delimiter, options);
    let width = sample.first().map_or(0, |row| row.cells.len());
    let matching = sample.iter().filter(|row| row.cells.len() == width).count();
    let is_split = width > 1;
    // Only the true delimiter shows that a quote in the first row is misplaced.
    (
        width == options.columns.len(),
        is_split,
        sample.is_empty(),
        matching,
        width,
        !is_split && delimiter == b',',
    )
}

/// Returns whether a cell could be a column name. Rules out the timestamps, brackets and `key=value` pairs of log
/// lines.
pub(super) fn is_column_name(cell: &str) -> bool {
    let is_year = CellKind::classify(cell) == CellKind::Year;
    cell.len() <= NAME_BYTES_MAX
        && cell.split_whitespace().count() <= NAME_WORDS_MAX
        && (is_year || !cell.starts_with(|first: char| first.is_ascii_digit() || "[<".contains(first)))
        && !cell.contains([':', '='])
}

/// Returns whether the first row names groups of columns, as merged cells do, and the header comes below it.
fn has_group_names(rows: &[SampleRow]) -> bool {
    let [groups, header, values, ..] = rows else { return false };
    let groups = &groups.cells;
    let header = &header.cells;
    let values = &values.cells;
    let gaps = groups.iter().skip(1).filter(|name| name.is_empty()).count();
    gaps >= 2
        && 2 * gaps >= groups.len()
        && header.iter().all(|name| !name.is_empty() && CellKind::classify(name) == CellKind::Text)
        && values.iter().any(|value| CellKind::classify(value).is_data())
}

fn count_complete_lines(head: &[u8]) -> usize {
    let mut parts = head.split(|byte| b"\r\n".contains(byte));
    parts.next_back();
    parts.filter(|line| !line.is_empty()).count()
}
