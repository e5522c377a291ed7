//! The bytes that wait to be written to the client.

use bytes::{Bytes, BytesMut};
use pgwire::messages::Message;
use pgwire::messages::response::{ErrorResponse, NoticeResponse};

use crate::error::SqlError;

/// Output is written once it has this size, so a client that does not read stops the connection's progress.
const WRITE_BYTES: usize = 32 << 10;

/// Error messages quote the client's input, and are cut to this size.
const ERROR_FIELD_BYTES_MAX: usize = 8 << 10;

/// A buffer of whole messages.
#[derive(Debug, Default)]
pub(crate) struct Output {
    buffer: BytesMut,
    is_flushed: bool,
}

impl Output {
    pub(crate) fn send(&mut self, message: &impl Message) {
        message.encode(&mut self.buffer).expect("each message is built from parts of limited size");
    }

    /// Appends messages that are already encoded.
    pub(crate) fn forward(&mut self, messages: &[u8]) {
        self.buffer.extend_from_slice(messages);
    }

    pub(crate) fn error(&mut self, error: &SqlError) {
        self.send(&ErrorResponse::new(fields("ERROR", error)));
        self.flush();
    }

    pub(crate) fn fatal(&mut self, error: &SqlError) {
        self.send(&ErrorResponse::new(fields("FATAL", error)));
        self.flush();
    }

    pub(crate) fn warning(&mut self, warning: &SqlError) {
        self.send(&NoticeResponse::new(fields("WARNING", warning)));
    }

    /// Makes the buffered messages due, however small they are.
    pub(crate) fn flush(&mut self) {
        self.is_flushed = !self.buffer.is_empty();
    }

    /// Returns the buffered messages if they are due. That frees the buffer, so an idle connection has none.
    pub(crate) fn take_due(&mut self) -> Option<Bytes> {
        (self.is_flushed || self.buffer.len() >= WRITE_BYTES).then(|| std::mem::take(self).into_bytes())
    }

    pub(crate) fn into_bytes(self) -> Bytes {
        self.buffer.freeze()
    }

    pub(crate) fn held_bytes(&self) -> usize {
        self.buffer.capacity()
    }
}

fn fields(severity: &str, error: &SqlError) -> Vec<(u8, String)> {
    let position = error.position.map(|position| position.to_string());
    let all = [
        (b'S', Some(severity)),
        (b'V', Some(severity)),
        (b'C', Some(error.code.as_str())),
        (b'M', Some(error.message.as_str())),
        (b'H', error.hint.as_deref()),
        (b'P', position.as_deref()),
        (b'R', error.routine),
    ];
    // A NUL, which the engine may quote from a record, would end its field early.
    let clean = |text: &str| text[..text.floor_char_boundary(ERROR_FIELD_BYTES_MAX)].replace('\0', "\\0");
    all.into_iter().filter_map(|(code, text)| Some((code, clean(text?)))).collect()
}
