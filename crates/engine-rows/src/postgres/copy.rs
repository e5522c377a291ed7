//! The formats of `COPY … TO STDOUT`.

use crate::postgres::text::{quote_tail, rewrite_tail, tail};

/// The signature of the binary format, its flags, and the length of its header extension.
pub(super) const BINARY_HEADER: &[u8] = b"PGCOPY\n\xFF\r\n\0\0\0\0\0\0\0\0\0";
/// Stands in the place of a row's number of columns.
pub(super) const BINARY_TRAILER: [u8; 2] = (-1_i16).to_be_bytes();

/// How `COPY` writes its rows.
#[derive(Debug)]
pub enum CopyFormat {
    /// The format `binary`.
    Binary,
    /// The formats `text` and `csv`.
    Lines(LineFormat),
}

/// The options of a format that has a line for each row. All characters are ASCII.
#[derive(Debug)]
pub struct LineFormat {
    /// Separates the columns.
    pub delimiter: u8,
    /// Stands for NULL.
    pub null: String,
    /// Whether the first line has the names of the columns.
    pub has_header: bool,
    /// `None` for the format `text`, which escapes with backslashes instead.
    pub quoting: Option<CsvQuoting>,
}

/// How the format `csv` quotes a value.
#[derive(Debug)]
pub struct CsvQuoting {
    /// Encloses the value.
    pub quote: u8,
    /// Precedes a quote or an escape character in the value.
    pub escape: u8,
    /// For each column, whether all its values except NULL are quoted.
    pub is_forced: Vec<bool>,
}

impl LineFormat {
    /// Escapes or quotes the value that begins at `start`. `column` is `None` for a name in the header.
    pub(super) fn escape(&self, out: &mut Vec<u8>, start: usize, column: Option<usize>) {
        let text = tail(out, start);
        let Some(CsvQuoting { quote, escape, is_forced }) = &self.quoting else {
            if text.iter().any(|byte| self.escape_letter(*byte).is_some()) {
                rewrite_tail(out, start, |byte, out| match self.escape_letter(byte) {
                    Some(letter) => out.extend([b'\\', letter]),
                    None => out.push(byte),
                });
            }
            return;
        };
        if column.is_some_and(|column| is_forced.get(column) == Some(&true))
            || text == self.null.as_bytes()
            // Alone on a line, this would end the data.
            || (is_forced.len() == 1 && text == b"\\.")
            || text.iter().any(|byte| [self.delimiter, *quote, b'\n', b'\r'].contains(byte))
        {
            quote_tail(out, start, *quote, *escape);
        }
    }

    /// Returns what follows the backslash in the format `text`, for a byte that needs one.
    fn escape_letter(&self, byte: u8) -> Option<u8> {
        match byte {
            0x08 => Some(b'b'),
            b'\t' => Some(b't'),
            b'\n' => Some(b'n'),
            0x0B => Some(b'v'),
            0x0C => Some(b'f'),
            b'\r' => Some(b'r'),
            _ => (byte == b'\\' || byte == self.delimiter).then_some(byte),
        }
    }
}
