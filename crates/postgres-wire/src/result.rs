//! A query result: backend messages that arrive from the engine in pieces of any size.

use bytes::BytesMut;
use pgwire::messages::data::{FieldDescription, NoData, ParameterDescription, RowDescription};
use pgwire::messages::extendedquery::PortalSuspended;
use pgwire::messages::response::CommandComplete;
use pgwire::messages::startup::ParameterStatus;
use pgwire::messages::{DecodeContext, Message};
use query_wire::{DescribedColumn, ValueFormat};

use crate::error::{INTERNAL_ERROR, PROGRAM_LIMIT_EXCEEDED, SqlError};
use crate::frontend::{HEADER_BYTES, Header, consume};
use crate::output::Output;
use crate::request::ResultId;

/// A row is buffered whole, so that an error can follow any message.
const ROW_BYTES_MAX: usize = 256 << 20;

/// The part of a result that has arrived and has not been sent.
#[derive(Debug, Default)]
pub(crate) struct QueryResult {
    /// `None` once the last piece has arrived.
    pub(crate) id: Option<ResultId>,
    buffer: BytesMut,
    /// `None` until the first message has been read.
    shape: Option<Shape>,
    /// The calls of `set_config`, which take effect when the statement is executed.
    pub(crate) changed_settings: Vec<ParameterStatus>,
    /// How many rows have been sent or skipped.
    pub(crate) rows_read: u64,
    /// The number of the current row. It is ahead of `rows_read` if a client has not read all rows of its `FETCH`.
    pub(crate) position: u64,
}

/// What a statement returns.
#[derive(Debug)]
pub(crate) enum Shape {
    Rows(RowDescription),
    /// No rows, or those of a `COPY`, which have no description.
    NoData,
}

/// What decides how a client reads a column, and under which name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Column {
    pub(crate) described: DescribedColumn,
    type_modifier: i32,
}

/// The progress of one `Execute` message.
#[derive(Debug, Default)]
pub(crate) struct RowCount {
    pub(crate) limit: Option<u64>,
    pub(crate) sent: u64,
}

impl QueryResult {
    pub(crate) fn pending(id: ResultId) -> QueryResult {
        QueryResult { id: Some(id), ..QueryResult::default() }
    }

    /// Creates a result that the connection has produced without an engine.
    pub(crate) fn complete(messages: Output) -> QueryResult {
        QueryResult { buffer: messages.into_bytes().into(), ..QueryResult::default() }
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
            Some(b'n') => Shape::NoData,
            _ => Shape::Rows(self.decode()?),
        };
        Ok(Some((parameters, shape)))
    }

    pub(crate) fn shape(&self) -> Option<&Shape> {
        self.shape.as_ref()
    }

    /// Reads the first message of the result of an `Execute` action, if it has arrived.
    pub(crate) fn read_shape(&mut self) -> Result<Option<&Shape>, SqlError> {
        while let Some(Header { tag: b'S', .. }) = self.whole_message_at(0)? {
            let setting = self.decode()?;
            self.changed_settings.push(setting);
        }
        self.shape = match self.whole_message_at(0)? {
            None => None,
            // `CopyOutResponse` is sent with the data.
            Some(Header { tag: b'H', .. }) => Some(Shape::NoData),
            Some(_) => Some(Shape::Rows(self.decode()?)),
        };
        Ok(self.shape.as_ref())
    }

    /// Sends the rows that have arrived, and at their end the message that completes an `Execute`. Returns whether the
    /// response is complete, or else needs another piece.
    pub(crate) fn send_rows(&mut self, rows: &mut RowCount, output: &mut Output) -> Result<bool, SqlError> {
        if !self.skip_to(self.position)? || !self.take_rows(rows, |bytes| output.forward(bytes))? {
            return Ok(false);
        }
        if rows.limit == Some(rows.sent) {
            output.send(&PortalSuspended::new());
        } else {
            self.send_command_complete(rows.sent, output);
        }
        Ok(true)
    }

    /// Drops rows until `count` have been read. Returns whether they have, or the result has ended.
    pub(crate) fn skip_to(&mut self, count: u64) -> Result<bool, SqlError> {
        if count <= self.rows_read {
            return Ok(true);
        }
        self.take_rows(&mut RowCount { limit: Some(count - self.rows_read), sent: 0 }, |_| {})
    }

    /// Passes on the rows that have arrived. Returns whether the limit or the end is reached.
    ///
    /// At the row limit, this looks one message ahead. If that is `CommandComplete`, it waits for the end as usual.
    /// Otherwise a client that fetches the only row of a result would have the finished query canceled.
    pub(crate) fn take_rows(
        &mut self,
        rows: &mut RowCount,
        take: impl FnOnce(&[u8]),
    ) -> Result<bool, SqlError> {
        let sent_before = rows.sent;
        let is_copy = matches!(self.shape, Some(Shape::NoData));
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
        take(self.buffer.get(..end).unwrap_or_default());
        consume(&mut self.buffer, end);
        self.rows_read += rows.sent - sent_before;
        self.position = self.position.max(self.rows_read);
        Ok(next.is_some())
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
        let settings = self.changed_settings.iter().map(Message::message_length);
        self.buffer.capacity() + description_bytes + settings.sum::<usize>()
    }
}

impl Shape {
    /// Sends the response to `Describe`.
    pub(crate) fn describe(&self, output: &mut Output) {
        match self {
            Shape::Rows(columns) => output.send(columns),
            Shape::NoData => output.send(&NoData::new()),
        }
    }

    /// Returns what a client may keep of the description, to decode later results by it.
    pub(crate) fn columns(&self) -> Vec<Column> {
        let column = |field: &FieldDescription| Column {
            described: DescribedColumn::new(&field.name, field.type_id),
            type_modifier: field.type_modifier,
        };
        self.fields().iter().map(column).collect()
    }

    /// Returns the same columns in other formats, of which there is one for each column, one for all, or none for text.
    pub(crate) fn in_formats(&self, formats: &[ValueFormat]) -> RowDescription {
        let convert = |(index, field): (usize, &FieldDescription)| {
            let is_binary = formats.get(index).or(formats.first()) == Some(&ValueFormat::Binary);
            let FieldDescription { table_id, column_id, type_id, type_size, type_modifier, .. } = *field;
            let name = field.name.clone();
            FieldDescription::new(
                name,
                table_id,
                column_id,
                type_id,
                type_size,
                type_modifier,
                is_binary.into(),
            )
        };
        RowDescription::new(self.fields().iter().enumerate().map(convert).collect())
    }

    pub(crate) fn has_formats(&self, formats: &[ValueFormat]) -> bool {
        self.fields() == self.in_formats(formats).fields
    }

    fn fields(&self) -> &[FieldDescription] {
        match self {
            Shape::Rows(columns) => &columns.fields,
            Shape::NoData => &[],
        }
    }
}

fn malformed() -> SqlError {
    SqlError::new(INTERNAL_ERROR, "the query engine sent a malformed result")
}
