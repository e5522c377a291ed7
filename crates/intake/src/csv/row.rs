//! Splits CSV into rows and cells. Rejects malformed quoting that a lenient parser would misread.

use csv_core::{ReadRecordResult, Reader, ReaderBuilder};

use crate::error::Error;
use crate::window::Window;

/// The maximum number of cells in a row, which equals Excel's column limit.
const CELLS_MAX: usize = 16_384;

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
            previous_was_cr: false,
        }
    }

    /// Reads the next row that is not blank. Returns `false` at the end of the input.
    pub(super) fn advance(&mut self, window: &mut Window<'_>) -> Result<bool, Error> {
        while self.read(window)? {
            if self.cells().any(|cell| !cell.trim_ascii().is_empty()) {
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
        Ok(true)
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

/// Returns an error message if a row's quoting is malformed. An unclosed quote would swallow the following rows.
fn quoting_error(row: &[u8], delimiter: u8) -> Option<&'static str> {
    let mut quotes = memchr::memchr_iter(b'"', row);
    while let Some(opening) = quotes.next() {
        if opening > 0 && row.get(opening - 1) != Some(&delimiter) {
            continue;
        }
        let after = loop {
            let Some(quote) = quotes.next() else { return Some("a quote is not closed") };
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
            return Some("a cell goes on after its closing quote: write a quote within a cell as \"\"");
        }
    }
    None
}
