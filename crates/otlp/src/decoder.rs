//! Walks the resources and scopes of an export request, and collects a row for each item (log record, span or data
//! point) within a memory limit.

use intake::{Error, Format, raw_json};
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

/// The result of decoding an export request.
#[derive(Debug, Default)]
pub struct Rows {
    /// The rows, as newline-delimited JSON.
    pub lines: Vec<u8>,
    /// Describes the rejected items, if there are any.
    pub rejected: Option<PartialSuccess>,
}

/// Adds the rows of one log record, span or metric.
pub(crate) type AddItemFn = fn(&mut RequestDecoder, Bytes) -> Result<(), Error>;

pub(crate) struct RequestDecoder {
    pub(crate) encoding: Encoding,
    rows: Rows,
    bytes_max: usize,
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
    pub(crate) fn decode_request(
        signal: Signal,
        encoding: Encoding,
        body: &Bytes,
        bytes_max: usize,
        add: AddItemFn,
    ) -> Result<Rows, Error> {
        let mut decoder = RequestDecoder {
            encoding,
            rows: Rows::default(),
            bytes_max,
            row_prefix: Vec::new(),
            row_suffix: Vec::new(),
            parent_error: None,
        };
        decoder.rows.lines.reserve(bytes_max.min(3 * body.len()));
        if encoding == Encoding::Protobuf {
            decoder.add_resources(signal, body, add)?;
        } else {
            // A JSON body may hold several export requests, because the OpenTelemetry Collector's file exporter writes
            // one per line.
            let lines = Bytes::from(intake::lines(body, Format::Json.into(), bytes_max / 2)?.into_owned());
            decoder.bytes_max = bytes_max.saturating_sub(lines.len());
            for line in lines.split(|byte| *byte == b'\n').filter(|line| !line.is_empty()) {
                ensure_signal(signal, line)?;
                decoder.add_resources(signal, &lines.slice_ref(line), add)?;
            }
        }
        match decoder.rows {
            Rows { lines, rejected: Some(rejected) } if lines.is_empty() => {
                Err(Error::Malformed(rejected.why))
            }
            rows => Ok(rows),
        }
    }

    fn add_resources(&mut self, signal: Signal, request: &Bytes, add: AddItemFn) -> Result<(), Error> {
        let [resources, scopes, items] = signal.fields();
        let encoding = self.encoding;
        encoding.for_each_message(request, &[resources], |_, resource_bytes| {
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
                    self.parent_error.clone_from(&resource_error);
                    let (scope, wrapper): (Scope, _) = self.decode_header(
                        &scope_bytes,
                        &[Field::new(1, "scope"), Field::new(1, "instrumentationLibrary")],
                    )?;
                    self.row_suffix.truncate(resource_columns_len);
                    scope.write(&mut ObjectWriter(&mut self.row_suffix));
                    ObjectWriter(&mut self.row_suffix).string("scope_schema_url", &wrapper.schema_url);
                    drop(scope);
                    encoding.for_each_message(&scope_bytes, &[items], |_, item| add(self, item))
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

    /// Appends the row for a decoded item, or counts the item as rejected.
    pub(crate) fn add_row<T>(
        &mut self,
        item: Result<T, String>,
        time: fn(&T) -> u64,
        write: fn(&T, &mut ObjectWriter<'_>),
    ) -> Result<(), Error> {
        if let Some(error) = self.parent_error.clone() {
            self.reject(&error);
            return Ok(());
        }
        let item = match item {
            Ok(item) => item,
            Err(error) => {
                self.reject(&error);
                return Ok(());
            }
        };
        self.ensure_memory(self.row_prefix.len() + self.row_suffix.len())?;
        let start = self.rows.lines.len();
        let lines = &mut self.rows.lines;
        lines.push(b'{');
        ObjectWriter(lines).row_timestamp(time(&item));
        lines.extend_from_slice(&self.row_prefix);
        write(&item, &mut ObjectWriter(lines));
        lines.extend_from_slice(&self.row_suffix);
        close(lines, b'}');
        lines.push(b'\n');
        if lines.len() - start > ROW_BYTES_MAX {
            // An oversized row is discarded, but still counts against the request's memory limit. Otherwise a request
            // could waste CPU time on any number of such rows.
            self.bytes_max = self.bytes_max.saturating_sub(lines.len() - start);
            lines.truncate(start);
            self.reject(&format!("its row has more than {} MiB", ROW_BYTES_MAX >> 20));
        }
        self.ensure_memory(0)
    }

    fn reject(&mut self, reason: &str) {
        let message =
            || format!("an item was rejected: {}", reason.split_at(reason.floor_char_boundary(300)).0);
        let rejected = self.rows.rejected.get_or_insert_with(|| PartialSuccess { count: 0, why: message() });
        rejected.count += 1;
    }

    pub(crate) fn ensure_memory(&self, bytes: usize) -> Result<(), Error> {
        if self.rows.lines.len() + self.row_prefix.len() + self.row_suffix.len() + bytes > self.bytes_max {
            return Err(Error::TooLarge("the rows of the request are too large, because each repeats its resource: send smaller batches".to_owned()));
        }
        Ok(())
    }
}

/// Rejects JSON that has keys, but not the signal's top-level key. OTLP requires ignoring unknown keys, but such a
/// request was probably sent to the wrong path.
fn ensure_signal(signal: Signal, request: &[u8]) -> Result<(), Error> {
    let has_key =
        |signal: &Signal| raw_json::entries(request).any(|entry| signal.fields()[0].matches(&entry));
    if has_key(&signal) || raw_json::entries(request).next().is_none() {
        return Ok(());
    }
    let suggested_path = Signal::ALL
        .iter()
        .find(|other| has_key(other))
        .map_or("/v1/streams/NAME/records", |other| other.path());
    Err(Error::Malformed(format!(
        "the JSON has no key {}, which OTLP has here: it may be meant for {suggested_path}",
        signal.fields()[0].json_key
    )))
}
