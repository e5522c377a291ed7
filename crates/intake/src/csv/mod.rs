//! Converts each row of CSV, as spreadsheets export it, into a JSON object.

mod cell;
mod column;
mod date;
mod dates;
mod dialect;
mod header;
mod kinds;
mod notes;
mod numbers;
mod row;
mod sharing;
mod types;

use std::borrow::Cow;
use std::collections::HashSet;

use encoding_rs::WINDOWS_1252;

use crate::csv::cell::{CellKind, write_number};
use crate::csv::column::Column;
use crate::csv::dialect::{Dialect, is_column_name};
use crate::csv::kinds::JsonType;
use crate::csv::row::RowReader;
pub use crate::csv::types::{ColumnTypes, Declaration, StoredType};
use crate::error::{Error, invalid_utf8_warning};
use crate::json_string::push_json_string;
use crate::window::Window;

/// Labels that spreadsheets use for a final totals row.
const TOTAL_LABELS: [&str; 5] = ["total", "totals", "grand total", "sum", "summe"];

/// The maximum number of characters of a title that a warning quotes.
const TITLE_CHARS_MAX: usize = 120;

#[derive(Debug)]
pub(crate) struct CsvReader {
    rows: RowReader,
    /// The header cells before empty and duplicate names are replaced. Used to detect repeated headers in concatenated
    /// files.
    header: Vec<String>,
    types: ColumnTypes,
    charset: Charset,
    /// The rows above the header, as a warning quotes them.
    titles: Vec<String>,
    /// The first line with fewer cells than the header, and the first that repeats the header.
    first_short_line: Option<u64>,
    first_repeated_header_line: Option<u64>,
    first_invalid_utf8_line: Option<u64>,
    /// The position of the first column whose name is also one of its values.
    name_among_values: Option<usize>,
    /// The line number of the most recent row, if its first cell is a label that spreadsheets use for a final totals
    /// row.
    total_line: Option<u64>,
    /// Whether the header has a space after each delimiter. If so, values are trimmed.
    is_padded: bool,
    record: Vec<u8>,
}

/// The encoding detected from the non-ASCII cells so far.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Charset {
    Undetermined,
    Utf8,
    Windows1252,
}

/// Returns whether input of an unknown format is CSV. Blocks for a second line only if the first looks like a header.
pub(crate) fn looks_like_csv(window: &mut Window<'_>) -> bool {
    let head = window.buffered().trim_ascii_start();
    let mut lines = head.split(|byte| b"\r\n".contains(byte)).filter(|line| !line.is_empty());
    let first = String::from_utf8_lossy(lines.next().unwrap_or_default());
    let names: Vec<&str> = first.split([',', ';', '\t', '|']).collect();
    let is_candidate =
        lines.next().is_some() || names.len() > 1 && names.iter().all(|name| is_column_name(name));
    declared_delimiter(head).is_some() || is_candidate && Dialect::detect(window, None).is_likely_csv()
}

impl CsvReader {
    /// Creates a reader, and consumes the input up to the end of the header row.
    pub(crate) fn open(window: &mut Window<'_>) -> Result<CsvReader, Error> {
        let declared = declared_delimiter(window.buffered());
        let mut rows = declared.map(RowReader::new);
        if let Some(rows) = &mut rows {
            rows.advance(window)?;
        }
        let dialect = Dialect::detect(window, declared);
        if dialect.is_header_ambiguous {
            return Err(Error::Malformed(format!(
                "line 1: the first row has one cell, but the following rows have several: remove it if it is a \
                 title; otherwise name all columns, quote cells that contain {:?}, or put each table in its own \
                 file",
                char::from(dialect.delimiter)
            )));
        }
        let mut rows = rows.unwrap_or_else(|| RowReader::new(dialect.delimiter));
        let mut titles = Vec::new();
        for _ in 0..dialect.title_rows {
            rows.advance(window)?;
            titles.push(quoted_title(&rows, dialect.delimiter));
        }
        let mut charset = Charset::Undetermined;
        let mut header = Vec::new();
        let mut is_padded = false;
        if rows.advance(window)? {
            is_padded =
                rows.cells().nth(1).is_some() && rows.cells().skip(1).all(|name| name.starts_with(b" "));
            header = decode(&rows, &mut charset).0.iter().map(|name| name.trim().to_owned()).collect();
        }
        if let Some(value) = header.iter().find(|name| CellKind::classify(name).is_data()) {
            return Err(Error::Malformed(format!(
                "line {}: the first row must name the columns, but it contains the number {value}: add a header",
                rows.line
            )));
        }
        if let Some(value) = dialect.value_in_header {
            return Err(Error::Malformed(format!(
                "line {}: the first row must name the columns, but it contains the value {value:?}: add a header",
                rows.line
            )));
        }
        let names = distinct_names(&header).into_iter().zip(&header);
        let columns = names.map(|(name, original)| Column::new(name, original.is_empty())).collect();
        Ok(CsvReader {
            rows,
            types: ColumnTypes::new(columns, dialect.delimiter),
            header,
            charset,
            titles,
            first_short_line: None,
            first_repeated_header_line: None,
            first_invalid_utf8_line: None,
            name_among_values: None,
            total_line: None,
            is_padded,
            record: Vec::new(),
        })
    }

    pub(crate) fn column_types(&self) -> &ColumnTypes {
        &self.types
    }

    /// Adopts the column types that an earlier read of the same input inferred, if that read found the same column
    /// names.
    pub(crate) fn adopt_column_types(&mut self, types: ColumnTypes) {
        if self.types.has_same_header(&types) {
            self.types = types;
        }
    }

    pub(crate) fn next(&mut self, window: &mut Window<'_>) -> Result<Option<&[u8]>, Error> {
        while self.rows.advance(window)? {
            let (mut cells, is_lossy) = decode(&self.rows, &mut self.charset);
            let line = self.rows.line;
            if self.is_padded {
                cells = cells.iter().map(|cell| cell.trim().to_owned().into()).collect();
            }
            let trimmed = cells.iter().map(|cell| cell.trim_start_matches('\u{feff}').trim());
            if self.header.len() > 1 && trimmed.eq(self.header.iter().map(String::as_str)) {
                self.first_repeated_header_line.get_or_insert(line);
                continue;
            }
            if cells.iter().skip(self.header.len()).any(|cell| !cell.trim().is_empty()) {
                return Err(Error::Malformed(format!(
                    "line {line}: the row has {} cells, but the header has {}: quote cells that contain {:?}, \
                     name the other columns, remove any lines above the header, or put each table in its own file",
                    cells.len(),
                    self.header.len(),
                    char::from(self.types.locale.delimiter)
                )));
            }
            if cells.len() < self.header.len() {
                self.first_short_line.get_or_insert(line);
            }
            let mut affects_locale = false;
            for (position, (column, cell)) in self.types.columns.iter_mut().zip(&cells).enumerate() {
                let text = cell.trim();
                affects_locale |= !text.is_empty() && column.observe(cell, line);
                if text == column.name && CellKind::classify(text) == CellKind::Text {
                    self.name_among_values.get_or_insert(position);
                }
            }
            if affects_locale {
                self.types.update_locale();
            }
            let is_total =
                |cell: &Cow<'_, str>| TOTAL_LABELS.iter().any(|word| cell.trim().eq_ignore_ascii_case(word));
            self.total_line = cells.first().is_some_and(is_total).then_some(line);
            // If decoding the row replaced invalid UTF-8 with U+FFFD, write strings from the undecoded cells, so that
            // the record keeps the original bytes.
            let raw_cells = self
                .rows
                .cells()
                .map(|cell| is_lossy.then(|| if self.is_padded { cell.trim_ascii() } else { cell }));
            if is_lossy {
                self.first_invalid_utf8_line.get_or_insert(line);
            }
            write_object(&mut self.record, &self.types, cells.iter().map(AsRef::as_ref).zip(raw_cells));
            window.check(self.record.len())?;
            return Ok(Some(&self.record));
        }
        self.types.is_complete = true;
        Ok(None)
    }

    pub(crate) fn warnings(&self) -> Vec<String> {
        let mut warnings = Vec::new();
        if !self.titles.is_empty() {
            let (count, titles) = (self.titles.len(), self.titles.join(", "));
            warnings.push(format!("rows above the header are skipped as titles: {count} ({titles})"));
        }
        if self.charset == Charset::Windows1252 {
            warnings.push("the text is not in UTF-8, and is read as Windows-1252".to_owned());
        }
        if let Some(line) = self.first_invalid_utf8_line {
            warnings.push(invalid_utf8_warning(line));
        }
        if let Some(column) = self.name_among_values.and_then(|position| self.types.columns.get(position)) {
            warnings.push(format!(
                "the first row is used as the header, although {:?} is also a value of its column",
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
        warnings
    }
}

/// Returns the delimiter that a first line such as `sep=;` declares, which is an Excel convention.
fn declared_delimiter(head: &[u8]) -> Option<u8> {
    match head {
        [b's', b'e', b'p', b'=', delimiter, b'\r' | b'\n', ..]
        | [b'"', b's', b'e', b'p', b'=', delimiter, b'"', b'\r' | b'\n', ..] => Some(*delimiter),
        _ => None,
    }
}

fn quoted_title(rows: &RowReader, delimiter: u8) -> String {
    let delimiter = char::from(delimiter);
    let text = decode(rows, &mut Charset::Undetermined).0.join(delimiter.to_string().as_str());
    let mut chars = text.trim_end_matches(delimiter).chars();
    let shown: String = chars.by_ref().take(TITLE_CHARS_MAX).collect();
    format!("{shown:?}{}", if chars.next().is_some() { "…" } else { "" })
}

/// Decodes the cells of the current row as UTF-8 or Windows-1252. Also returns whether invalid bytes were replaced with
/// U+FFFD.
fn decode<'a>(rows: &'a RowReader, charset: &mut Charset) -> (Vec<Cow<'a, str>>, bool) {
    if let Ok(cells) =
        rows.cells().map(|cell| str::from_utf8(cell).map(Cow::from)).collect::<Result<Vec<_>, _>>()
    {
        if *charset == Charset::Undetermined && !cells.iter().all(|cell| cell.is_ascii()) {
            *charset = Charset::Utf8;
        }
        return (cells, false);
    }
    let chunks = || rows.cells().flat_map(<[u8]>::utf8_chunks);
    let multibyte_chars =
        chunks().flat_map(|chunk| chunk.valid().chars()).filter(|ch| !ch.is_ascii()).count();
    if *charset == Charset::Utf8
        || multibyte_chars > chunks().filter(|chunk| !chunk.invalid().is_empty()).count()
    {
        return (rows.cells().map(String::from_utf8_lossy).collect(), true);
    }
    *charset = Charset::Windows1252;
    (rows.cells().map(|cell| WINDOWS_1252.decode_without_bom_handling(cell).0).collect(), false)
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

fn write_object<'c>(
    record: &mut Vec<u8>,
    types: &ColumnTypes,
    cells: impl Iterator<Item = (&'c str, Option<&'c [u8]>)>,
) {
    let quote = |record: &mut Vec<u8>, text: &str| {
        serde_json::to_writer(record, text).expect("a string can be written to memory");
    };
    record.clear();
    record.push(b'{');
    for (column, (cell, raw)) in types.columns.iter().zip(cells) {
        let kind = column.json_type(types.locale);
        let trimmed = cell.trim();
        if trimmed.is_empty()
            || column.omits_missing(kind, types.locale) && CellKind::classify(trimmed) == CellKind::Missing
        {
            continue;
        }
        if record.len() > 1 {
            record.push(b',');
        }
        quote(record, &column.name);
        record.push(b':');
        match kind {
            JsonType::Number(decimal) => write_number(record, trimmed, decimal),
            JsonType::Boolean => record.extend(trimmed.bytes().map(|byte| byte.to_ascii_lowercase())),
            JsonType::Text if column.sends_dates() => quote(record, trimmed),
            JsonType::Text if let Some(raw) = raw => push_json_string(record, raw),
            JsonType::Text => quote(record, cell),
        }
    }
    record.push(b'}');
}
