//! Converts spans to rows.

use intake::Error;
use prost::Message;
use prost::bytes::Bytes;
use serde::{Deserialize, Deserializer};

use crate::common::KeyValue;
use crate::decoder::RequestDecoder;
use crate::json;
use crate::object_writer::ObjectWriter;

const SPAN_KINDS: [&str; 6] = ["unspecified", "internal", "server", "client", "producer", "consumer"];
const STATUS_CODES: [&str; 3] = ["unset", "ok", "error"];

#[derive(Clone, PartialEq, Message, Deserialize)]
#[serde(default, rename_all = "camelCase", expecting = "an object")]
#[expect(clippy::struct_field_names, reason = "these are the names of the protocol")]
struct Span {
    #[prost(bytes = "bytes", tag = "1")]
    #[serde(deserialize_with = "json::id", alias = "trace_id")]
    trace_id: Bytes,
    #[prost(bytes = "bytes", tag = "2")]
    #[serde(deserialize_with = "json::id", alias = "span_id")]
    span_id: Bytes,
    #[prost(bytes = "bytes", tag = "3")]
    #[serde(deserialize_with = "json::text", alias = "trace_state")]
    trace_state: Bytes,
    #[prost(bytes = "bytes", tag = "4")]
    #[serde(deserialize_with = "json::id", alias = "parent_span_id")]
    parent_span_id: Bytes,
    #[prost(bytes = "bytes", tag = "5")]
    #[serde(deserialize_with = "json::text")]
    name: Bytes,
    #[prost(int32, tag = "6")]
    #[serde(deserialize_with = "kind")]
    kind: i32,
    #[prost(fixed64, tag = "7")]
    #[serde(deserialize_with = "json::number", alias = "start_time_unix_nano")]
    start_time_unix_nano: u64,
    #[prost(fixed64, tag = "8")]
    #[serde(deserialize_with = "json::number", alias = "end_time_unix_nano")]
    end_time_unix_nano: u64,
    #[prost(message, repeated, tag = "9")]
    #[serde(deserialize_with = "json::any")]
    attributes: Vec<KeyValue>,
    #[prost(uint32, tag = "10")]
    #[serde(deserialize_with = "json::number", alias = "dropped_attributes_count")]
    dropped_attributes_count: u32,
    #[prost(message, repeated, tag = "11")]
    #[serde(deserialize_with = "json::any")]
    events: Vec<Event>,
    #[prost(uint32, tag = "12")]
    #[serde(deserialize_with = "json::number", alias = "dropped_events_count")]
    dropped_events_count: u32,
    #[prost(message, repeated, tag = "13")]
    #[serde(deserialize_with = "json::any")]
    links: Vec<Link>,
    #[prost(uint32, tag = "14")]
    #[serde(deserialize_with = "json::number", alias = "dropped_links_count")]
    dropped_links_count: u32,
    #[prost(message, optional, tag = "15")]
    status: Option<Status>,
    #[prost(fixed32, tag = "16")]
    #[serde(deserialize_with = "json::number")]
    flags: u32,
}

#[derive(Clone, PartialEq, Message, Deserialize)]
#[serde(default, rename_all = "camelCase", expecting = "an object")]
struct Event {
    #[prost(fixed64, tag = "1")]
    #[serde(deserialize_with = "json::number", alias = "time_unix_nano")]
    time_unix_nano: u64,
    #[prost(bytes = "bytes", tag = "2")]
    #[serde(deserialize_with = "json::text")]
    name: Bytes,
    #[prost(message, repeated, tag = "3")]
    #[serde(deserialize_with = "json::any")]
    attributes: Vec<KeyValue>,
    #[prost(uint32, tag = "4")]
    #[serde(deserialize_with = "json::number", alias = "dropped_attributes_count")]
    dropped_attributes_count: u32,
}

#[derive(Clone, PartialEq, Message, Deserialize)]
#[serde(default, rename_all = "camelCase", expecting = "an object")]
struct Link {
    #[prost(bytes = "bytes", tag = "1")]
    #[serde(deserialize_with = "json::id", alias = "trace_id")]
    trace_id: Bytes,
    #[prost(bytes = "bytes", tag = "2")]
    #[serde(deserialize_with = "json::id", alias = "span_id")]
    span_id: Bytes,
    #[prost(bytes = "bytes", tag = "3")]
    #[serde(deserialize_with = "json::text", alias = "trace_state")]
    trace_state: Bytes,
    #[prost(message, repeated, tag = "4")]
    #[serde(deserialize_with = "json::any")]
    attributes: Vec<KeyValue>,
    #[prost(uint32, tag = "5")]
    #[serde(deserialize_with = "json::number", alias = "dropped_attributes_count")]
    dropped_attributes_count: u32,
    #[prost(fixed32, tag = "6")]
    #[serde(deserialize_with = "json::number")]
    flags: u32,
}

#[derive(Clone, PartialEq, Message, Deserialize)]
#[serde(default, rename_all = "camelCase", expecting = "an object")]
struct Status {
    #[prost(bytes = "bytes", tag = "2")]
    #[serde(deserialize_with = "json::text")]
    message: Bytes,
    #[prost(int32, tag = "3")]
    #[serde(deserialize_with = "code")]
    code: i32,
}

fn kind<'de, D: Deserializer<'de>>(deserializer: D) -> Result<i32, D::Error> {
    json::enum_value(deserializer, &SPAN_KINDS)
}

fn code<'de, D: Deserializer<'de>>(deserializer: D) -> Result<i32, D::Error> {
    json::enum_value(deserializer, &STATUS_CODES)
}

pub(crate) fn add_span(decoder: &mut RequestDecoder, span: Bytes) -> Result<(), Error> {
    decoder.add_row(span, Span::validate, |span| span.start_time_unix_nano, Span::write)
}

impl Span {
    /// Checks the lengths of the trace id and the span id. Without this check, a metric sent to the traces endpoint
    /// would decode as a span.
    fn validate(self) -> Result<Span, String> {
        if self.trace_id.len() != 16 || self.span_id.len() != 8 {
            return Err("a span needs a trace id of 16 bytes, and a span id of 8".to_owned());
        }
        Ok(self)
    }

    fn write(&self, row: &mut ObjectWriter<'_>) {
        row.string("name", &self.name);
        if self.start_time_unix_nano > 0 && self.end_time_unix_nano > 0 {
            row.scalar(
                "duration_ns",
                i128::from(self.end_time_unix_nano) - i128::from(self.start_time_unix_nano),
            );
        }
        row.enum_name("kind", self.kind, &SPAN_KINDS);
        row.enum_name("status_code", self.status.as_ref().map_or(0, |status| status.code), &STATUS_CODES);
        if let Some(status) = &self.status {
            row.string("status_message", &status.message);
        }
        row.id("trace_id", &self.trace_id);
        row.id("span_id", &self.span_id);
        row.id("parent_span_id", &self.parent_span_id);
        row.string("trace_state", &self.trace_state);
        row.attributes("attributes", &self.attributes);
        row.objects("events", &self.events, Event::write);
        row.objects("links", &self.links, Link::write);
        row.nonzero_integer("dropped_attributes_count", self.dropped_attributes_count);
        row.nonzero_integer("dropped_events_count", self.dropped_events_count);
        row.nonzero_integer("dropped_links_count", self.dropped_links_count);
        row.nonzero_integer("flags", self.flags);
    }
}

impl Event {
    fn write(&self, event: &mut ObjectWriter<'_>) {
        event.timestamp_nanos(self.time_unix_nano);
        event.string("name", &self.name);
        event.attributes("attributes", &self.attributes);
        event.nonzero_integer("dropped_attributes_count", self.dropped_attributes_count);
    }
}

impl Link {
    fn write(&self, link: &mut ObjectWriter<'_>) {
        link.id("trace_id", &self.trace_id);
        link.id("span_id", &self.span_id);
        link.string("trace_state", &self.trace_state);
        link.attributes("attributes", &self.attributes);
        link.nonzero_integer("dropped_attributes_count", self.dropped_attributes_count);
        link.nonzero_integer("flags", self.flags);
    }
}
