//! Converts metrics to rows, one per data point.

use intake::Error;
use prost::Message;
use prost::bytes::Bytes;
use serde::{Deserialize, Deserializer};

use crate::common::KeyValue;
use crate::decoder::{EXPANSION_FACTOR, RequestDecoder, VALUE_BYTES, VALUES_MAX};
use crate::encoding::Field;
use crate::json;
use crate::object_writer::ObjectWriter;
use crate::points::{ExponentialPoint, HistogramPoint, NumberPoint, SummaryPoint};

const TEMPORALITIES: [&str; 3] = ["unspecified", "delta", "cumulative"];

/// The variants of a metric's `data` field. The next array has their names for the `type` column, in the same order.
const DATA_FIELDS: [Field; 5] = [
    Field::new(5, "gauge"),
    Field::new(7, "sum"),
    Field::new(9, "histogram"),
    Field::new(10, "exponentialHistogram"),
    Field::new(11, "summary"),
];
const TYPE_NAMES: [&str; 5] = ["gauge", "sum", "histogram", "exponential_histogram", "summary"];

/// A metric without its repeated fields, which can be large and are decoded one element at a time.
#[derive(Clone, PartialEq, Message, Deserialize)]
#[serde(default, rename_all = "camelCase", expecting = "an object")]
struct Metric {
    #[prost(bytes = "bytes", tag = "1")]
    #[serde(deserialize_with = "json::text")]
    name: Bytes,
    #[prost(bytes = "bytes", tag = "2")]
    #[serde(deserialize_with = "json::text")]
    description: Bytes,
    #[prost(bytes = "bytes", tag = "3")]
    #[serde(deserialize_with = "json::text")]
    unit: Bytes,
}

/// The fields of a gauge, sum, histogram or summary other than its data points.
#[derive(Clone, PartialEq, Message, Deserialize)]
#[serde(default, rename_all = "camelCase", expecting = "an object")]
struct MetricData {
    #[prost(int32, tag = "2")]
    #[serde(deserialize_with = "temporality", alias = "aggregation_temporality")]
    aggregation_temporality: i32,
    #[prost(bool, tag = "3")]
    #[serde(deserialize_with = "json::any", alias = "is_monotonic")]
    is_monotonic: bool,
}

fn temporality<'de, D: Deserializer<'de>>(deserializer: D) -> Result<i32, D::Error> {
    json::enum_value(deserializer, &TEMPORALITIES)
}

pub(crate) fn add_metric(decoder: &mut RequestDecoder, bytes: &Bytes) -> Result<(), Error> {
    let encoding = decoder.encoding;
    // All rows of this metric share its columns and its decoding error, so those are added to the decoder. Remember the
    // decoder's state for the enclosing scope, to restore it before the next metric.
    let scope_prefix_len = decoder.row_prefix.len();
    let scope_suffix_len = decoder.row_suffix.len();
    let scope_error = decoder.parent_error.clone();

    let metric: Metric = decoder.unwrap_or_record_error(encoding.decode(bytes.clone()), "metric");
    decoder.ensure_memory(
        EXPANSION_FACTOR * (metric.name.len() + metric.description.len() + metric.unit.len()),
    )?;
    ObjectWriter(&mut decoder.row_prefix).string("name", &metric.name);
    ObjectWriter(&mut decoder.row_prefix).string("unit", &metric.unit);
    ObjectWriter(&mut decoder.row_suffix).string("description", &metric.description);

    let mut metadata: Vec<KeyValue> = Vec::new();
    let mut metadata_bytes = 0;
    encoding.for_each_message(bytes, &[Field::new(12, "metadata")], |_, pair| {
        metadata_bytes +=
            EXPANSION_FACTOR * pair.len() + VALUE_BYTES * (1 + encoding.count_messages(&pair, VALUES_MAX));
        decoder.ensure_memory(metadata_bytes)?;
        let result = decoder.decode_item(pair)?;
        metadata.push(decoder.unwrap_or_record_error(result, "metric"));
        Ok(())
    })?;
    ObjectWriter(&mut decoder.row_suffix).attributes("metadata", &metadata);
    drop(metadata);

    let metric_columns_len = decoder.row_prefix.len();
    encoding.for_each_message(bytes, &DATA_FIELDS, |kind, data_bytes| {
        let data: MetricData = decoder.unwrap_or_record_error(encoding.decode(data_bytes.clone()), "metric");
        let name = TYPE_NAMES.get(kind).copied().unwrap_or_default();
        decoder.row_prefix.truncate(metric_columns_len);
        data.write(name, &mut ObjectWriter(&mut decoder.row_prefix));
        encoding.for_each_message(&data_bytes, &[Field::new(1, "dataPoints")], |_, point| match name {
            "gauge" | "sum" => decoder.add_row(point, Ok, NumberPoint::time, NumberPoint::write),
            "histogram" => decoder.add_row(point, Ok, HistogramPoint::time, HistogramPoint::write),
            "summary" => decoder.add_row(point, Ok, SummaryPoint::time, SummaryPoint::write),
            _ => decoder.add_row(point, Ok, ExponentialPoint::time, ExponentialPoint::write),
        })
    })?;

    decoder.row_prefix.truncate(scope_prefix_len);
    decoder.row_suffix.truncate(scope_suffix_len);
    decoder.parent_error = scope_error;
    Ok(())
}

impl MetricData {
    fn write(&self, kind: &str, row: &mut ObjectWriter<'_>) {
        row.string("type", kind.as_bytes());
        if !matches!(kind, "gauge" | "summary") {
            row.enum_name("temporality", self.aggregation_temporality, &TEMPORALITIES);
        }
        if kind == "sum" {
            row.scalar("is_monotonic", self.is_monotonic);
        }
    }
}
