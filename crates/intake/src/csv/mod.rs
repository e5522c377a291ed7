//! Converts each row of CSV, as spreadsheets export it, into a JSON object.

mod cell;
mod column;
mod conversion;
mod date;
mod dates;
mod dialect;
mod dump;
mod header;
mod kinds;
mod notes;
mod numbers;
mod representatives;
mod row;
mod sharing;
mod types;

use std::borrow::Cow;
use std::collections::HashSet;

use crate::csv::cell::CellKind;
use crate::csv::column::Column;
use crate::csv::conversion::{Conversion, Converted, loses_zeros};
use crate::csv::dialect::{Dialect, is_column_name};
use crate::csv::row::{RowReader, has_line_end};
pub use crate::csv::types::{ColumnTypes, Declaration, StoredType};
use crate::error::{Error, invalid_encoding};
use crate::export::Export;
use crate::format::CsvOptions;
use crate::json_string::push_json_string;
use crate::window::Window;

/// Labels that spreadsheets use for a final totals row.
const TOTAL_LABELS: [&str; 5] = ["total", "totals", "grand total", "sum", "summe"];

/// The maximum number of characters of a title that a warning quotes.
const TITLE_CHARS_MAX: usize = 120;

/// JSON needs at most so many bytes for a byte of a name or a cell, and so many around them.
const JSON_BYTES_PER_BYTE: usize = 6;
const JSON_BYTES_PER_CELL: usize = 32;

#[derive(Clone, Debug)]
pub(crate) struct CsvReader {
    rows: RowReader,
    /// The header cells before empty and duplicate names are replaced. Used to detect repeated headers in concatenated
    /// files.
    header: Vec<String>,
    types: ColumnTypes,
    /// For each column, its key as JSON and its conversion. Empty while `types` may have changed since.
    writers: Vec<(Vec<u8>, Conversion)>,
    /// The most bytes that a record has besides those of its cells.
    overhead_bytes: usize,
    /// The rows above the header, as a warning quotes them.
    titles: Vec<String>,
    /// The first line with fewer cells than the header, and the first that repeats the header.
    first_short_line: Option<u64>,
    first_repeated_header_line: Option<u64>,
    /// The fewest cells that the header or a row has had.
    cells_min: usize,
    /// The line of a last row that has fewer, and no line break.
    pub(crate) cut_line: Option<u64>,
    /// Whether a file with one column has an empty line, which is how it would write NULL.
    has_empty_line: bool,
    /// The position of the first column whose name is also one of its values.
    name_among_values: Option<usize>,
    /// The line number of the most recent row, if its first cell is a label that spreadsheets use for a final totals
    /// row.
    total_line: Option<u64>,
    /// Whether the header has a space after each delimiter. If so, values are trimmed.
    is_padded: bool,
    record: Vec<u8>,
}

/// Splits rows that a [`CsvReader`] has read before.
#[derive(Debug)]
pub(crate) struct CellSplitter {
    rows: RowReader,
    names: Vec<String>,
}

impl CellSplitter {
    pub(crate) fn split(&mut self, row: &[u8], mut visit: impl FnMut(&[u8], &[u8])) {
        if self.rows.advance(&mut Window::new(Box::new(row), row.len())) == Ok(true) {
            for (name, cell) in self.names.iter().zip(self.rows.cells()) {
                visit(name.as_bytes(), cell);
            }
        }
    }
}

/// Returns whether input of an unknown format is CSV. Blocks for a second line only if the first looks like a header.
pub(crate) fn looks_like_csv(window: &mut Window<'_>) -> bool {
    let head = window.buffered().trim_ascii_start();
    let mut lines = head.split(|byte| b"\r\n".contains(byte)).filter(|line| !line.is_empty());
    let first = String::from_utf8_lossy(lines.next().unwrap_or_default());
    let names: Vec<&str> = first.split([',', ';', '\t', '|']).collect();
    let is_candidate =
        lines.next().is_some() || names.len() > 1 && names.iter().all(|name| is_column_name(name));
    declared_delimiter(head).is_some()
        || is_candidate && Dialect::detect(window, None, &CsvOptions::default()).is_likely_csv()
}

impl CsvReader {
    /// Creates a reader, and consumes the input up to the end of the header row.
    pub(crate) fn open(window: &mut Window<'_>, options: &CsvOptions) -> Result<CsvReader, Error> {
        let in_file = declared_delimiter(window.buffered());
        if let Some(delimiter) = in_file {
            RowReader::new(delimiter, None).advance(window)?;
        }
        let dialect = Dialect::detect(window, options.delimiter.or(in_file), options);
        if dialect.is_header_ambiguous {
            return Err(Error::Malformed(format!(
                "line {}: the first row has one cell, but the following rows have several: remove it if it is a \
                 title; otherwise name all columns, quote cells that contain {:?}, or put each table in its own \
                 file; `loghold append` has --skip, --header and --delimiter",
                window.line(),
                char::from(dialect.delimiter)
            )));
        }

        let is_dump = dump::is_dump(window.buffered(), dialect.delimiter, options.escape);
        let mut rows =
            if is_dump { RowReader::for_dump() } else { RowReader::new(dialect.delimiter, options.escape) };
        let mut titles = Vec::new();
        for _ in 0..dialect.title_rows {
            rows.advance(window)?;
            titles.push(quoted_title(&texts(&rows)?, dialect.delimiter));
        }

        let mut header = Vec::new();
        let mut is_padded = false;
        if (options.has_header || options.columns.is_empty()) && rows.advance(window)? {
            is_padded =
                rows.cells().nth(1).is_some() && rows.cells().skip(1).all(|name| name.starts_with(b" "));
            header = texts(&rows)?.iter().map(|name| name.trim().to_owned()).collect();
        }
        if !options.has_header {
            ensure_header(&header, &dialect, rows.line)?;
        }
        rows.first_blank_row_line = None;

        let given = if options.columns.is_empty() { &header } else { &options.columns };
        let names = distinct_names(given);
        let export = Export::of_names(&names);
        let overhead_bytes =
            names.iter().map(|name| JSON_BYTES_PER_BYTE * name.len() + JSON_BYTES_PER_CELL).sum();
        let mut columns = Vec::new();
        for (name, original) in names.into_iter().zip(given) {
            let mut column = Column::new(name, original.is_empty());
            column.is_system = export.as_ref().is_some_and(|export| export.is_system(&column.name));
            columns.push(column);
        }

        Ok(CsvReader {
            rows,
            cells_min: columns.len(),
            cut_line: None,
            types: ColumnTypes::new(columns, dialect.delimiter),
            writers: Vec::new(),
            overhead_bytes,
            header,
            titles,
            first_short_line: None,
            first_repeated_header_line: None,
            has_empty_line: false,
            name_among_values: None,
            total_line: None,
            is_padded,
            record: Vec::new(),
        })
    }

    pub(crate) fn export(&self) -> Option<Export> {
        Export::of_names(&self.types.columns.iter().map(|column| column.name.clone()).collect::<Vec<_>>())
    }

    pub(crate) fn cell_splitter(&self) -> CellSplitter {
        let names = self.types.columns.iter().map(|column| column.name.clone()).collect();
        CellSplitter { rows: self.rows.clone(), names }
    }

    pub(crate) fn column_types(&self) -> &ColumnTypes {
        &self.types
    }

    /// Adopts the column types and names from an earlier read of the same input, if that found as many columns.
    pub(crate) fn adopt_column_types(&mut self, types: ColumnTypes) {
        if self.types.columns.len() == types.columns.len() {
            self.types = types;
            self.writers.clear();
        }
    }

    pub(crate) fn next(&mut self, window: &mut Window<'_>) -> Result<Option<&[u8]>, Error> {
        Ok(self.advance(window, 0)?.then_some(&self.record))
    }

    /// Like [`CsvReader::next`], but converts a row only if its record may be too large. Returns whether there is a row.
    pub(crate) fn check(&mut self, window: &mut Window<'_>) -> Result<bool, Error> {
        self.advance(window, window.record_bytes_max())
    }

    /// Reads the next row. Converts it unless its record is sure to have fewer than `unconverted_bytes`.
    fn advance(&mut self, window: &mut Window<'_>, unconverted_bytes: usize) -> Result<bool, Error> {
        let width = self.types.columns.len();
        while self.rows.advance(window)? {
            let mut cells = texts(&self.rows)?;
            let line = self.rows.line;
            self.has_empty_line |= width == 1 && self.rows.follows_empty_line;
            if self.is_padded {
                cells = cells.iter().map(|cell| cell.trim().to_owned().into()).collect();
            }

            let trimmed = cells.iter().map(|cell| trim(cell.trim_start_matches('\u{feff}')));
            if self.header.len() > 1 && trimmed.eq(self.header.iter().map(String::as_str)) {
                self.first_repeated_header_line.get_or_insert(line);
                continue;
            }
            if cells.iter().skip(width).any(|cell| !cell.trim().is_empty()) {
                return Err(Error::Malformed(format!(
                    "line {line}: the row has {} cells, but the header has {width}: quote cells that contain {:?}, \
                     name the other columns, remove any lines above the header, or put each table in its own file; \
                     `loghold append` has --header --columns NAMES for more names, and --skip",
                    cells.len(),
                    char::from(self.types.locale.delimiter)
                )));
            }
            if cells.len() < width {
                self.first_short_line.get_or_insert(line);
                self.cut_line =
                    (cells.len() < self.cells_min && !has_line_end(window.record())).then_some(line);
                self.cells_min = self.cells_min.min(cells.len());
            }

            // An earlier pass has seen all rows of a complete survey.
            if !self.types.is_complete {
                let position = observe(&mut self.types, &cells, window.record(), line);
                self.name_among_values = self.name_among_values.or(position);
                self.writers.clear();
                let is_total = |label: &str| TOTAL_LABELS.iter().any(|word| label.eq_ignore_ascii_case(word));
                self.total_line = cells.first().is_some_and(|cell| is_total(trim(cell))).then_some(line);
            }

            if JSON_BYTES_PER_BYTE * window.record().len() + self.overhead_bytes < unconverted_bytes {
                return Ok(true);
            }
            if self.writers.is_empty() {
                self.writers.extend(self.types.columns.iter().map(|column| writer_of(column, &self.types)));
            }
            write_object(&mut self.record, &self.writers, window.record(), &cells);
            window.check(self.record.len())?;
            return Ok(true);
        }

        self.has_empty_line |= width == 1 && self.rows.follows_empty_line;
        self.types.is_complete = true;
        Ok(false)
    }

    pub(crate) fn warnings(&self) -> Vec<String> {
        let mut warnings = Vec::new();
        if !self.titles.is_empty() {
            let count = self.titles.len();
            let titles = self.titles.join(", ");
            warnings.push(format!("rows above the header are skipped as titles: {count} ({titles})"));
        }
        if let Some(column) = self.name_among_values.and_then(|position| self.types.columns.get(position)) {
            warnings.push(format!(
                "the first row is used as the header, although {:?} is also a value of its column; `loghold append` \
                 has --columns",
                column.name
            ));
        }

        if let Some(line) = self.rows.first_unquoted_line {
            warnings.push(format!("line {line} is the first with a stray quote, which is kept as text"));
        }
        if let Some(line) = self.rows.first_suspect_quote_line {
            warnings.push(format!(
                "a quoted cell in line {line} spans lines that look like rows, and they are read as one record"
            ));
        }

        if let Some(line) = self.total_line {
            warnings.push(format!("line {line} looks like a total, but is loaded as an ordinary record"));
        }
        if let Some(line) = self.first_short_line {
            warnings.push(format!("line {line} is the first with fewer cells than the header"));
        }
        if let Some(line) = self.first_repeated_header_line {
            warnings.push(format!("line {line} repeats the header, and such rows are skipped"));
        }
        if let Some(line) = self.rows.first_blank_row_line {
            warnings.push(format!(
                "line {line} is the first row with only empty cells, and such rows are skipped"
            ));
        } else if self.has_empty_line {
            warnings.push(
                "empty lines are skipped, although they may stand for NULL in the only column".to_owned(),
            );
        }
        warnings
    }
}

/// Fails if the first row is data, or is not split into its cells.
fn ensure_header(header: &[String], dialect: &Dialect, line: u64) -> Result<(), Error> {
    let number = header.iter().find(|name| CellKind::classify(name).is_data());
    let value = dialect.value_in_header.as_ref().map(|value| format!("the value {value:?}"));
    if let Some(value) = number.map(|number| format!("the number {number}")).or(value) {
        return Err(Error::Malformed(format!(
            "line {line}: the first row must name the columns, but it contains {value}: add a header; `loghold append` \
             has --columns NAMES for a file without one, and --header if this is one"
        )));
    }
    match header {
        [name]
            if name.contains(|letter: char| letter.is_ascii_control() && !letter.is_ascii_whitespace()) =>
        {
            Err(Error::Malformed(format!(
                "line {line}: the only column is named {name:?}: if that has a delimiter, use `loghold append \
                 --delimiter`, as in --delimiter '\\x01'"
            )))
        }
        [name] if name.starts_with('#') && name.len() > 1 => Err(Error::Malformed(format!(
            "line {line}: the only column is named {name:?}, which looks like a comment: use `loghold append` with \
             --skip LINES and --columns NAMES, or with --header"
        ))),
        _ => Ok(()),
    }
}

/// Adds the cells of a `row` to the survey. Returns the position of a cell that equals the name of its column.
fn observe(types: &mut ColumnTypes, cells: &[Cow<'_, str>], row: &[u8], line: u64) -> Option<usize> {
    let mut affects_locale = false;
    let mut name_among_values = None;
    for (position, (column, cell)) in types.columns.iter_mut().zip(cells).enumerate() {
        let text = trim(cell);
        if text.is_empty() || column.is_system {
            continue;
        }
        affects_locale |= column.observe(text, line);
        column.has_quoted_zeros = column.has_quoted_zeros || (loses_zeros(text) && is_quoted(row, text));
        if text == column.name && CellKind::classify(text) == CellKind::Text {
            name_among_values.get_or_insert(position);
        }
    }
    if affects_locale {
        types.update_locale();
    }
    name_among_values
}

/// Like [`str::trim`], and faster for the usual cell without white space at its ends.
#[inline]
fn trim(cell: &str) -> &str {
    match cell.as_bytes() {
        [first, .., last] if first.is_ascii_graphic() && last.is_ascii_graphic() => cell,
        _ => cell.trim(),
    }
}

/// Returns whether a row has a cell with this text in quotes.
fn is_quoted(row: &[u8], text: &str) -> bool {
    let is_opening = |at: usize| row.get(at + 1..).and_then(|rest| rest.strip_prefix(text.as_bytes()));
    memchr::memchr_iter(b'"', row).filter_map(is_opening).any(|rest| rest.starts_with(b"\""))
}

fn writer_of(column: &Column, types: &ColumnTypes) -> (Vec<u8>, Conversion) {
    let mut key = Vec::new();
    push_json_string(&mut key, column.name.as_bytes());
    key.push(b':');
    (key, Conversion::of(column, types.locale))
}

/// Returns the delimiter that a first line such as `sep=;` declares, which is an Excel convention.
fn declared_delimiter(head: &[u8]) -> Option<u8> {
    match head {
        [b's', b'e', b'p', b'=', delimiter, b'\r' | b'\n', ..]
        | [b'"', b's', b'e', b'p', b'=', delimiter, b'"', b'\r' | b'\n', ..] => Some(*delimiter),
        _ => None,
    }
}

fn quoted_title(cells: &[Cow<'_, str>], delimiter: u8) -> String {
    let delimiter = char::from(delimiter);
    let text = cells.join(delimiter.to_string().as_str());
    let mut chars = text.trim_end_matches(delimiter).chars();
    let shown: String = chars.by_ref().take(TITLE_CHARS_MAX).collect();
    format!("{shown:?}{}", if chars.next().is_some() { "…" } else { "" })
}

fn texts(rows: &RowReader) -> Result<Vec<Cow<'_, str>>, Error> {
    rows.texts().ok_or_else(|| invalid_encoding(rows.line))
}

/// Makes the column names unique: an unnamed column becomes `column_3`, and a duplicate becomes `name_2`.
fn distinct_names(header: &[String]) -> Vec<String> {
    let originals: HashSet<&String> = header.iter().collect();
    let mut taken = HashSet::new();
    let name_of = |(position, original): (usize, &String)| {
        let base = if original.is_empty() { format!("column_{position}") } else { original.clone() };
        // Try the suffixes `_2` to `_9`, then count up from the column's position, which earlier duplicates are
        // unlikely to have used. Counting on from 10 would take quadratic time if many columns have the same name.
        let numbers = (2..10).chain(position.max(10)..);
        let mut names = std::iter::once(base.clone()).chain(numbers.map(|number| format!("{base}_{number}")));
        names
            .find(|name| (name == original || !originals.contains(name)) && taken.insert(name.clone()))
            .unwrap_or(base)
    };
    (1..).zip(header).map(name_of).collect()
}

fn write_object(record: &mut Vec<u8>, writers: &[(Vec<u8>, Conversion)], row: &[u8], cells: &[Cow<'_, str>]) {
    record.clear();
    record.push(b'{');
    for ((key, conversion), cell) in writers.iter().zip(cells) {
        let trimmed = trim(cell);
        let start = record.len();
        // Spaces pad a cell, unless they are in quotes.
        let is_text = || !cell.is_empty() && *conversion == Conversion::AsWritten && is_quoted(row, cell);
        if trimmed.is_empty() && !is_text() {
            continue;
        }
        if start > 1 {
            record.push(b',');
        }
        record.extend_from_slice(key);
        match conversion.write(trimmed, || is_quoted(row, trimmed), record) {
            Converted::Written => {}
            Converted::Empty => record.truncate(start),
            Converted::Unchanged => push_json_string(record, cell.as_bytes()),
        }
    }
    record.push(b'}');
}
