//! Splits CSV into rows and cells. Rejects malformed quoting that a lenient parser would misread.

use csv_core::{ReadRecordResult, Reader, ReaderBuilder};

use crate::error::Error;
use crate::window::{TARGET_BUFFER_BYTES, Window};

/// The maximum number of cells in a row, which equals Excel's column limit.
const CELLS_MAX: usize = 16_384;

const UNCLOSED_QUOTE: &str = "a quote is not closed";

#[derive(Debug)]
pub(super) struct RowReader {
    parser: Reader,
    delimiter: u8,
    /// The concatenated cells of the current row. `ends` has the end offset of each.
    bytes: Vec<u8>,
    ends: Vec<usize>,
    cell_count: usize,
    /// The line on which the current row begins.
    pub(super) line: u64,
    /// Whether there is a blank row between the current row and the previous one.
    pub(super) follows_empty_line: bool,
    /// The first line whose quotes were kept as text, and the first with a quoted cell that seems to contain rows.
    pub(super) first_unquoted_line: Option<u64>,
    pub(super) first_suspect_quote_line: Option<u64>,
    /// The number of cells in the previous row that was not blank.
    previous_cell_count: usize,
    previous_was_cr: bool,
}

impl RowReader {
    pub(super) fn new(delimiter: u8) -> RowReader {
        let parser = ReaderBuilder::new().delimiter(delimiter).build();
        RowReader {
            parser,
            delimiter,
            bytes: vec![0; 256],
            ends: vec![0; 16],
            cell_count: 0,
            line: 0,
            follows_empty_line: false,
            first_unquoted_line: None,
            first_suspect_quote_line: None,
            previous_cell_count: 0,
            previous_was_cr: false,
        }
    }

    /// Reads the next row that is not blank. Returns `false` at the end of the input.
    pub(super) fn advance(&mut self, window: &mut Window<'_>) -> Result<bool, Error> {
        let next_line = window.line();
        while self.read(window)? {
            if self.cells().any(|cell| !cell.trim_ascii().is_empty()) {
                self.follows_empty_line = self.line > next_line;
                self.previous_cell_count = self.cell_count;
                return Ok(true);
            }
        }
        Ok(false)
    }

    pub(super) fn cells(&self) -> impl Iterator<Item = &[u8]> {
        self.ends
            .iter()
            .take(self.cell_count)
            .scan(0, |start, &end| self.bytes.get(std::mem::replace(start, end)..end))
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
        self.line = window.line();
        if self.delimiter == b'\t' && self.read_with_stray_quote(window)? {
            return Ok(true);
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
        if let Some(message) = quoting_error(window.record(), self.delimiter) {
            return Err(Error::Malformed(format!("line {}: {message}", self.line)));
        }
        self.count_lines(window);
        if window.line() > self.line + 1 && self.has_only_full_lines(window.record()) {
            self.first_suspect_quote_line.get_or_insert(self.line);
        }
        Ok(true)
    }

    /// Reads the next line without regard to quotes, if its quoting is malformed and it is a complete row that way.
    /// Spreadsheets quote the cells of TSV, but most other programs do not.
    fn read_with_stray_quote(&mut self, window: &mut Window<'_>) -> Result<bool, Error> {
        let line = first_line(window.fill_until(|head| first_line(head).len() < head.len()));
        let len = line.len();
        let Some(error) = quoting_error(line, self.delimiter).filter(|_| self.is_full_line(line)) else {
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
            if !is_last && !self.is_full_line(next) {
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
        let mut lines = 0;
        for &byte in window.record() {
            lines += u64::from(byte == b'\r' || byte == b'\n' && !self.previous_was_cr);
            self.previous_was_cr = byte == b'\r';
        }
        window.count_lines(lines);
    }

    fn add_unclosed_quote_hint(&self, error: Error) -> Error {
        match error {
            Error::TooLarge(_) => {
                Error::TooLarge(format!("{error}: a quote in line {} may not be closed", self.line))
            }
            other => other,
        }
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

/// Returns an error message if a row's quoting is malformed. An unclosed quote would swallow the following rows.
fn quoting_error(row: &[u8], delimiter: u8) -> Option<&'static str> {
    let mut quotes = memchr::memchr_iter(b'"', row);
    while let Some(opening) = quotes.next() {
        if opening > 0 && row.get(opening - 1) != Some(&delimiter) {
            continue;
        }
        let after = loop {
            let Some(quote) = quotes.next() else { return Some(UNCLOSED_QUOTE) };
            match row.get(quote + 1..).unwrap_or_default() {
                [b'"', ..] => quotes.next(),
                after => break after,
            };
        };
        if after
            .iter()
            .find(|byte| **byte != b' ')
            .is_some_and(|byte| ![delimiter, b'\r', b'\n'].contains(byte))
        {
            return Some("a cell continues after its closing quote: write a quote within a cell as \"\"");
        }
    }
    None
}
