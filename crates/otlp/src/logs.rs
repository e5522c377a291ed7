//! Converts log records to rows.

use intake::Error;
use prost::Message;
use prost::bytes::Bytes;
use serde::{Deserialize, Deserializer};

use crate::common::{AnyValue, KeyValue};
use crate::decoder::RequestDecoder;
use crate::json;
use crate::object_writer::ObjectWriter;

const SEVERITIES: [&str; 25] = [
    "unspecified",
    "trace",
    "trace2",
    "trace3",
    "trace4",
    "debug",
    "debug2",
    "debug3",
    "debug4",
    "info",
    "info2",
    "info3",
    "info4",
    "warn",
    "warn2",
    "warn3",
    "warn4",
    "error",
    "error2",
    "error3",
    "error4",
    "fatal",
    "fatal2",
    "fatal3",
    "fatal4",
];

#[derive(Clone, PartialEq, Message, Deserialize)]
#[serde(default, rename_all = "camelCase", expecting = "an object")]
struct LogRecord {
    #[prost(fixed64, tag = "1")]
    #[serde(deserialize_with = "json::number", alias = "time_unix_nano")]
    time_unix_nano: u64,
    #[prost(int32, tag = "2")]
    #[serde(deserialize_with = "severity", alias = "severity_number")]
    severity_number: i32,
    #[prost(bytes = "bytes", tag = "3")]
    #[serde(deserialize_with = "json::text", alias = "severity_text")]
    severity_text: Bytes,
    #[prost(message, optional, tag = "5")]
    body: Option<AnyValue>,
    #[prost(message, repeated, tag = "6")]
    #[serde(deserialize_with = "json::any")]
    attributes: Vec<KeyValue>,
    #[prost(uint32, tag = "7")]
    #[serde(deserialize_with = "json::number", alias = "dropped_attributes_count")]
    dropped_attributes_count: u32,
    #[prost(fixed32, tag = "8")]
    #[serde(deserialize_with = "json::number")]
    flags: u32,
    #[prost(bytes = "bytes", tag = "9")]
    #[serde(deserialize_with = "json::optional_id", alias = "trace_id")]
    trace_id: Bytes,
    #[prost(bytes = "bytes", tag = "10")]
    #[serde(deserialize_with = "json::optional_id", alias = "span_id")]
    span_id: Bytes,
    #[prost(fixed64, tag = "11")]
    #[serde(deserialize_with = "json::number", alias = "observed_time_unix_nano")]
    observed_time_unix_nano: u64,
    #[prost(bytes = "bytes", tag = "12")]
    #[serde(deserialize_with = "json::text", alias = "event_name")]
    event_name: Bytes,
}

fn severity<'de, D: Deserializer<'de>>(deserializer: D) -> Result<i32, D::Error> {
    json::enum_value(deserializer, &SEVERITIES)
}

pub(crate) fn add_log_record(decoder: &mut RequestDecoder, record: Bytes) -> Result<(), Error> {
    decoder.add_row(record, Ok, LogRecord::time, LogRecord::write)
}

impl LogRecord {
    /// Returns the event time, or else the observed time, as OTLP recommends for formats with a single timestamp.
    fn time(&self) -> u64 {
        if self.time_unix_nano > 0 { self.time_unix_nano } else { self.observed_time_unix_nano }
    }

    fn write(&self, row: &mut ObjectWriter<'_>) {
        row.string("severity_text", &self.severity_text);
        row.nonzero_integer("severity_number", self.severity_number);
        row.string("event_name", &self.event_name);
        if let Some(body) = &self.body {
            body.write_as_body(row);
        }
        row.trace_context(&self.trace_id, &self.span_id);
        row.attributes("attributes", &self.attributes);
        row.nonzero_integer("dropped_attributes_count", self.dropped_attributes_count);
        row.nonzero_integer("flags", self.flags);
        let nanos = row.timestamp_micros("observed_time", self.observed_time_unix_nano);
        row.nonzero_integer("observed_nanos", nanos);
    }
}
