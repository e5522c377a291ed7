//! Walks the resources and scopes of an export request, and collects a row for each item (log record, span or data
//! point) within a memory limit.

use std::ops::Range;

use intake::Error;
use prost::Message;
use prost::bytes::Bytes;
use serde::Deserialize;
use serde::de::DeserializeOwned;

use crate::common::{Resource, Scope};
use crate::encoding::{Encoding, Field};
use crate::json;
use crate::object_writer::{ObjectWriter, close};
use crate::response::PartialSuccess;
use crate::signal::Signal;

/// An item (log record, span or data point) with more bytes or more nested values than these limits is rejected.
const ITEM_BYTES_MAX: usize = 4 << 20;
pub(crate) const VALUES_MAX: usize = 100_000;

/// The size limit of a JSON row. Longer rows are rejected, because the sealer would not parse them into columns.
const ROW_BYTES_MAX: usize = 16 << 20;

/// Worst-case memory estimates: the bytes per decoded value, and the factor by which an input byte grows as a number or
/// an escape sequence.
pub(crate) const VALUE_BYTES: usize = 256;
pub(crate) const EXPANSION_FACTOR: usize = 8;

/// An item (log record, span or data point) up to this size is decoded without first estimating its memory, because it
/// takes a few hundred kilobytes at worst.
const SMALL_ITEM_BYTES_MAX: usize = 2 << 10;

/// A piece of a request ends with the row that takes it to this size.
pub const PIECE_BYTES: usize = 8 << 20;

/// The size limit of all rows of a request. It limits the work that a small request with a large resource can cause.
const ROWS_BYTES_MAX: usize = 512 << 20;

/// The place of a row in a request: the numbers of its resource, scope, item and data point, each counted from 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Position([usize; 4]);

/// The nesting levels of a request, as indexes into a [`Position`].
#[derive(Clone, Copy, Debug)]
enum Level {
    Resource,
    Scope,
    Item,
    Row,
}

impl Position {
    pub(crate) const FIRST: Position = Position([0; 4]);
    pub(crate) const END: Position = Position([usize::MAX; 4]);
}

#[derive(Debug, Default)]
pub(crate) struct Output {
    /// The rows of the first piece.
    pub(crate) lines: Vec<u8>,
    /// Where the other pieces begin. Their rows are only measured.
    pub(crate) piece_starts: Vec<Position>,
    pub(crate) rejected: Option<PartialSuccess>,
    pub(crate) has_arrival_time: bool,
}

/// Adds the rows of one log record, span or metric.
pub(crate) type AddItemFn = fn(&mut RequestDecoder, Bytes) -> Result<(), Error>;

pub(crate) struct RequestDecoder {
    pub(crate) encoding: Encoding,
    pub(crate) output: Output,
    bytes_max: usize,
    /// The rows to convert. Messages without any of them are not decoded.
    wanted: Range<Position>,
    position: Position,
    /// The time of an item that has none, or 0.
    default_time: u64,
    piece_bytes: usize,
    total_bytes: usize,
    /// The encoded columns that all rows of the current scope share. The prefix follows the row's timestamp, and the
    /// suffix ends the row.
    pub(crate) row_prefix: Vec<u8>,
    pub(crate) row_suffix: Vec<u8>,
    /// The decoding error of the current resource, scope or metric. Only the items under it are rejected.
    pub(crate) parent_error: Option<String>,
}

/// The scalar fields of the wrapper messages, such as `ResourceLogs` and `ScopeLogs`.
#[derive(Clone, PartialEq, Message, Deserialize)]
#[serde(default, rename_all = "camelCase", expecting = "an object")]
struct Wrapper {
    #[prost(bytes = "bytes", tag = "3")]
    #[serde(deserialize_with = "json::text", alias = "schema_url")]
    schema_url: Bytes,
}

impl RequestDecoder {
    pub(crate) fn new(
        encoding: Encoding,
        wanted: Range<Position>,
        default_time: u64,
        bytes_max: usize,
    ) -> RequestDecoder {
        RequestDecoder {
            encoding,
            output: Output::default(),
            bytes_max,
            wanted,
            position: Position::FIRST,
            default_time,
            piece_bytes: 0,
            total_bytes: 0,
            row_prefix: Vec::new(),
            row_suffix: Vec::new(),
            parent_error: None,
        }
    }

    /// Allocates the likely size of the rows.
    pub(crate) fn reserve_for(&mut self, body_bytes: usize) {
        self.output.lines.reserve((3 * body_bytes).min(PIECE_BYTES + (1 << 20)).min(self.bytes_max));
    }

    /// Moves on to the next message of a level, and returns whether it can contain a wanted row.
    fn advance(&mut self, level: Level) -> bool {
        let depth = level as usize + 1;
        let (outer, inner) = self.position.0.split_at_mut(depth);
        inner.fill(0);
        if let Some(number) = outer.last_mut() {
            *number += 1;
        }
        outer.iter().ge(self.wanted.start.0.iter().take(depth)) && self.position < self.wanted.end
    }

    pub(crate) fn add_resources(
        &mut self,
        signal: Signal,
        request: &Bytes,
        add: AddItemFn,
    ) -> Result<(), Error> {
        let [resources, scopes, items] = signal.fields();
        let encoding = self.encoding;
        encoding.for_each_message(request, &[resources], |_, resource_bytes| {
            if !self.advance(Level::Resource) {
                return Ok(());
            }

            self.parent_error = None;
            let (resource, wrapper): (Resource, _) =
                self.decode_header(&resource_bytes, &[Field::new(1, "resource")])?;
            self.row_prefix.clear();
            self.row_suffix.clear();
            resource.write_service(&mut ObjectWriter(&mut self.row_prefix));
            resource.write(&mut ObjectWriter(&mut self.row_suffix));
            ObjectWriter(&mut self.row_suffix).string("resource_schema_url", &wrapper.schema_url);
            drop(resource);

            let resource_columns_len = self.row_suffix.len();
            let resource_error = self.parent_error.take();
            encoding.for_each_message(
                &resource_bytes,
                &[scopes, signal.legacy_scopes_field()],
                |_, scope_bytes| {
                    if !self.advance(Level::Scope) {
                        return Ok(());
                    }

                    self.parent_error.clone_from(&resource_error);
                    let (scope, wrapper): (Scope, _) = self.decode_header(
                        &scope_bytes,
                        &[Field::new(1, "scope"), Field::new(1, "instrumentationLibrary")],
                    )?;
                    self.row_suffix.truncate(resource_columns_len);
                    scope.write(&mut ObjectWriter(&mut self.row_suffix));
                    ObjectWriter(&mut self.row_suffix).string("scope_schema_url", &wrapper.schema_url);
                    drop(scope);

                    encoding.for_each_message(&scope_bytes, &[items], |_, item| {
                        if self.advance(Level::Item) { add(self, item) } else { Ok(()) }
                    })
                },
            )
        })
    }

    /// Decodes the resource or scope in a wrapper message such as `ResourceLogs` or `ScopeLogs`, and the wrapper's own
    /// fields.
    fn decode_header<T: Message + Default + DeserializeOwned>(
        &mut self,
        message: &Bytes,
        fields: &[Field],
    ) -> Result<(T, Wrapper), Error> {
        let mut header = T::default();
        let encoding = self.encoding;
        let field_name = fields.first().map_or("", |field| field.json_key);
        encoding.for_each_message(message, fields, |_, bytes| {
            let decoded = self.decode_item(bytes)?;
            header = self.unwrap_or_record_error(decoded, field_name);
            Ok(())
        })?;
        let wrapper: Wrapper = self.unwrap_or_record_error(encoding.decode(message.clone()), field_name);
        self.ensure_memory(EXPANSION_FACTOR * wrapper.schema_url.len())?;
        Ok((header, wrapper))
    }

    /// Unwraps a decoded resource, scope or metric. On error, returns the default and records the error, so that the
    /// items under it are rejected.
    pub(crate) fn unwrap_or_record_error<T: Default>(&mut self, decoded: Result<T, String>, name: &str) -> T {
        decoded.unwrap_or_else(|error| {
            self.parent_error.get_or_insert_with(|| {
                format!("its {name} cannot be read: {}", error.split_at(error.floor_char_boundary(300)).0)
            });
            T::default()
        })
    }

    /// Decodes an item. The inner error rejects only this item. The outer error fails the request, because the memory
    /// limit would be exceeded.
    pub(crate) fn decode_item<T: Message + Default + DeserializeOwned>(
        &self,
        item: Bytes,
    ) -> Result<Result<T, String>, Error> {
        if item.len() > SMALL_ITEM_BYTES_MAX {
            let values = self.encoding.count_messages(&item, VALUES_MAX);
            if item.len() > ITEM_BYTES_MAX || values > VALUES_MAX {
                return Ok(Err(format!(
                    "it has more than {} MiB, or more than {VALUES_MAX} values",
                    ITEM_BYTES_MAX >> 20
                )));
            }
            self.ensure_memory(EXPANSION_FACTOR * item.len() + VALUE_BYTES * values)?;
        }
        Ok(self.encoding.decode(item))
    }

    /// Decodes an item and appends its row, or counts the item as rejected.
    pub(crate) fn add_row<T: Message + Default + DeserializeOwned>(
        &mut self,
        item: Bytes,
        validate: fn(T) -> Result<T, String>,
        time: fn(&T) -> u64,
        write: fn(&T, &mut ObjectWriter<'_>),
    ) -> Result<(), Error> {
        if !self.advance(Level::Row) {
            return Ok(());
        }
        if let Some(error) = self.parent_error.clone() {
            self.reject(&error);
            return Ok(());
        }

        let item = match self.decode_item(item)?.and_then(validate) {
            Ok(item) => item,
            Err(error) => {
                self.reject(&error);
                return Ok(());
            }
        };

        self.ensure_memory(self.row_prefix.len() + self.row_suffix.len())?;
        let mut time = time(&item);
        if time == 0 && self.default_time > 0 {
            time = self.default_time;
            self.output.has_arrival_time = true;
        }

        let start = self.output.lines.len();
        let lines = &mut self.output.lines;
        lines.push(b'{');
        ObjectWriter(lines).row_timestamp(time);
        lines.extend_from_slice(&self.row_prefix);
        write(&item, &mut ObjectWriter(lines));
        lines.extend_from_slice(&self.row_suffix);
        close(lines, b'}');
        lines.push(b'\n');
        self.finish_row(start)
    }

    /// Accounts for the row that was written from `start` on, and keeps it only if it belongs to the first piece.
    fn finish_row(&mut self, start: usize) -> Result<(), Error> {
        let row_bytes = self.output.lines.len() - start;
        // An oversized row counts too. Otherwise a request could waste CPU time on any number of such rows.
        self.total_bytes += row_bytes;
        if self.total_bytes > ROWS_BYTES_MAX {
            return Err(Error::TooLarge(format!(
                "the rows of the request exceed {} MiB, because each row repeats its resource: send smaller batches",
                ROWS_BYTES_MAX >> 20
            )));
        }
        if row_bytes > ROW_BYTES_MAX {
            self.output.lines.truncate(start);
            self.reject(&format!("its row is larger than {} MiB", ROW_BYTES_MAX >> 20));
            return Ok(());
        }
        self.ensure_memory(0)?;
        if self.piece_bytes >= PIECE_BYTES {
            self.output.piece_starts.push(self.position);
            self.piece_bytes = 0;
        }
        self.piece_bytes += row_bytes;
        if !self.output.piece_starts.is_empty() {
            self.output.lines.truncate(start);
        }
        Ok(())
    }

    fn reject(&mut self, reason: &str) {
        let message =
            || format!("an item was rejected: {}", reason.split_at(reason.floor_char_boundary(300)).0);
        let rejected =
            self.output.rejected.get_or_insert_with(|| PartialSuccess { count: 0, why: message() });
        rejected.count += 1;
    }

    pub(crate) fn ensure_memory(&self, bytes: usize) -> Result<(), Error> {
        if self.output.lines.len() + self.row_prefix.len() + self.row_suffix.len() + bytes > self.bytes_max {
            return Err(Error::TooLarge(
                "an item of the request needs too much memory, together with its resource and its scope"
                    .to_owned(),
            ));
        }
        Ok(())
    }
}
