//! A sliding buffer over the input, which keeps the current record contiguous in memory.

use std::io::{ErrorKind, Read};

use crate::error::{Error, format_limit};

/// The initial buffer size. It is small, because most bodies are a single small record.
const INITIAL_BUFFER_BYTES: usize = 1 << 10;

/// The buffer grows to this size while reads fill it, and further only for a long record.
pub(crate) const TARGET_BUFFER_BYTES: usize = 64 << 10;

#[expect(clippy::struct_excessive_bools, reason = "they are independent facts")]
pub(crate) struct Window<'a> {
    input: Box<dyn Read + 'a>,
    /// The buffer. The current record begins at `start`, the next unread byte is at `cursor`, and the buffered input
    /// ends at `end`. Invariant: `start <= cursor <= end <= bytes.len()`.
    bytes: Vec<u8>,
    start: usize,
    cursor: usize,
    end: usize,
    /// The number of input bytes already discarded from the buffer.
    discarded_bytes: u64,
    line: u64,
    /// The input offset at which the current line begins.
    line_start: u64,
    record_bytes_max: usize,
    has_ended: bool,
    /// Whether the end of the input may lie within a record that is still being written.
    pub(crate) may_grow: bool,
    /// Whether such a record was left out.
    pub(crate) has_open_record: bool,
    pub(crate) line_ends: LineEnds,
    pub(crate) skips_nuls: bool,
    /// Waits a moment, and returns whether no more input has arrived.
    pub(crate) is_idle: Option<Box<dyn FnMut() -> bool + 'a>>,
    /// An error from refilling the buffer. The parser sees it as the end of the input until it calls `check`, so that
    /// `peek` need not return a `Result`.
    deferred_error: Option<Error>,
}

/// The bytes that end a line of text. The first line decides, so a CR within a later line of a Unix file stays text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LineEnds {
    Undecided,
    LineFeed,
    LineFeedOrCarriageReturn,
}

/// What a window knows about the bytes before its cursor.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Position {
    pub(crate) offset: u64,
    line: u64,
    line_start: u64,
    line_ends: LineEnds,
}

impl<'a> Window<'a> {
    pub(crate) fn new(input: Box<dyn Read + 'a>, record_bytes_max: usize) -> Window<'a> {
        Window {
            input,
            bytes: Vec::new(),
            start: 0,
            cursor: 0,
            end: 0,
            discarded_bytes: 0,
            line: 1,
            line_start: 0,
            record_bytes_max,
            has_ended: false,
            may_grow: false,
            has_open_record: false,
            line_ends: LineEnds::Undecided,
            skips_nuls: false,
            is_idle: None,
            deferred_error: None,
        }
    }

    /// Continues where another window was. `input` begins at that position.
    pub(crate) fn resume(
        input: Box<dyn Read + 'a>,
        record_bytes_max: usize,
        position: Position,
    ) -> Window<'a> {
        let Position { offset, line, line_start, line_ends } = position;
        Window {
            discarded_bytes: offset,
            line,
            line_start,
            line_ends,
            ..Window::new(input, record_bytes_max)
        }
    }

    /// Returns `None` once the end of the input was seen, because a parser may have acted on that.
    pub(crate) fn position(&self) -> Option<Position> {
        let Window { line, line_start, line_ends, .. } = *self;
        (!self.has_ended).then(|| Position { offset: self.offset(), line, line_start, line_ends })
    }

    /// Returns the next byte without consuming it. Blocks if the buffer is empty.
    #[inline]
    pub(crate) fn peek(&mut self) -> Option<u8> {
        if self.cursor == self.end && !self.fill() {
            return None;
        }
        self.bytes.get(self.cursor).copied()
    }

    /// Returns the buffered bytes after the cursor. Does not block.
    #[inline]
    pub(crate) fn buffered(&self) -> &[u8] {
        self.bytes.get(self.cursor..self.end).unwrap_or_default()
    }

    /// Reads until `is_enough` accepts the buffered bytes, they reach the target buffer size, or the input ends.
    /// Returns those bytes.
    pub(crate) fn fill_until(&mut self, is_enough: impl Fn(&[u8]) -> bool) -> &[u8] {
        while !is_enough(self.buffered()) && self.buffered().len() < TARGET_BUFFER_BYTES && self.fill() {}
        self.buffered()
    }

    #[inline]
    pub(crate) fn advance(&mut self, bytes: usize) {
        self.cursor += bytes;
    }

    /// Adds `lines` to the line number, and marks the cursor as the start of a line.
    pub(crate) fn count_lines(&mut self, lines: u64) {
        self.line += lines;
        self.line_start = self.discarded_bytes + self.cursor as u64;
    }

    /// Starts a record at the cursor. All earlier bytes may then be discarded.
    #[inline]
    pub(crate) fn begin_record(&mut self) {
        self.start = self.cursor;
    }

    pub(crate) fn record(&self) -> &[u8] {
        self.bytes.get(self.start..self.cursor).unwrap_or_default()
    }

    /// Returns whether the cursor is at the end of an input that may grow, and if so notes that the current record is left
    /// out. A parser calls this for a record that lacks its end.
    pub(crate) fn leaves_record_open(&mut self) -> bool {
        let is_open = self.may_grow && self.peek().is_none() && self.deferred_error.is_none();
        self.has_open_record |= is_open;
        is_open
    }

    /// Returns how many bytes precede the cursor.
    pub(crate) fn offset(&self) -> u64 {
        self.discarded_bytes + self.cursor as u64
    }

    pub(crate) fn record_bytes_max(&self) -> usize {
        self.record_bytes_max
    }

    pub(crate) fn line(&self) -> u64 {
        self.line
    }

    /// Returns the 1-based column of the next byte, counted in bytes.
    pub(crate) fn column(&self) -> u64 {
        self.discarded_bytes + self.cursor as u64 - self.line_start + 1
    }

    /// Returns whether the last read filled the buffer, and the unread bytes do not exceed the target buffer size.
    pub(crate) fn is_full(&self) -> bool {
        self.end == self.bytes.len() && self.buffered().len() <= TARGET_BUFFER_BYTES
    }

    /// Fails with the error that stopped the buffer from being refilled, if any, which the parser has so far seen as
    /// the end of the input. Also fails if `record_bytes` exceeds the record size limit.
    pub(crate) fn check(&self, record_bytes: usize) -> Result<(), Error> {
        match &self.deferred_error {
            Some(error) => Err(error.clone()),
            None if record_bytes > self.record_bytes_max => Err(self.too_large()),
            None => Ok(()),
        }
    }

    /// Reads from the input once. Returns whether that added any bytes.
    #[cold]
    pub(crate) fn fill(&mut self) -> bool {
        if self.has_ended {
            return false;
        }
        if self.cursor - self.start > self.record_bytes_max.saturating_add(2) {
            self.deferred_error = Some(self.too_large());
            self.has_ended = true;
            return false;
        }
        if self.end == self.bytes.len() {
            self.compact_and_grow();
        }
        let read = loop {
            match self.input.read(self.bytes.get_mut(self.end..).unwrap_or_default()) {
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => {
                    self.deferred_error = Some(Error::Unreadable(error.to_string()));
                    break 0;
                }
                Ok(read) => break read,
            }
        };
        self.end += read;
        self.has_ended = read == 0;
        read > 0
    }

    fn compact_and_grow(&mut self) {
        self.bytes.copy_within(self.start..self.end, 0);
        self.discarded_bytes += self.start as u64;
        self.cursor -= self.start;
        self.end -= self.start;
        self.start = 0;
        if self.bytes.len() < TARGET_BUFFER_BYTES || self.end > self.bytes.len() / 2 {
            self.bytes.resize((2 * self.bytes.len()).max(INITIAL_BUFFER_BYTES), 0);
        }
    }

    fn too_large(&self) -> Error {
        let line = self.line;
        let limit = format_limit(self.record_bytes_max);
        Error::TooLarge(format!("line {line}: a record is larger than {limit}"))
    }
}
