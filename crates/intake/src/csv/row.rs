//! Splits CSV into rows and cells. Rejects malformed quoting that a lenient parser would misread.

use std::borrow::Cow;
use std::ops::Range;

use csv_core::{ReadRecordResult, Reader, ReaderBuilder};

use crate::csv::dump;
use crate::error::Error;
use crate::window::{TARGET_BUFFER_BYTES, Window};

/// The maximum number of cells in a row, which equals Excel's column limit.
const CELLS_MAX: usize = 16_384;

const UNCLOSED_QUOTE: &str = "a quote is not closed";
const TEXT_AFTER_QUOTE: &str =
    "a cell continues after its closing quote: write a quote within a cell as \"\"";
const ESCAPED_QUOTE: &str = "a cell continues after a quote that follows a backslash: if that escapes it, use \
     `loghold append --escape '\\'`";

const UNKNOWN_ESCAPE: &str = "with --escape, tab-separated text is read as a dump of PostgreSQL or ClickHouse, but \
     this backslash begins none of their escapes: omit the option, or export the table with commas";

#[derive(Debug)]
pub(super) struct RowReader {
    parser: Reader,
    delimiter: u8,
    escape: Option<u8>,
    /// Whether quotes are text, and all cells have escapes.
    is_dump: bool,
    /// The cells of the current row, with `gap` bytes between them. `ends` has the end offset of each.
    bytes: Vec<u8>,
    ends: Vec<usize>,
    gap: usize,
    cell_count: usize,
    /// The line on which the current row begins.
    pub(super) line: u64,
    /// Whether there is a blank row between the current row and the previous one.
    pub(super) follows_empty_line: bool,
    /// The first line that was skipped although it has delimiters or quotes.
    pub(super) first_blank_row_line: Option<u64>,
    /// The first line whose quotes were kept as text, and the first with a quoted cell that seems to contain rows.
    pub(super) first_unquoted_line: Option<u64>,
    pub(super) first_suspect_quote_line: Option<u64>,
    /// The number of cells in the previous row that was not blank.
    previous_cell_count: usize,
    previous_was_cr: bool,
}

impl RowReader {
    pub(super) fn new(delimiter: u8, escape: Option<u8>) -> RowReader {
        // Quotes may always be doubled.
        let escape = escape.filter(|escape| *escape != b'"');
        let parser = ReaderBuilder::new().delimiter(delimiter).escape(escape).build();
        RowReader {
            parser,
            delimiter,
            escape,
            is_dump: false,
            first_blank_row_line: None,
            bytes: vec![0; 256],
            ends: vec![0; 16],
            gap: 0,
            cell_count: 0,
            line: 0,
            follows_empty_line: false,
            first_unquoted_line: None,
            first_suspect_quote_line: None,
            previous_cell_count: 0,
            previous_was_cr: false,
        }
    }

    pub(super) fn for_dump() -> RowReader {
        let parser = ReaderBuilder::new().delimiter(b'\t').quoting(false).build();
        RowReader { parser, is_dump: true, ..RowReader::new(b'\t', Some(b'\\')) }
    }

    /// Reads the next row that is not blank. Returns `false` at the end of the input.
    pub(super) fn advance(&mut self, window: &mut Window<'_>) -> Result<bool, Error> {
        let next_line = window.line();
        while self.read(window)? {
            if self.is_dump && window.record().trim_ascii() == dump::END {
                continue;
            }
            if self.cells().any(|cell| !cell.trim_ascii().is_empty()) {
                self.follows_empty_line = self.line > next_line;
                self.previous_cell_count = self.cell_count;
                if self.escape == Some(b'\\') && window.record().contains(&b'\\') {
                    self.unescape(window.record())?;
                }
                return Ok(true);
            }
            if !window.record().trim_ascii().is_empty() {
                self.first_blank_row_line.get_or_insert(self.line);
            }
        }
        self.follows_empty_line = self.line > next_line;
        Ok(false)
    }

    /// Empties the cells that stand for NULL, and decodes the others of a dump.
    fn unescape(&mut self, row: &[u8]) -> Result<(), Error> {
        // The parser has already made `\N` of a quoted `\\N`, which is text.
        let may_have_null = self.is_dump || memchr::memmem::find(row, br#""\\N""#).is_none();
        let mut bytes = Vec::with_capacity(self.bytes.len());
        let mut ends = Vec::with_capacity(self.ends.len());
        for cell in self.cells() {
            match cell {
                dump::NULL if may_have_null => {}
                _ if self.is_dump => dump::unescape(cell, &mut bytes)
                    .ok_or_else(|| Error::Malformed(format!("line {}: {UNKNOWN_ESCAPE}", self.line)))?,
                _ => bytes.extend_from_slice(cell),
            }
            ends.push(bytes.len());
        }
        bytes.resize(self.bytes.len(), 0);
        ends.resize(self.ends.len(), 0);
        (self.bytes, self.ends, self.gap) = (bytes, ends, 0);
        Ok(())
    }

    pub(super) fn cells(&self) -> impl Iterator<Item = &[u8]> {
        self.ranges().map(|range| self.bytes.get(range).unwrap_or_default())
    }

    /// Returns the cells as text, unless one has invalid UTF-8.
    pub(super) fn texts(&self) -> Option<Vec<Cow<'_, str>>> {
        let len = self.ends.get(..self.cell_count)?.last().copied().unwrap_or(0);
        let row = simdutf8::basic::from_utf8(self.bytes.get(..len)?).ok()?;
        let mut texts = Vec::with_capacity(self.cell_count);
        for range in self.ranges() {
            texts.push(Cow::Borrowed(row.get(range)?));
        }
        Some(texts)
    }

    fn ranges(&self) -> impl Iterator<Item = Range<usize>> {
        let ends = self.ends.iter().take(self.cell_count);
        ends.scan(0, |start, &end| Some(std::mem::replace(start, end + self.gap)..end))
    }

    fn read(&mut self, window: &mut Window<'_>) -> Result<bool, Error> {
        window.begin_record();
        while let Some(b'\n' | b'\r') = window.peek() {
            window.advance(1);
            self.count_lines(window);
            window.begin_record();
        }

        let mut written = 0;
        self.cell_count = 0;
        self.gap = 0;
        self.line = window.line();
        if self.read_without_quotes(window) {
            return Ok(true);
        }
        if self.delimiter == b'\t' && self.read_with_stray_quote(window)? {
            return Ok(has_line_end(window.record()) || !window.leaves_record_open());
        }

        loop {
            window.peek();
            window.check(0).map_err(|error| self.add_unclosed_quote_hint(error))?;
            let bytes = self.bytes.get_mut(written..).unwrap_or_default();
            let ends = self.ends.get_mut(self.cell_count..).unwrap_or_default();
            let (result, read, new_bytes, new_cells) =
                self.parser.read_record(window.buffered(), bytes, ends);
            window.advance(read);
            written += new_bytes;
            self.cell_count += new_cells;
            match result {
                ReadRecordResult::InputEmpty => {}
                ReadRecordResult::OutputFull => self.bytes.resize(2 * self.bytes.len(), 0),
                ReadRecordResult::OutputEndsFull if self.cell_count > CELLS_MAX => {
                    return Err(Error::Malformed(format!(
                        "line {}: a row has more than {CELLS_MAX} cells",
                        self.line
                    )));
                }
                ReadRecordResult::OutputEndsFull => self.ends.resize(2 * self.ends.len(), 0),
                ReadRecordResult::Record => break,
                ReadRecordResult::End => return Ok(false),
            }
        }

        // The next row of this length can take the fast path, which also copies the delimiters.
        self.bytes.resize(self.bytes.len().max(window.record().len()), 0);

        let error = self.quoting_error(window.record());
        if (error == Some(UNCLOSED_QUOTE) || !has_line_end(window.record())) && window.leaves_record_open() {
            return Ok(false);
        }
        if let Some(message) = error {
            return Err(Error::Malformed(format!("line {}: {message}", self.line)));
        }

        self.count_lines(window);
        if window.line() > self.line + 1 && self.has_only_full_lines(window.record()) {
            self.first_suspect_quote_line.get_or_insert(self.line);
        }
        Ok(true)
    }

    /// The fast path for a row that is in the buffer, has no quote, and has no more cells than an earlier one. The first
    /// row is left to the parser, which removes a byte order mark.
    fn read_without_quotes(&mut self, window: &mut Window<'_>) -> bool {
        let buffered = window.buffered();
        let Some(len) = memchr::memchr3(b'\n', b'\r', b'"', buffered) else { return false };
        let (line, rest) = buffered.split_at(len);
        if self.previous_cell_count == 0 || rest.starts_with(b"\"") || len > self.bytes.len() {
            return false;
        }

        let mut count = 0;
        for end in memchr::memchr_iter(self.delimiter, line).chain([len]) {
            let Some(slot) = self.ends.get_mut(count) else { return false };
            *slot = end;
            count += 1;
        }
        self.bytes.split_at_mut(len).0.copy_from_slice(line);
        self.cell_count = count;
        self.gap = 1;

        self.previous_was_cr = rest.starts_with(b"\r");
        window.advance(len + 1);
        window.count_lines(1);
        true
    }

    /// Reads the next line without regard to quotes, if its quoting is malformed and it is a complete row that way.
    /// Spreadsheets quote the cells of TSV, but most other programs do not.
    fn read_with_stray_quote(&mut self, window: &mut Window<'_>) -> Result<bool, Error> {
        let line = first_line(window.fill_until(|head| first_line(head).len() < head.len()));
        let len = line.len();
        let Some(error) = self.quoting_error(line).filter(|_| self.is_full_line(line)) else {
            return Ok(false);
        };
        // A line that does not end within the buffer is left to the parser.
        if len >= TARGET_BUFFER_BYTES {
            return Ok(false);
        }

        if error == UNCLOSED_QUOTE {
            let head = window.fill_until(|head| {
                let rest = after_line(head, len);
                first_line(rest).len() < rest.len()
            });
            let next = first_line(after_line(head, len));
            let is_last = next.is_empty() && head.len() < TARGET_BUFFER_BYTES;
            let is_stray = self.is_full_line(next) || (is_last && !window.may_grow);
            if !is_stray {
                return Ok(false);
            }
        }

        window.check(len)?;
        // Also consume the line end, unless the input ends without one.
        window.advance(window.buffered().len().min(len + 1));
        let mut written = 0;
        self.bytes.resize(self.bytes.len().max(len), 0);
        for (cell, end) in first_line(window.record()).split(|byte| *byte == b'\t').zip(&mut self.ends) {
            *end = written + cell.len();
            self.bytes.get_mut(written..*end).unwrap_or_default().copy_from_slice(cell);
            written = *end;
        }

        self.cell_count = self.previous_cell_count;
        self.first_unquoted_line.get_or_insert(self.line);
        self.count_lines(window);
        Ok(true)
    }

    /// Returns whether each line of a row would be a complete row if its quotes were text.
    fn has_only_full_lines(&self, row: &[u8]) -> bool {
        let mut lines = row.split(|byte| b"\r\n".contains(byte)).filter(|line| !line.is_empty());
        lines.all(|line| self.is_full_line(line))
    }

    fn is_full_line(&self, line: &[u8]) -> bool {
        self.previous_cell_count > 1
            && memchr::memchr_iter(self.delimiter, line).count() + 1 == self.previous_cell_count
    }

    /// Counts the line ends (LF, CRLF or CR) in the bytes of the current row.
    fn count_lines(&mut self, window: &mut Window<'_>) {
        let row = window.record();
        let follows_cr =
            |at: usize| at.checked_sub(1).map_or(self.previous_was_cr, |at| row.get(at) == Some(&b'\r'));
        let ends = memchr::memchr2_iter(b'\r', b'\n', row);
        let lines = ends.filter(|at| row.get(*at) == Some(&b'\r') || !follows_cr(*at)).count() as u64;
        self.previous_was_cr = row.ends_with(b"\r");
        window.count_lines(lines);
    }

    /// Returns an error message if a row's quoting is malformed. An unclosed quote would swallow the following rows.
    fn quoting_error(&self, row: &[u8]) -> Option<&'static str> {
        if self.is_dump {
            return None;
        }
        let mut marks = memchr::memchr2_iter(b'"', self.escape.unwrap_or(b'"'), row);
        let mut may_have_escapes = false;
        while let Some(opening) = marks.next() {
            if row.get(opening) != Some(&b'"')
                || (opening > 0 && row.get(opening - 1) != Some(&self.delimiter))
            {
                if may_have_escapes {
                    return Some(ESCAPED_QUOTE);
                }
                continue;
            }

            let (before, after) = loop {
                let Some(mark) = marks.next() else { return Some(UNCLOSED_QUOTE) };
                match row.split_at(mark) {
                    (_, [b'"', b'"', ..]) => {}
                    (before, [b'"', after @ ..]) => break (before, after),
                    (_, [escape, escaped, ..]) if [b'"', *escape].contains(escaped) => {}
                    (_, [_, escaped, ..]) if *escaped == self.delimiter => continue,
                    (_, [_]) => return Some(UNCLOSED_QUOTE),
                    // The parser would drop the backslash of `C:\data`.
                    _ => {
                        return Some(
                            "the escape character precedes neither a quote, the delimiter nor itself",
                        );
                    }
                }
                marks.next();
            };

            may_have_escapes |= self.escape.is_none() && before.ends_with(b"\\");
            let next = after.iter().find(|byte| **byte != b' ' || self.delimiter == b' ');
            if next.is_some_and(|byte| ![self.delimiter, b'\r', b'\n'].contains(byte)) {
                return Some(if may_have_escapes { ESCAPED_QUOTE } else { TEXT_AFTER_QUOTE });
            }
        }
        None
    }

    fn add_unclosed_quote_hint(&self, error: Error) -> Error {
        match error {
            Error::TooLarge(_) => Error::TooLarge(format!(
                "{error}: line {} is too long, or has a quote that is not closed",
                self.line
            )),
            other => other,
        }
    }
}

/// Valid only between rows, where the parser has no state. The library's own `clone` loses a part of its tables.
impl Clone for RowReader {
    fn clone(&self) -> RowReader {
        let fresh =
            if self.is_dump { RowReader::for_dump() } else { RowReader::new(self.delimiter, self.escape) };
        RowReader { parser: fresh.parser, bytes: self.bytes.clone(), ends: self.ends.clone(), ..*self }
    }
}

/// Returns the bytes before the first line end.
fn first_line(bytes: &[u8]) -> &[u8] {
    bytes.split_at(memchr::memchr2(b'\r', b'\n', bytes).unwrap_or(bytes.len())).0
}

/// Returns the bytes after a first line of `len` bytes, and after the empty lines that follow it.
fn after_line(bytes: &[u8], len: usize) -> &[u8] {
    let rest = bytes.get(len..).unwrap_or_default();
    rest.split_at(rest.iter().take_while(|byte| b"\r\n".contains(byte)).count()).1
}

pub(super) fn has_line_end(row: &[u8]) -> bool {
    matches!(row.last(), Some(b'\n' | b'\r'))
}
