//! A query result: backend messages that arrive from the engine in pieces of any size.

use bytes::BytesMut;
use pgwire::messages::data::{NoData, ParameterDescription, RowDescription};
use pgwire::messages::extendedquery::PortalSuspended;
use pgwire::messages::response::CommandComplete;
use pgwire::messages::{DecodeContext, Message};

use crate::error::{INTERNAL_ERROR, PROGRAM_LIMIT_EXCEEDED, SqlError};
use crate::frontend::{HEADER_BYTES, Header, consume};
use crate::output::Output;
use crate::request::ResultId;

/// A row is buffered whole, so that an error can follow any message.
const ROW_BYTES_MAX: usize = 256 << 20;

/// The part of a result that has arrived and has not been sent.
#[derive(Debug)]
pub(crate) struct QueryResult {
    /// `None` once the last piece has arrived.
    pub(crate) id: Option<ResultId>,
    buffer: BytesMut,
    /// `None` until the first message has been read.
    shape: Option<Shape>,
}

/// What a statement returns.
#[derive(Debug)]
pub(crate) enum Shape {
    Rows(RowDescription),
    Copy,
}

/// The progress of one `Execute` message.
#[derive(Debug, Default)]
pub(crate) struct RowCount {
    pub(crate) limit: Option<u64>,
    pub(crate) sent: u64,
}

impl QueryResult {
    pub(crate) fn pending(id: ResultId) -> QueryResult {
        QueryResult { id: Some(id), buffer: BytesMut::new(), shape: None }
    }

    /// Creates a result that the connection has produced without an engine.
    pub(crate) fn complete(messages: Output) -> QueryResult {
        QueryResult { id: None, buffer: messages.into_bytes().into(), shape: None }
    }

    pub(crate) fn push(&mut self, piece: &[u8]) -> Result<(), SqlError> {
        if self.buffer.len() > ROW_BYTES_MAX {
            let message = format!("a row of the result is larger than {} MiB", ROW_BYTES_MAX >> 20);
            return Err(SqlError::new(PROGRAM_LIMIT_EXCEEDED, message));
        }
        self.buffer.extend_from_slice(piece);
        Ok(())
    }

    /// Reads the result of a `Describe` action, once it has ended.
    pub(crate) fn read_description(&mut self) -> Result<Option<(ParameterDescription, Shape)>, SqlError> {
        if self.id.is_some() {
            return Ok(None);
        }
        let parameters = self.decode()?;
        let shape = match self.buffer.first() {
            Some(b'n') => Shape::Copy,
            _ => Shape::Rows(self.decode()?),
        };
        Ok(Some((parameters, shape)))
    }

    pub(crate) fn shape(&self) -> Option<&Shape> {
        self.shape.as_ref()
    }

    /// Reads the first message of the result of an `Execute` action, if it has arrived.
    pub(crate) fn read_shape(&mut self) -> Result<Option<&Shape>, SqlError> {
        self.shape = match self.whole_message_at(0)? {
            None => None,
            // `CopyOutResponse` is sent with the data.
            Some(Header { tag: b'H', .. }) => Some(Shape::Copy),
            Some(_) => Some(Shape::Rows(self.decode()?)),
        };
        Ok(self.shape.as_ref())
    }

    /// Sends the rows that have arrived. Returns whether the response is complete, or else needs another piece.
    ///
    /// At the row limit, this looks one message ahead. If that is `CommandComplete`, it waits for the end as usual.
    /// Otherwise a client that fetches the only row of a result would have the finished query canceled.
    pub(crate) fn send_rows(&mut self, rows: &mut RowCount, output: &mut Output) -> Result<bool, SqlError> {
        let is_copy = matches!(self.shape, Some(Shape::Copy));
        let mut end = 0;
        let next = loop {
            let Some(header) = self.whole_message_at(end)? else { break None };
            match header.tag {
                b'D' if !is_copy && rows.limit != Some(rows.sent) => rows.sent += 1,
                b'H' | b'd' | b'c' if is_copy => {}
                b'D' if !is_copy => break Some(header),
                b'C' if end + header.message_bytes == self.buffer.len() => {
                    // The query may still fail.
                    break self.id.is_none().then_some(header);
                }
                _ => return Err(malformed()),
            }
            end += header.message_bytes;
        };
        output.forward(self.buffer.get(..end).unwrap_or_default());
        consume(&mut self.buffer, end);
        if next.is_none() {
            return Ok(false);
        }
        if rows.limit == Some(rows.sent) {
            output.send(&PortalSuspended::new());
        } else {
            self.send_command_complete(rows.sent, output);
        }
        Ok(true)
    }

    /// The message stays in the buffer, because a portal at its end can be executed again.
    fn send_command_complete(&self, row_count: u64, output: &mut Output) {
        if self.buffer.get(HEADER_BYTES..).is_some_and(|tag| tag.starts_with(b"SELECT ")) {
            // The engine has counted all rows, but the tag counts those of this `Execute`.
            output.send(&CommandComplete::new(format!("SELECT {row_count}")));
        } else {
            output.forward(&self.buffer);
        }
    }

    fn whole_message_at(&self, offset: usize) -> Result<Option<Header>, SqlError> {
        let rest = self.buffer.get(offset..).unwrap_or_default();
        match Header::read(rest) {
            Some(header) if header.message_bytes < HEADER_BYTES => Err(malformed()),
            Some(header) if header.message_bytes <= rest.len() => Ok(Some(header)),
            _ if self.id.is_some() => Ok(None),
            _ => Err(malformed()),
        }
    }

    fn decode<M: Message>(&mut self) -> Result<M, SqlError> {
        if self.buffer.first().copied() != M::message_type() {
            return Err(malformed());
        }
        M::decode(&mut self.buffer, &DecodeContext::default()).ok().flatten().ok_or_else(malformed)
    }

    pub(crate) fn held_bytes(&self) -> usize {
        let description_bytes = match &self.shape {
            Some(Shape::Rows(columns)) => columns.message_length() + size_of_val(columns.fields.as_slice()),
            _ => 0,
        };
        self.buffer.capacity() + description_bytes
    }
}

impl Shape {
    /// Sends the response to `Describe`.
    pub(crate) fn describe(&self, output: &mut Output) {
        match self {
            Shape::Rows(columns) => output.send(columns),
            Shape::Copy => output.send(&NoData::new()),
        }
    }

    pub(crate) fn column_types(&self) -> Vec<u32> {
        match self {
            Shape::Rows(columns) => columns.fields.iter().map(|column| column.type_id).collect(),
            Shape::Copy => Vec::new(),
        }
    }
}

fn malformed() -> SqlError {
    SqlError::new(INTERNAL_ERROR, "the query engine sent a malformed result")
}
