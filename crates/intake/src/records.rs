//! A streaming reader for the records of a file or a pipe.

use std::fmt::{self, Debug, Formatter};
use std::io::{Cursor, ErrorKind, Read};

use encoding_rs::UTF_8;
use encoding_rs_io::DecodeReaderBytesBuilder;

use crate::batch_path::{BatchPath, Unwrapper};
use crate::compression::Compression;
use crate::csv::{ColumnTypes, CsvReader, looks_like_csv};
use crate::detect;
use crate::error::{Error, invalid_utf8_warning};
use crate::format::{DeclaredFormat, Format};
use crate::json::{BYTE_ORDER_MARK, JsonReader};
use crate::window::Window;

/// The number of bytes needed to detect the compression and the encoding.
const MAGIC_BYTES: usize = 4;

/// The size of the first read from the input, whose bytes are used to detect the compression and the encoding.
const HEAD_BYTES: usize = 1 << 10;

/// A streaming reader of records. Its memory use is bounded by the longest record.
///
/// A record is returned as soon as its last byte arrives, so reading from a slow pipe adds no latency.
pub struct RecordReader<'a> {
    window: Window<'a>,
    reader: FormatReader,
    unwrapper: Option<Unwrapper>,
}

enum FormatReader {
    Json(JsonReader),
    Csv(Box<CsvReader>),
    Lines,
}

impl<'a> RecordReader<'a> {
    /// Reads the start of the input to detect its compression, encoding and format.
    ///
    /// # Errors
    /// [`Error::Unsupported`] if the input is not text, and the errors of [`RecordReader::next_record`].
    pub fn open(
        input: impl Read + 'a,
        declared: DeclaredFormat,
        record_bytes_max: usize,
    ) -> Result<RecordReader<'a>, Error> {
        let (head, input) = peek(Box::new(input))?;
        let (head, input) = match Compression::detect(&head) {
            Some(compression) => peek(compression.reader(input)?)?,
            None => (head, input),
        };
        let input = match detect::encoding(&head).or(declared.charset).filter(|encoding| *encoding != UTF_8) {
            Some(encoding) => Box::new(
                DecodeReaderBytesBuilder::new().encoding(Some(encoding)).bom_override(true).build(input),
            ),
            None => input,
        };
        let mut window = Window::new(input, record_bytes_max);
        if window
            .fill_until(|head| head.len() >= MAGIC_BYTES || head.contains(&b'\n'))
            .starts_with(BYTE_ORDER_MARK)
        {
            window.advance(BYTE_ORDER_MARK.len());
        }
        let reader = FormatReader::choose(&mut window, declared.format)?;
        Ok(RecordReader { window, reader, unwrapper: None })
    }

    /// Applies the column types from an earlier pass over the same input.
    #[must_use]
    pub fn with_column_types(mut self, types: ColumnTypes) -> RecordReader<'a> {
        if let FormatReader::Csv(csv) = &mut self.reader {
            csv.adopt_column_types(types);
        }
        self
    }

    /// Treats each top-level JSON value as a wrapper object, and yields the elements of its array at `path` as records.
    /// The size limit of [`RecordReader::open`] then applies to a wrapper, and `record_bytes_max` to each resulting
    /// record.
    ///
    /// # Errors
    /// [`Error::Malformed`] if the input is not JSON.
    pub fn with_batch_path(
        self,
        path: BatchPath,
        record_bytes_max: usize,
    ) -> Result<RecordReader<'a>, Error> {
        if self.format() != Format::Json && !self.window.buffered().trim_ascii().is_empty() {
            return Err(Error::Malformed(format!(
                "there is no array at {path}: the input is not read as JSON"
            )));
        }
        Ok(RecordReader { unwrapper: Some(Unwrapper::new(path, record_bytes_max)), ..self })
    }

    /// Returns the next record, which contains no line feed, or `None` at the end of the input.
    ///
    /// # Errors
    /// [`Error::Malformed`] with the position of the error, [`Error::TooLarge`], or [`Error::Unreadable`].
    pub fn next_record(&mut self) -> Result<Option<&[u8]>, Error> {
        let Some(unwrapper) = &mut self.unwrapper else { return self.reader.next(&mut self.window) };
        while !unwrapper.advance()? {
            let Some(wrapper) = self.reader.next(&mut self.window)? else { return Ok(None) };
            unwrapper
                .begin(wrapper)
                .map_err(|error| Error::Malformed(format!("line {}: {error}", self.window.line())))?;
        }
        Ok(Some(unwrapper.record()))
    }

    /// Returns the detected format: [`Format::Json`], [`Format::Csv`] or [`Format::Lines`].
    pub fn format(&self) -> Format {
        match self.reader {
            FormatReader::Json(_) => Format::Json,
            FormatReader::Csv(_) => Format::Csv,
            FormatReader::Lines => Format::Lines,
        }
    }

    /// Returns the CSV column types inferred from the records so far.
    pub fn column_types(&self) -> ColumnTypes {
        match &self.reader {
            FormatReader::Csv(csv) => csv.column_types().clone(),
            _ => ColumnTypes::default(),
        }
    }

    /// Returns a warning for each parsing decision so far that may surprise the sender. [`ColumnTypes::notes`] has those
    /// about the columns of CSV.
    pub fn warnings(&self) -> Vec<String> {
        match &self.reader {
            FormatReader::Csv(csv) => csv.warnings(),
            FormatReader::Json(json) => {
                json.first_invalid_utf8_line.map(invalid_utf8_warning).into_iter().collect()
            }
            FormatReader::Lines => Vec::new(),
        }
    }
}

impl Debug for RecordReader<'_> {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        write!(out, "Records({:?}, line {})", self.format(), self.window.line())
    }
}

impl FormatReader {
    fn next<'a>(&'a mut self, window: &'a mut Window<'_>) -> Result<Option<&'a [u8]>, Error> {
        match self {
            FormatReader::Json(json) => json.next(window),
            FormatReader::Csv(csv) => csv.next(window),
            FormatReader::Lines => next_line(window),
        }
    }

    fn choose(window: &mut Window<'_>, format: Format) -> Result<FormatReader, Error> {
        if format == Format::Json {
            detect::ensure_text(window.buffered())?;
            return Ok(FormatReader::Json(JsonReader::default()));
        }
        let head = window.fill_until(detect::has_line);
        detect::ensure_text(head)?;
        let is_json = detect::is_json(head);
        Ok(match format {
            Format::Csv if is_json && head.trim_ascii_start().starts_with(b"{") => {
                return Err(Error::Malformed(
                    "line 1: the input is JSON, but its name or type says CSV".to_owned(),
                ));
            }
            Format::JsonOrLines | Format::Unknown if is_json => FormatReader::Json(JsonReader::default()),
            // If no format was declared, a leading `{` more likely starts malformed JSON than a line of text.
            Format::Unknown if head.trim_ascii_start().starts_with(b"{") => {
                FormatReader::Json(JsonReader::default())
            }
            Format::Csv => FormatReader::Csv(Box::new(CsvReader::open(window)?)),
            Format::Unknown => {
                if looks_like_csv(window) {
                    FormatReader::Csv(Box::new(CsvReader::open(window)?))
                } else {
                    FormatReader::Lines
                }
            }
            _ => FormatReader::Lines,
        })
    }
}

/// Returns the first bytes, and a reader that still yields the whole input.
fn peek<'a>(mut input: Box<dyn Read + 'a>) -> Result<(Vec<u8>, Box<dyn Read + 'a>), Error> {
    let mut head = Vec::new();
    let mut chunk = [0; HEAD_BYTES];
    while head.len() < MAGIC_BYTES && !head.ends_with(b"\n") {
        match input.read(&mut chunk) {
            Ok(0) => break,
            Ok(read) => head.extend(chunk.iter().take(read)),
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) => return Err(Error::Unreadable(error.to_string())),
        }
    }
    Ok((head.clone(), Box::new(Cursor::new(head).chain(input))))
}

fn next_line<'a>(window: &'a mut Window<'_>) -> Result<Option<&'a [u8]>, Error> {
    loop {
        window.begin_record();
        while window.peek().is_some() {
            let end = memchr::memchr(b'\n', window.buffered());
            window.advance(end.map_or(window.buffered().len(), |end| end + 1));
            if end.is_some() {
                break;
            }
        }
        window.check(strip_line_ending(window.record()).len())?;
        if window.record().is_empty() {
            return Ok(None);
        }
        window.count_lines(1);
        if !window.record().trim_ascii().is_empty() {
            return Ok(Some(strip_line_ending(window.record())));
        }
    }
}

fn strip_line_ending(line: &[u8]) -> &[u8] {
    let line = line.strip_suffix(b"\n").unwrap_or(line);
    line.strip_suffix(b"\r").unwrap_or(line)
}
