//! A sliding buffer over the input, which keeps the current record contiguous in memory.

use std::io::{ErrorKind, Read};

use crate::error::{Error, size};

/// The initial buffer size. It is small, because most bodies are a single small record.
const BYTES_MIN: usize = 1 << 10;

/// The buffer grows to this size while reads fill it, and further only for a long record.
pub(crate) const BYTES_USUAL: usize = 64 << 10;

pub(crate) struct Window<'a> {
    input: Box<dyn Read + 'a>,
    /// Invariant: `start <= at <= end <= bytes.len()`. The current record begins at `start`, the cursor is `at`, and
    /// the buffered input ends at `end`.
    bytes: Vec<u8>,
    start: usize,
    at: usize,
    end: usize,
    /// The number of input bytes already discarded from the buffer.
    dropped: u64,
    line: u64,
    /// The input offset at which the current line begins.
    line_start: u64,
    record_bytes_max: usize,
    has_ended: bool,
    /// A deferred error, which the parser sees as the end of the input. Storing it here lets `peek` avoid returning a
    /// `Result`.
    fault: Option<Error>,
}

impl<'a> Window<'a> {
    pub(crate) fn new(input: Box<dyn Read + 'a>, record_bytes_max: usize) -> Window<'a> {
        Window {
            input,
            bytes: Vec::new(),
            start: 0,
            at: 0,
            end: 0,
            dropped: 0,
            line: 1,
            line_start: 0,
            record_bytes_max,
            has_ended: false,
            fault: None,
        }
    }

    /// Returns the next byte without consuming it. Blocks if the buffer is empty.
    #[inline]
    pub(crate) fn peek(&mut self) -> Option<u8> {
        if self.at == self.end && !self.fill() {
            return None;
        }
        self.bytes.get(self.at).copied()
    }

    /// Returns the buffered bytes after the cursor. Does not block.
    #[inline]
    pub(crate) fn ahead(&self) -> &[u8] {
        self.bytes.get(self.at..self.end).unwrap_or_default()
    }

    /// Reads until `is_enough` accepts the buffered bytes, they reach the target buffer size, or the input ends.
    /// Returns those bytes.
    pub(crate) fn look(&mut self, is_enough: impl Fn(&[u8]) -> bool) -> &[u8] {
        while !is_enough(self.ahead()) && self.ahead().len() < BYTES_USUAL && self.fill() {}
        self.ahead()
    }

    #[inline]
    pub(crate) fn advance(&mut self, bytes: usize) {
        self.at += bytes;
    }

    /// Adds `lines` to the line number, and marks the cursor as the start of a line.
    pub(crate) fn count_lines(&mut self, lines: u64) {
        self.line += lines;
        self.line_start = self.dropped + self.at as u64;
    }

    /// Starts a record at the cursor. All earlier bytes may then be discarded.
    #[inline]
    pub(crate) fn begin(&mut self) {
        self.start = self.at;
    }

    pub(crate) fn record(&self) -> &[u8] {
        self.bytes.get(self.start..self.at).unwrap_or_default()
    }

    pub(crate) fn line(&self) -> u64 {
        self.line
    }

    /// Returns the 1-based column of the next byte, counted in bytes.
    pub(crate) fn column(&self) -> u64 {
        self.dropped + self.at as u64 - self.line_start + 1
    }

    /// Returns whether the last read filled the buffer, and the unread bytes do not exceed the target buffer size.
    pub(crate) fn is_full(&self) -> bool {
        self.end == self.bytes.len() && self.ahead().len() <= BYTES_USUAL
    }

    /// Returns the deferred error, if there is one. Also fails if `record_bytes` exceeds the record size limit.
    pub(crate) fn expect_sound(&self, record_bytes: usize) -> Result<(), Error> {
        match &self.fault {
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
        if self.at - self.start > self.record_bytes_max.saturating_add(2) {
            self.fault = Some(self.too_large());
            self.has_ended = true;
            return false;
        }
        if self.end == self.bytes.len() {
            self.make_room();
        }
        let read = loop {
            match self.input.read(self.bytes.get_mut(self.end..).unwrap_or_default()) {
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => {
                    self.fault = Some(Error::Unreadable(error.to_string()));
                    break 0;
                }
                Ok(read) => break read,
            }
        };
        self.end += read;
        self.has_ended = read == 0;
        read > 0
    }

    fn make_room(&mut self) {
        self.bytes.copy_within(self.start..self.end, 0);
        self.dropped += self.start as u64;
        self.at -= self.start;
        self.end -= self.start;
        self.start = 0;
        if self.bytes.len() < BYTES_USUAL || self.end > self.bytes.len() / 2 {
            self.bytes.resize((2 * self.bytes.len()).max(BYTES_MIN), 0);
        }
    }

    fn too_large(&self) -> Error {
        let line = self.line;
        let limit = size(self.record_bytes_max);
        Error::TooLarge(format!("line {line}: a record has more than {limit}"))
    }
}
