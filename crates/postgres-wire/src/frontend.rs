//! The client's messages: framing, size limits and decoding.

use bytes::{Buf, BytesMut};
use pgwire::messages::extendedquery::{self, Bind, Close, Describe, Execute, Flush, Parse};
use pgwire::messages::simplequery::Query;
use pgwire::messages::startup::Password;
use pgwire::messages::{DecodeContext, Message};

use crate::error::{FEATURE_NOT_SUPPORTED, PROTOCOL_VIOLATION, SqlError};

/// The maximum size of a message from an authenticated client. A query over HTTP has the same limit.
pub const MESSAGE_BYTES_MAX: usize = 1 << 20;

/// The maximum size of a message before authentication, as in `PostgreSQL`.
pub(crate) const STARTUP_BYTES_MAX: usize = 10_000;

/// The size of a message's type and length.
pub(crate) const HEADER_BYTES: usize = 5;

/// The type and size of a message.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Header {
    pub(crate) tag: u8,
    /// Includes the header. The sender may claim anything, even less than [`HEADER_BYTES`].
    pub(crate) message_bytes: usize,
}

impl Header {
    pub(crate) fn read(bytes: &[u8]) -> Option<Header> {
        let (&tag, rest) = bytes.split_first()?;
        Some(Header { tag, message_bytes: read_length(rest)?.saturating_add(1) })
    }

    /// Fails for a header that no client sends. The start of the next message is then unknown.
    pub(crate) fn ensure_valid(self) -> Result<(), SqlError> {
        if !b"QPBDECHSXFdcf".contains(&self.tag) {
            let message = format!("invalid frontend message type {}", self.tag);
            return Err(SqlError::new(PROTOCOL_VIOLATION, message));
        }
        if !(HEADER_BYTES..=1 << 30).contains(&self.message_bytes) {
            return Err(SqlError::new(PROTOCOL_VIOLATION, "invalid message length"));
        }
        Ok(())
    }
}

pub(crate) fn read_length(bytes: &[u8]) -> Option<usize> {
    usize::try_from(u32::from_be_bytes(*bytes.first_chunk()?)).ok()
}

/// Removes bytes from the front. A small rest is copied, so that it does not keep a large allocation alive.
pub(crate) fn consume(buffer: &mut BytesMut, count: usize) {
    buffer.advance(count);
    if buffer.len() < count {
        *buffer = BytesMut::from(&**buffer);
    }
}

/// The bytes that have been received and not yet decoded.
#[derive(Debug, Default)]
pub(crate) struct Input {
    buffer: BytesMut,
    /// The part of a rejected message that has not arrived yet. `buffer` is empty until this is 0.
    discard_bytes: usize,
}

impl Input {
    pub(crate) fn push(&mut self, bytes: &[u8]) {
        let (discarded, kept) = bytes.split_at(self.discard_bytes.min(bytes.len()));
        self.discard_bytes -= discarded.len();
        self.buffer.extend_from_slice(kept);
    }

    pub(crate) fn bytes(&self) -> &[u8] {
        &self.buffer
    }

    /// Removes a message if all of it has arrived.
    pub(crate) fn take(&mut self, message_bytes: usize) -> Option<BytesMut> {
        let message = BytesMut::from(self.buffer.get(..message_bytes)?);
        self.discard(message_bytes);
        Some(message)
    }

    /// Drops a message, including the part that is still to come.
    pub(crate) fn discard(&mut self, message_bytes: usize) {
        self.discard_bytes = message_bytes.saturating_sub(self.buffer.len());
        consume(&mut self.buffer, message_bytes - self.discard_bytes);
    }

    pub(crate) fn held_bytes(&self) -> usize {
        self.buffer.capacity()
    }
}

/// A message of an authenticated client. The unnamed statement and portal have the empty name.
#[derive(Debug)]
pub(crate) enum Frontend {
    Query(String),
    Parse(Parse),
    Bind(Bind),
    DescribeStatement(String),
    DescribePortal(String),
    Execute(Execute),
    CloseStatement(String),
    ClosePortal(String),
    Flush,
    Sync,
}

impl Frontend {
    pub(crate) fn decode(tag: u8, message: &[u8]) -> Result<Frontend, SqlError> {
        let body = message.get(HEADER_BYTES..).unwrap_or_default();
        let after_target = body.get(1..).unwrap_or_default();
        match tag {
            b'Q' | b'E' => ensure_strings(body, 1)?,
            b'P' | b'B' => ensure_strings(body, 2)?,
            b'D' | b'C' => ensure_strings(after_target, 1)?,
            _ => {}
        }
        Ok(match (tag, body.first()) {
            (b'Q', _) => Frontend::Query(decode_exactly::<Query>(body)?.query),
            (b'P', _) => Frontend::Parse(decode_exactly(body)?),
            (b'B', _) => Frontend::Bind(decode_exactly(body)?),
            (b'E', _) => Frontend::Execute(decode_exactly(body)?),
            (b'D', Some(b'S')) => {
                Frontend::DescribeStatement(decode_exactly::<Describe>(body)?.name.unwrap_or_default())
            }
            (b'D', Some(b'P')) => {
                Frontend::DescribePortal(decode_exactly::<Describe>(body)?.name.unwrap_or_default())
            }
            (b'C', Some(b'S')) => {
                Frontend::CloseStatement(decode_exactly::<Close>(body)?.name.unwrap_or_default())
            }
            (b'C', Some(b'P')) => {
                Frontend::ClosePortal(decode_exactly::<Close>(body)?.name.unwrap_or_default())
            }
            (b'H', _) => decode_exactly::<Flush>(body).map(|_| Frontend::Flush)?,
            (b'S', _) => decode_exactly::<extendedquery::Sync>(body).map(|_| Frontend::Sync)?,
            (b'F', _) => {
                return Err(SqlError::new(
                    FEATURE_NOT_SUPPORTED,
                    "fast-path function calls are not supported",
                )
                .hint("call the function in a SELECT"));
            }
            _ => return Err(invalid_format()),
        })
    }
}

pub(crate) fn decode_password(message: &[u8]) -> Result<String, SqlError> {
    let body = message.get(HEADER_BYTES..).unwrap_or_default();
    ensure_strings(body, 1)?;
    Ok(decode_exactly::<Password>(body)?.password)
}

/// Checks the strings at the start of a body. `pgwire` would replace invalid UTF-8, and read an unterminated string as
/// an empty one.
fn ensure_strings(mut body: &[u8], count: usize) -> Result<(), SqlError> {
    for _ in 0..count {
        let string = std::ffi::CStr::from_bytes_until_nul(body).map_err(|_| invalid_format())?;
        string.to_str().map_err(|_| SqlError::invalid_utf8())?;
        body = body.get(string.count_bytes() + 1..).unwrap_or_default();
    }
    Ok(())
}

/// Decodes a body, and checks that it encodes to the same bytes. `pgwire` ignores trailing bytes, and reads any negative
/// length as NULL.
fn decode_exactly<M: Message>(body: &[u8]) -> Result<M, SqlError> {
    let message = M::decode_body(&mut BytesMut::from(body), body.len() + 4, &DecodeContext::default())
        .map_err(|_| invalid_format())?;
    let mut encoded = BytesMut::with_capacity(body.len());
    message.encode_body(&mut encoded).map_err(|_| invalid_format())?;
    if *encoded == *body { Ok(message) } else { Err(invalid_format()) }
}

fn invalid_format() -> SqlError {
    SqlError::new(PROTOCOL_VIOLATION, "invalid message format")
}
