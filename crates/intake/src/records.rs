//! A streaming reader for the records of a file or a pipe.

use std::fmt::{self, Debug, Formatter};
use std::io::{Cursor, ErrorKind, Read};

use encoding_rs::UTF_8;
use encoding_rs_io::DecodeReaderBytesBuilder;

use crate::csv::{Column, Csv, is_table};
use crate::each::{Each, Unwrapper};
use crate::error::{Error, not_utf8};
use crate::format::{Declared, Format};
use crate::guess;
use crate::json::{BYTE_ORDER_MARK, Json};
use crate::packing::Packing;
use crate::window::Window;

/// The number of bytes needed to detect the compression and the encoding.
const MAGIC_BYTES: usize = 4;

/// The size of the first read.
const HEAD_BYTES: usize = 1 << 10;

/// A streaming reader of records. Its memory use is bounded by the longest record.
///
/// A record is returned as soon as its last byte arrives, so reading from a slow pipe adds no latency.
pub struct Records<'a> {
    window: Window<'a>,
    reader: Reader,
    unwrapper: Option<Unwrapper>,
}

/// The CSV column types that a first pass inferred. A second pass uses them to convert all cells of a column
/// consistently.
#[derive(Clone, Debug, Default)]
pub struct Survey(Vec<Column>);

enum Reader {
    Json(Json),
    Csv(Box<Csv>),
    Lines,
}

impl<'a> Records<'a> {
    /// Reads the start of the input to detect its compression, encoding and format.
    ///
    /// # Errors
    /// [`Error::Unsupported`] if the input is not text, and the errors of [`Records::next_record`].
    pub fn open(
        input: impl Read + 'a,
        declared: Declared,
        record_bytes_max: usize,
    ) -> Result<Records<'a>, Error> {
        let (head, input) = peek(Box::new(input))?;
        let (head, input) = match Packing::of(&head) {
            Some(compression) => peek(compression.reader(input)?)?,
            None => (head, input),
        };
        let input = match guess::encoding(&head).or(declared.charset).filter(|encoding| *encoding != UTF_8) {
            Some(encoding) => Box::new(
                DecodeReaderBytesBuilder::new().encoding(Some(encoding)).bom_override(true).build(input),
            ),
            None => input,
        };
        let mut window = Window::new(input, record_bytes_max);
        if window.look(|head| head.len() >= MAGIC_BYTES || head.contains(&b'\n')).starts_with(BYTE_ORDER_MARK)
        {
            window.advance(BYTE_ORDER_MARK.len());
        }
        let reader = Reader::choose(&mut window, declared.format)?;
        Ok(Records { window, reader, unwrapper: None })
    }

    /// Applies the column types from an earlier pass over the same input.
    #[must_use]
    pub fn knowing(mut self, types: Survey) -> Records<'a> {
        if let Reader::Csv(csv) = &mut self.reader {
            csv.adopt(types.0);
        }
        self
    }

    /// Treats each JSON value as a wrapper, and yields the elements of its array at `path`. The size limit of
    /// [`Records::open`] then applies to a wrapper, and `record_bytes_max` to each resulting record.
    ///
    /// # Errors
    /// [`Error::Broken`] if the input is not JSON.
    pub fn unwrapping(self, path: Each, record_bytes_max: usize) -> Result<Records<'a>, Error> {
        if self.format() != Format::Json && !self.window.ahead().trim_ascii().is_empty() {
            return Err(Error::Broken(format!("there is no array at {path}: the input is not read as JSON")));
        }
        Ok(Records { unwrapper: Some(Unwrapper::new(path, record_bytes_max)), ..self })
    }

    /// Returns the next record, which contains no line feed, or `None` at the end of the input.
    ///
    /// # Errors
    /// [`Error::Broken`] with the position of the error, [`Error::TooLarge`], or [`Error::Unreadable`].
    pub fn next_record(&mut self) -> Result<Option<&[u8]>, Error> {
        let Some(unwrapper) = &mut self.unwrapper else { return self.reader.next(&mut self.window) };
        while !unwrapper.advance()? {
            let Some(wrapper) = self.reader.next(&mut self.window)? else { return Ok(None) };
            unwrapper
                .begin(wrapper)
                .map_err(|error| Error::Broken(format!("line {}: {error}", self.window.line())))?;
        }
        Ok(Some(unwrapper.record()))
    }

    /// Returns the detected format: [`Format::Json`], [`Format::Csv`] or [`Format::Lines`].
    pub fn format(&self) -> Format {
        match self.reader {
            Reader::Json(_) => Format::Json,
            Reader::Csv(_) => Format::Csv,
            Reader::Lines => Format::Lines,
        }
    }

    /// Returns the CSV column types inferred from the records so far.
    pub fn survey(&self) -> Survey {
        match &self.reader {
            Reader::Csv(csv) => Survey(csv.columns().to_vec()),
            _ => Survey::default(),
        }
    }

    /// Returns a warning for each parsing decision so far that may surprise the sender.
    pub fn notes(&self) -> Vec<String> {
        match &self.reader {
            Reader::Csv(csv) => csv.notes(),
            Reader::Json(json) => json.first_not_utf8.map(not_utf8).into_iter().collect(),
            Reader::Lines => Vec::new(),
        }
    }
}

impl Debug for Records<'_> {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        write!(out, "Records({:?}, line {})", self.format(), self.window.line())
    }
}

impl Reader {
    fn next<'a>(&'a mut self, window: &'a mut Window<'_>) -> Result<Option<&'a [u8]>, Error> {
        match self {
            Reader::Json(json) => json.next(window),
            Reader::Csv(csv) => csv.next(window),
            Reader::Lines => next_line(window),
        }
    }

    fn choose(window: &mut Window<'_>, format: Format) -> Result<Reader, Error> {
        if format == Format::Json {
            guess::expect_text(window.ahead())?;
            return Ok(Reader::Json(Json::default()));
        }
        let head = window.look(guess::has_line);
        guess::expect_text(head)?;
        let is_json = guess::is_json(head);
        Ok(match format {
            Format::Csv if is_json && head.trim_ascii_start().starts_with(b"{") => {
                return Err(Error::Broken(
                    "line 1: the input is JSON, but its name or type says CSV".to_owned(),
                ));
            }
            Format::JsonOrLines | Format::Unknown if is_json => Reader::Json(Json::default()),
            // If no format was declared, a leading `{` more likely starts malformed JSON than a line of text.
            Format::Unknown if head.trim_ascii_start().starts_with(b"{") => Reader::Json(Json::default()),
            Format::Csv => Reader::Csv(Box::new(Csv::open(window)?)),
            Format::Unknown => {
                if is_table(window) {
                    Reader::Csv(Box::new(Csv::open(window)?))
                } else {
                    Reader::Lines
                }
            }
            _ => Reader::Lines,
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
        window.begin();
        while window.peek().is_some() {
            let end = memchr::memchr(b'\n', window.ahead());
            window.advance(end.map_or(window.ahead().len(), |end| end + 1));
            if end.is_some() {
                break;
            }
        }
        window.expect_sound(without_end(window.record()).len())?;
        if window.record().is_empty() {
            return Ok(None);
        }
        window.count_lines(1);
        if !window.record().trim_ascii().is_empty() {
            return Ok(Some(without_end(window.record())));
        }
    }
}

fn without_end(line: &[u8]) -> &[u8] {
    let line = line.strip_suffix(b"\n").unwrap_or(line);
    line.strip_suffix(b"\r").unwrap_or(line)
}
