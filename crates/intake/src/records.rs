//! A streaming reader for the records of a file or a pipe.

use std::fmt::{self, Debug, Formatter};
use std::io::{Cursor, ErrorKind, Read};

use encoding_rs::{Encoding, UTF_8};

use crate::batch_path::{BatchPath, Unwrapper};
use crate::compression::Compression;
use crate::csv::{ColumnTypes, CsvReader, looks_like_csv};
use crate::detect;
use crate::error::Error;
use crate::export::Export;
use crate::fields::FieldSplitter;
use crate::format::{DeclaredFormat, Format, ReadOptions};
use crate::json::{BYTE_ORDER_MARK, JsonReader};
use crate::lines::{MultilineReader, advance_line, next_line};
use crate::transcoder::Transcoder;
use crate::window::{LineEnds, Position, Window};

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
    /// Set by the header or the first record, if the input is an export of a table.
    export: Option<Export>,
    may_be_export: bool,
    /// Whether the window has the input's own bytes, neither decompressed nor transcoded.
    is_verbatim: bool,
}

/// The state of a reader between two records, from which [`RecordReader::resume`] continues.
#[derive(Clone, Debug)]
pub struct Checkpoint {
    position: Position,
    reader: FormatReader,
}

#[derive(Clone, Debug)]
enum FormatReader {
    Json(JsonReader),
    Csv(Box<CsvReader>),
    Lines,
    Multiline(MultilineReader),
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
        let records = RecordReader::open_with(input, declared, &ReadOptions::default(), record_bytes_max)?;
        // The log keeps the bytes of a JSON body.
        Ok(RecordReader { may_be_export: false, ..records })
    }

    /// Like [`RecordReader::open`], with the user's options. It also recognizes JSON that is an export of a table.
    ///
    /// # Errors
    /// Those of [`RecordReader::open`].
    pub fn open_with(
        input: impl Read + 'a,
        declared: DeclaredFormat,
        options: &ReadOptions,
        record_bytes_max: usize,
    ) -> Result<RecordReader<'a>, Error> {
        let (head, input) = peek(Box::new(input))?;
        let compression = Compression::detect(&head);
        let (head, input) = match compression {
            Some(compression) => peek(compression.reader(input)?)?,
            None => (head, input),
        };

        let charset = options.charset.map(|charset| charset.0).or(declared.charset);
        let encoding = Encoding::for_bom(&head)
            .map(|(marked, _)| marked)
            .or(charset)
            .filter(|encoding| *encoding != UTF_8);
        let input = match encoding {
            Some(encoding) => Box::new(Transcoder::new(input, encoding)),
            None => input,
        };

        let mut window = Window::new(input, record_bytes_max);
        window.skips_nuls = options.skips_leading_nuls;
        if options.keeps_carriage_returns {
            window.line_ends = LineEnds::LineFeed;
        }
        // Binary formats may begin with a few NUL bytes too.
        let nuls = if is_log(declared.format) && encoding.is_none() { &[0][..] } else { &[0; MAGIC_BYTES] };
        if window.skips_nuls && head.starts_with(nuls) {
            skip_nuls(&mut window)?;
        }
        if window
            .fill_until(|head| head.len() >= MAGIC_BYTES || head.contains(&b'\n'))
            .starts_with(BYTE_ORDER_MARK)
        {
            window.advance(BYTE_ORDER_MARK.len());
        }
        window.may_grow = options.may_grow;
        let begins_like_html =
            options.skipped_lines > 0 && detect::is_html(window.fill_until(detect::has_line));
        for _ in 0..options.skipped_lines {
            if !advance_line(&mut window)? {
                break;
            }
        }

        let reader = FormatReader::choose(&mut window, declared.format, options, begins_like_html)?;
        let export = match &reader {
            FormatReader::Csv(csv) => csv.export(),
            _ => None,
        };
        let may_be_export = matches!(reader, FormatReader::Json(_));
        let is_verbatim = compression.is_none() && encoding.is_none();
        Ok(RecordReader { window, reader, unwrapper: None, export, may_be_export, is_verbatim })
    }

    /// Continues an earlier read of an input that has grown since. `input` begins at [`Checkpoint::offset`], and `options`
    /// may differ only in what they say about its end.
    pub fn resume(
        input: impl Read + 'a,
        checkpoint: &Checkpoint,
        options: &ReadOptions,
        record_bytes_max: usize,
    ) -> RecordReader<'a> {
        let mut window = Window::resume(Box::new(input), record_bytes_max, checkpoint.position);
        window.may_grow = options.may_grow;
        window.skips_nuls = options.skips_leading_nuls;
        let mut reader = checkpoint.reader.clone();
        if let FormatReader::Multiline(lines) = &mut reader {
            lines.is_paused = options.is_paused;
        }
        RecordReader {
            window,
            reader,
            unwrapper: None,
            export: None,
            may_be_export: false,
            is_verbatim: true,
        }
    }

    /// Returns the state before the next record, unless the input can be read only from its start.
    pub fn checkpoint(&self) -> Option<Checkpoint> {
        let is_plain = self.unwrapper.is_none() && self.export.is_none() && !self.may_be_export;
        let position = self.window.position().filter(|_| self.is_verbatim && is_plain)?;
        Some(Checkpoint { position, reader: self.reader.clone() })
    }

    /// Applies the column types from an earlier pass over the same input.
    #[must_use]
    pub fn with_column_types(mut self, types: ColumnTypes) -> RecordReader<'a> {
        if let FormatReader::Csv(csv) = &mut self.reader {
            csv.adopt_column_types(types);
        }
        self
    }

    /// Ends a multi-line record when `is_idle`, which may wait a moment, says that no more input has arrived.
    #[must_use]
    pub fn with_idle_check(mut self, is_idle: impl FnMut() -> bool + 'a) -> RecordReader<'a> {
        self.window.is_idle = Some(Box::new(is_idle));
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

    /// Returns the next record, or `None` at the end of the input. It has a line feed only with [`ReadOptions::multiline`].
    ///
    /// # Errors
    /// [`Error::Malformed`], [`Error::InvalidJson`] or [`Error::InvalidEncoding`] with the position of the error,
    /// [`Error::TooLarge`], or [`Error::Unreadable`].
    pub fn next_record(&mut self) -> Result<Option<&[u8]>, Error> {
        if let Some(unwrapper) = &mut self.unwrapper {
            while !unwrapper.advance()? {
                let Some(wrapper) = self.reader.next(&mut self.window)? else { return Ok(None) };
                unwrapper
                    .begin(wrapper)
                    .map_err(|error| Error::Malformed(format!("line {}: {error}", self.window.line())))?;
            }
            return Ok(Some(unwrapper.record()));
        }
        let Some(record) = self.reader.next(&mut self.window)? else { return Ok(None) };
        if std::mem::take(&mut self.may_be_export) {
            self.export = Export::of_record(record);
        }
        match &mut self.export {
            Some(export) => export.restore(record).map(Some),
            None => Ok(Some(record)),
        }
    }

    /// Checks the next record without converting it. Returns its bytes as the input has them, without the whitespace around
    /// them, so they are the same for any column types.
    ///
    /// # Errors
    /// Those of [`RecordReader::next_record`].
    pub fn check_record(&mut self) -> Result<Option<&[u8]>, Error> {
        let is_found = match &mut self.reader {
            FormatReader::Csv(csv) if self.export.is_none() => csv.check(&mut self.window)?,
            _ => self.next_record()?.is_some(),
        };
        let bytes = match (&self.unwrapper, &self.reader) {
            (Some(unwrapper), _) => unwrapper.record(),
            (None, FormatReader::Multiline(lines)) => lines.record(),
            (None, _) => self.window.record(),
        };
        Ok(is_found.then(|| bytes.trim_ascii()))
    }

    /// Returns whether the last record was left out, because the input [may grow](ReadOptions::may_grow).
    pub fn has_open_record(&self) -> bool {
        self.window.has_open_record
    }

    /// Returns the line of the last row of CSV, if it lacks its line break and has fewer cells than any row before it.
    pub fn cut_line(&self) -> Option<u64> {
        if let FormatReader::Csv(csv) = &self.reader { csv.cut_line } else { None }
    }

    /// Returns what splits the records of [`RecordReader::check_record`].
    pub fn field_splitter(&self) -> FieldSplitter {
        FieldSplitter(if let FormatReader::Csv(csv) = &self.reader {
            Some(csv.cell_splitter())
        } else {
            None
        })
    }

    /// Returns whether a bare CR has ended a line of text.
    pub fn splits_at_carriage_returns(&self) -> bool {
        self.window.line_ends == LineEnds::LineFeedOrCarriageReturn
    }

    /// Returns how many bytes of decompressed UTF-8 were consumed. Before the first record, these are those of the header.
    pub fn offset(&self) -> u64 {
        self.window.offset()
    }

    /// Returns the detected format: [`Format::Json`], [`Format::Csv`] or [`Format::Lines`].
    pub fn format(&self) -> Format {
        match self.reader {
            FormatReader::Json(_) => Format::Json,
            FormatReader::Csv(_) => Format::Csv,
            FormatReader::Lines | FormatReader::Multiline(_) => Format::Lines,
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
        let mut warnings = match &self.reader {
            FormatReader::Csv(csv) => csv.warnings(),
            FormatReader::Json(_) | FormatReader::Lines => Vec::new(),
            FormatReader::Multiline(lines) => lines.warning().into_iter().collect(),
        };
        warnings.extend(self.export.iter().flat_map(Export::warnings));
        warnings
    }
}

impl Checkpoint {
    /// Returns how many bytes of the input precede it.
    pub fn offset(&self) -> u64 {
        self.position.offset
    }
}

impl Debug for RecordReader<'_> {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        write!(out, "Records({:?}, line {})", self.format(), self.window.line())
    }
}

impl FormatReader {
    fn next<'r>(&'r mut self, window: &'r mut Window<'_>) -> Result<Option<&'r [u8]>, Error> {
        match self {
            FormatReader::Json(json) => json.next(window),
            FormatReader::Csv(csv) => csv.next(window),
            FormatReader::Lines if window.skips_nuls => Ok(next_line(window)?.map(without_leading_nuls)),
            FormatReader::Lines => next_line(window),
            FormatReader::Multiline(lines) => lines.next(window),
        }
    }

    fn choose(
        window: &mut Window<'_>,
        format: Format,
        options: &ReadOptions,
        begins_like_html: bool,
    ) -> Result<FormatReader, Error> {
        let may_have_nuls = window.skips_nuls && (is_log(format) || format == Format::Json);
        let ensure_text = |head: &[u8]| {
            let first_line = head.split_inclusive(|byte| *byte == b'\n').next();
            detect::ensure_text(first_line.filter(|line| may_have_nuls && line.is_ascii()).unwrap_or(head))
        };
        if format == Format::Json {
            ensure_text(window.buffered())?;
            if detect::is_html(window.buffered()) {
                return Err(html_error("JSON"));
            }
            return Ok(FormatReader::Json(JsonReader::default()));
        }

        let head = window.fill_until(detect::has_line);
        ensure_text(head)?;
        let is_json = detect::is_json(head);
        let is_html = begins_like_html || detect::is_html(head);
        Ok(match format {
            Format::Csv if is_html => return Err(html_error("CSV")),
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
            Format::Csv => FormatReader::Csv(Box::new(CsvReader::open(window, &options.csv)?)),
            Format::Unknown => {
                if !is_html && looks_like_csv(window) {
                    FormatReader::Csv(Box::new(CsvReader::open(window, &options.csv)?))
                } else {
                    FormatReader::Lines
                }
            }
            Format::Lines if let Some(first_line) = &options.multiline => {
                FormatReader::Multiline(MultilineReader::new(first_line.clone(), options.is_paused))
            }
            _ => FormatReader::Lines,
        })
    }
}

fn is_log(format: Format) -> bool {
    matches!(format, Format::Lines | Format::JsonOrLines)
}

fn html_error(expected: &str) -> Error {
    let page = "an HTML page, such as a login or error page";
    Error::Unsupported(format!("the input is {page}, and not {expected}: download it again"))
}

/// A line that has nothing else stays as it is.
fn without_leading_nuls(line: &[u8]) -> &[u8] {
    line.split_at(line.iter().position(|byte| *byte != 0).unwrap_or(0)).1
}

/// Advances to the first byte that is not NUL. Fails if there is none, as in a download that has not begun.
fn skip_nuls(window: &mut Window<'_>) -> Result<(), Error> {
    while window.peek() == Some(0) {
        let buffered = window.buffered();
        window.advance(buffered.iter().position(|byte| *byte != 0).unwrap_or(buffered.len()));
        window.begin_record();
    }
    window.count_lines(0);
    window.check(0)?;
    if window.peek().is_none() {
        return Err(Error::Unsupported("the input is binary: it has only NUL bytes".to_owned()));
    }
    Ok(())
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
