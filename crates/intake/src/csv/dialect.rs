//! Detects the delimiter and the header row of CSV from its first rows.

use crate::csv::cell::Cell;
use crate::csv::row::Rows;
use crate::window::Window;

/// The candidate delimiters. The last one wins a tie, because cells contain commas more often than tabs.
const DELIMITERS: [u8; 4] = [b'|', b',', b';', b'\t'];

/// The number of rows that are sampled, and how many of them may be title rows above the header.
const ROWS_MAX: usize = 32;
const TITLES_MAX: usize = 10;

/// During format detection, a cell with more bytes or words than this counts as prose, and not as a column name.
const NAME_BYTES_MAX: usize = 64;
const NAME_WORDS_MAX: usize = 5;

#[derive(Debug)]
pub(super) struct Dialect {
    pub(super) delimiter: u8,
    /// The number of non-empty title rows above the header.
    pub(super) titles: usize,
    /// Whether the first row could be either the header or a title, because no row below has a number that would tell
    /// names from values.
    pub(super) is_in_doubt: bool,
    header: Vec<String>,
    /// How many of the rows below the header have as many cells as it has, and how many do not.
    fitting: usize,
    unfitting: usize,
}

impl Dialect {
    /// Detects the dialect. Blocks until two lines have arrived, and samples whatever else is available by then.
    pub(super) fn find(window: &mut Window<'_>) -> Dialect {
        window.look(|head| lines(head) >= 2);
        // A read that fills the buffer suggests that more input is available without blocking.
        while lines(window.ahead()) < ROWS_MAX && window.is_full() && window.fill() {}
        let mut sample = window.ahead();
        if window.is_full()
            && let Some(end) = sample.iter().rposition(|byte| b"\r\n".contains(byte))
        {
            sample = sample.get(..end).unwrap_or_default();
        }
        let candidates = DELIMITERS.into_iter().filter_map(|delimiter| Dialect::with(sample, delimiter));
        let best = candidates.max_by_key(|dialect| (dialect.fitting + 1, dialect.header.len()));
        best.unwrap_or(Dialect::plain(b','))
    }

    /// Returns the dialect of a file whose first row is the header.
    pub(super) fn plain(delimiter: u8) -> Dialect {
        Dialect { delimiter, titles: 0, is_in_doubt: false, header: Vec::new(), fitting: 0, unfitting: 0 }
    }

    /// Returns whether input of an unknown format is CSV beyond reasonable doubt.
    pub(super) fn is_convincing(&self) -> bool {
        !self.is_in_doubt && self.fitting > self.unfitting && self.header.iter().all(|name| is_name(name))
    }

    fn with(head: &[u8], delimiter: u8) -> Option<Dialect> {
        let mut window = Window::new(Box::new(head), head.len());
        let mut rows = Rows::new(delimiter);
        let mut sample: Vec<Vec<String>> = Vec::new();
        while sample.len() < ROWS_MAX && rows.advance(&mut window) == Ok(true) {
            sample.push(rows.cells().map(|cell| String::from_utf8_lossy(cell).trim().to_owned()).collect());
        }
        let titles = sample
            .iter()
            .take(TITLES_MAX + 1)
            .position(|row| row.iter().skip(1).any(|cell| !cell.is_empty()))?;
        let titles = titles + usize::from(has_group_names(sample.get(titles..)?));
        let (header, below) = sample.get(titles..)?.split_first()?;
        let fitting = below.iter().filter(|row| row.len() == header.len()).count();
        let is_in_doubt = titles > 0 && !below.iter().flatten().any(|cell| Cell::of(cell).is_data());
        let dialect = Dialect {
            delimiter,
            titles,
            is_in_doubt,
            header: header.clone(),
            fitting,
            unfitting: below.len() - fitting,
        };
        // Skip title rows only above a plausible header. Otherwise a single-column file would lose all rows before the
        // first one that contains a delimiter.
        let is_header =
            || dialect.fitting > dialect.unfitting && !header.iter().any(|name| Cell::of(name).is_data());
        (titles == 0 || is_header()).then_some(dialect)
    }
}

/// Returns whether a cell could be a column name. Rules out the timestamps, brackets and `key=value` pairs of log
/// lines.
pub(super) fn is_name(cell: &str) -> bool {
    let is_year = Cell::of(cell) == Cell::Year;
    cell.len() <= NAME_BYTES_MAX
        && cell.split_whitespace().count() <= NAME_WORDS_MAX
        && (is_year || !cell.starts_with(|first: char| first.is_ascii_digit() || "[<".contains(first)))
        && !cell.contains([':', '='])
}

/// Returns whether the first row names groups of columns, as merged cells do, and the header comes below it.
fn has_group_names(rows: &[Vec<String>]) -> bool {
    let [groups, header, values, ..] = rows else { return false };
    let gaps = groups.iter().skip(1).filter(|name| name.is_empty()).count();
    gaps >= 2
        && 2 * gaps >= groups.len()
        && header.iter().all(|name| !name.is_empty() && Cell::of(name) == Cell::Text)
        && values.iter().any(|value| Cell::of(value).is_data())
}

fn lines(head: &[u8]) -> usize {
    let mut parts = head.split(|byte| b"\r\n".contains(byte));
    parts.next_back();
    parts.filter(|line| !line.is_empty()).count()
}
