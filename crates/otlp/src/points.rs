//! The four kinds of metric data points, and the columns that each one writes.

use prost::Message;
use prost::bytes::Bytes;
use serde::Deserialize;

use crate::common::KeyValue;
use crate::json;
use crate::object_writer::{ObjectWriter, write_double, write_scalar};

#[derive(Clone, PartialEq, Message, Deserialize)]
#[serde(default, rename_all = "camelCase", expecting = "an object")]
pub(crate) struct NumberPoint {
    #[prost(fixed64, tag = "2")]
    #[serde(deserialize_with = "json::number", alias = "start_time_unix_nano")]
    start_time_unix_nano: u64,
    #[prost(fixed64, tag = "3")]
    #[serde(deserialize_with = "json::number", alias = "time_unix_nano")]
    time_unix_nano: u64,
    #[prost(double, optional, tag = "4")]
    #[serde(deserialize_with = "json::optional", alias = "as_double")]
    as_double: Option<f64>,
    #[prost(message, repeated, tag = "5")]
    #[serde(deserialize_with = "json::any")]
    exemplars: Vec<Exemplar>,
    #[prost(sfixed64, optional, tag = "6")]
    #[serde(deserialize_with = "json::optional", alias = "as_int")]
    as_int: Option<i64>,
    #[prost(message, repeated, tag = "7")]
    #[serde(deserialize_with = "json::any")]
    attributes: Vec<KeyValue>,
    #[prost(uint32, tag = "8")]
    #[serde(deserialize_with = "json::number")]
    flags: u32,
}

#[derive(Clone, PartialEq, Message, Deserialize)]
#[serde(default, rename_all = "camelCase", expecting = "an object")]
pub(crate) struct HistogramPoint {
    #[prost(fixed64, tag = "2")]
    #[serde(deserialize_with = "json::number", alias = "start_time_unix_nano")]
    start_time_unix_nano: u64,
    #[prost(fixed64, tag = "3")]
    #[serde(deserialize_with = "json::number", alias = "time_unix_nano")]
    time_unix_nano: u64,
    #[prost(fixed64, tag = "4")]
    #[serde(deserialize_with = "json::number")]
    count: u64,
    #[prost(double, optional, tag = "5")]
    #[serde(deserialize_with = "json::optional")]
    sum: Option<f64>,
    #[prost(fixed64, repeated, tag = "6")]
    #[serde(deserialize_with = "json::numbers", alias = "bucket_counts")]
    bucket_counts: Vec<u64>,
    #[prost(double, repeated, tag = "7")]
    #[serde(deserialize_with = "json::numbers", alias = "explicit_bounds")]
    explicit_bounds: Vec<f64>,
    #[prost(message, repeated, tag = "8")]
    #[serde(deserialize_with = "json::any")]
    exemplars: Vec<Exemplar>,
    #[prost(message, repeated, tag = "9")]
    #[serde(deserialize_with = "json::any")]
    attributes: Vec<KeyValue>,
    #[prost(uint32, tag = "10")]
    #[serde(deserialize_with = "json::number")]
    flags: u32,
    #[prost(double, optional, tag = "11")]
    #[serde(deserialize_with = "json::optional")]
    min: Option<f64>,
    #[prost(double, optional, tag = "12")]
    #[serde(deserialize_with = "json::optional")]
    max: Option<f64>,
}

#[derive(Clone, PartialEq, Message, Deserialize)]
#[serde(default, rename_all = "camelCase", expecting = "an object")]
pub(crate) struct ExponentialPoint {
    #[prost(message, repeated, tag = "1")]
    #[serde(deserialize_with = "json::any")]
    attributes: Vec<KeyValue>,
    #[prost(fixed64, tag = "2")]
    #[serde(deserialize_with = "json::number", alias = "start_time_unix_nano")]
    start_time_unix_nano: u64,
    #[prost(fixed64, tag = "3")]
    #[serde(deserialize_with = "json::number", alias = "time_unix_nano")]
    time_unix_nano: u64,
    #[prost(fixed64, tag = "4")]
    #[serde(deserialize_with = "json::number")]
    count: u64,
    #[prost(double, optional, tag = "5")]
    #[serde(deserialize_with = "json::optional")]
    sum: Option<f64>,
    #[prost(sint32, tag = "6")]
    #[serde(deserialize_with = "json::number")]
    scale: i32,
    #[prost(fixed64, tag = "7")]
    #[serde(deserialize_with = "json::number", alias = "zero_count")]
    zero_count: u64,
    #[prost(message, optional, tag = "8")]
    positive: Option<Buckets>,
    #[prost(message, optional, tag = "9")]
    negative: Option<Buckets>,
    #[prost(uint32, tag = "10")]
    #[serde(deserialize_with = "json::number")]
    flags: u32,
    #[prost(message, repeated, tag = "11")]
    #[serde(deserialize_with = "json::any")]
    exemplars: Vec<Exemplar>,
    #[prost(double, optional, tag = "12")]
    #[serde(deserialize_with = "json::optional")]
    min: Option<f64>,
    #[prost(double, optional, tag = "13")]
    #[serde(deserialize_with = "json::optional")]
    max: Option<f64>,
    #[prost(double, tag = "14")]
    #[serde(deserialize_with = "json::number", alias = "zero_threshold")]
    zero_threshold: f64,
}

#[derive(Clone, PartialEq, Message, Deserialize)]
#[serde(default, rename_all = "camelCase", expecting = "an object")]
struct Buckets {
    #[prost(sint32, tag = "1")]
    #[serde(deserialize_with = "json::number")]
    offset: i32,
    #[prost(uint64, repeated, tag = "2")]
    #[serde(deserialize_with = "json::numbers", alias = "bucket_counts")]
    bucket_counts: Vec<u64>,
}

#[derive(Clone, PartialEq, Message, Deserialize)]
#[serde(default, rename_all = "camelCase", expecting = "an object")]
pub(crate) struct SummaryPoint {
    #[prost(fixed64, tag = "2")]
    #[serde(deserialize_with = "json::number", alias = "start_time_unix_nano")]
    start_time_unix_nano: u64,
    #[prost(fixed64, tag = "3")]
    #[serde(deserialize_with = "json::number", alias = "time_unix_nano")]
    time_unix_nano: u64,
    #[prost(fixed64, tag = "4")]
    #[serde(deserialize_with = "json::number")]
    count: u64,
    #[prost(double, tag = "5")]
    #[serde(deserialize_with = "json::number")]
    sum: f64,
    #[prost(message, repeated, tag = "6")]
    #[serde(deserialize_with = "json::any", alias = "quantile_values")]
    quantile_values: Vec<Quantile>,
    #[prost(message, repeated, tag = "7")]
    #[serde(deserialize_with = "json::any")]
    attributes: Vec<KeyValue>,
    #[prost(uint32, tag = "8")]
    #[serde(deserialize_with = "json::number")]
    flags: u32,
}

#[derive(Clone, PartialEq, Message, Deserialize)]
#[serde(default, rename_all = "camelCase", expecting = "an object")]
struct Quantile {
    #[prost(double, tag = "1")]
    #[serde(deserialize_with = "json::number")]
    quantile: f64,
    #[prost(double, tag = "2")]
    #[serde(deserialize_with = "json::number")]
    value: f64,
}

#[derive(Clone, PartialEq, Message, Deserialize)]
#[serde(default, rename_all = "camelCase", expecting = "an object")]
struct Exemplar {
    #[prost(fixed64, tag = "2")]
    #[serde(deserialize_with = "json::number", alias = "time_unix_nano")]
    time_unix_nano: u64,
    #[prost(double, optional, tag = "3")]
    #[serde(deserialize_with = "json::optional", alias = "as_double")]
    as_double: Option<f64>,
    #[prost(bytes = "bytes", tag = "4")]
    #[serde(deserialize_with = "json::optional_id", alias = "span_id")]
    span_id: Bytes,
    #[prost(bytes = "bytes", tag = "5")]
    #[serde(deserialize_with = "json::optional_id", alias = "trace_id")]
    trace_id: Bytes,
    #[prost(sfixed64, optional, tag = "6")]
    #[serde(deserialize_with = "json::optional", alias = "as_int")]
    as_int: Option<i64>,
    #[prost(message, repeated, tag = "7")]
    #[serde(deserialize_with = "json::any", alias = "filtered_attributes")]
    filtered_attributes: Vec<KeyValue>,
}

impl NumberPoint {
    pub(crate) fn time(&self) -> u64 {
        self.time_unix_nano
    }

    pub(crate) fn write(&self, row: &mut ObjectWriter<'_>) {
        write_value(row, self.as_double, self.as_int);
        write_common_columns(row, &self.attributes, self.start_time_unix_nano, self.flags, &self.exemplars);
    }
}

impl HistogramPoint {
    pub(crate) fn time(&self) -> u64 {
        self.time_unix_nano
    }

    pub(crate) fn write(&self, row: &mut ObjectWriter<'_>) {
        write_totals(row, self.count, self.sum, self.min, self.max);
        row.array("bucket_counts", &self.bucket_counts, |out, count| write_scalar(out, count));
        row.array("explicit_bounds", &self.explicit_bounds, |out, bound| write_double(out, *bound));
        write_common_columns(row, &self.attributes, self.start_time_unix_nano, self.flags, &self.exemplars);
    }
}

impl ExponentialPoint {
    pub(crate) fn time(&self) -> u64 {
        self.time_unix_nano
    }

    pub(crate) fn write(&self, row: &mut ObjectWriter<'_>) {
        write_totals(row, self.count, self.sum, self.min, self.max);
        row.scalar("scale", self.scale);
        row.scalar("zero_count", self.zero_count);
        row.double("zero_threshold", Some(self.zero_threshold));
        if let Some(buckets) = &self.positive {
            row.scalar("positive_offset", buckets.offset);
            row.array("positive_bucket_counts", &buckets.bucket_counts, |out, count| {
                write_scalar(out, count);
            });
        }
        if let Some(buckets) = &self.negative {
            row.scalar("negative_offset", buckets.offset);
            row.array("negative_bucket_counts", &buckets.bucket_counts, |out, count| {
                write_scalar(out, count);
            });
        }
        write_common_columns(row, &self.attributes, self.start_time_unix_nano, self.flags, &self.exemplars);
    }
}

impl SummaryPoint {
    pub(crate) fn time(&self) -> u64 {
        self.time_unix_nano
    }

    pub(crate) fn write(&self, row: &mut ObjectWriter<'_>) {
        write_totals(row, self.count, Some(self.sum), None, None);
        row.objects("quantiles", &self.quantile_values, |quantile, object| {
            object.double("quantile", Some(quantile.quantile));
            object.double("value", Some(quantile.value));
        });
        write_common_columns(row, &self.attributes, self.start_time_unix_nano, self.flags, &[]);
    }
}

fn write_value(row: &mut ObjectWriter<'_>, double: Option<f64>, int: Option<i64>) {
    if let Some(int) = int {
        row.scalar("value", int);
        row.string("value_type", b"int");
    } else {
        row.double("value", double);
    }
}

fn write_totals(
    row: &mut ObjectWriter<'_>,
    count: u64,
    sum: Option<f64>,
    min: Option<f64>,
    max: Option<f64>,
) {
    row.scalar("count", count);
    row.double("sum", sum);
    row.double("min", min);
    row.double("max", max);
}

fn write_common_columns(
    row: &mut ObjectWriter<'_>,
    attributes: &[KeyValue],
    start_time: u64,
    flags: u32,
    exemplars: &[Exemplar],
) {
    row.attributes("attributes", attributes);
    let nanos = row.timestamp_micros("start_time", start_time);
    row.nonzero_integer("start_nanos", nanos);
    row.nonzero_integer("flags", flags);
    row.objects("exemplars", exemplars, |exemplar, object| {
        object.timestamp_nanos(exemplar.time_unix_nano);
        write_value(object, exemplar.as_double, exemplar.as_int);
        object.trace_context(&exemplar.trace_id, &exemplar.span_id);
        object.attributes("filtered_attributes", &exemplar.filtered_attributes);
    });
}
