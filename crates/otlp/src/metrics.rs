//! Converts metrics to rows, one per data point.

use intake::Error;
use prost::Message;
use prost::bytes::Bytes;
use serde::{Deserialize, Deserializer};

use crate::common::KeyValue;
use crate::encoding::Field;
use crate::json;
use crate::object::Object;
use crate::points::{ExponentialPoint, HistogramPoint, NumberPoint, SummaryPoint};
use crate::request::{GROWTH, Request, VALUE_BYTES, VALUES_MAX};

const TEMPORALITIES: [&str; 3] = ["unspecified", "delta", "cumulative"];

/// The variants of a metric's `data` field. The next array has their names for the `type` column, in the same order.
const KINDS: [Field; 5] = [
    Field::new(5, "gauge"),
    Field::new(7, "sum"),
    Field::new(9, "histogram"),
    Field::new(10, "exponentialHistogram"),
    Field::new(11, "summary"),
];
const TYPES: [&str; 5] = ["gauge", "sum", "histogram", "exponential_histogram", "summary"];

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
struct Data {
    #[prost(int32, tag = "2")]
    #[serde(deserialize_with = "temporality", alias = "aggregation_temporality")]
    aggregation_temporality: i32,
    #[prost(bool, tag = "3")]
    #[serde(deserialize_with = "json::any", alias = "is_monotonic")]
    is_monotonic: bool,
}

fn temporality<'de, D: Deserializer<'de>>(deserializer: D) -> Result<i32, D::Error> {
    json::choice(deserializer, &TEMPORALITIES)
}

pub(crate) fn add(decoder: &mut Request, bytes: &Bytes) -> Result<(), Error> {
    let encoding = decoder.encoding;
    // This metric's columns and error are removed again at the end.
    let scope_prefix_len = decoder.early.len();
    let scope_suffix_len = decoder.late.len();
    let scope_error = decoder.broken.clone();
    let metric: Metric = decoder.or_broken(encoding.decode(bytes.clone()), "metric");
    decoder.expect_room(GROWTH * (metric.name.len() + metric.description.len() + metric.unit.len()))?;
    Object(&mut decoder.early).text("name", &metric.name);
    Object(&mut decoder.early).text("unit", &metric.unit);
    Object(&mut decoder.late).text("description", &metric.description);
    let mut metadata: Vec<KeyValue> = Vec::new();
    let mut metadata_bytes = 0;
    encoding.each(bytes, &[Field::new(12, "metadata")], |_, pair| {
        metadata_bytes += GROWTH * pair.len() + VALUE_BYTES * (1 + encoding.count(&pair, VALUES_MAX));
        decoder.expect_room(metadata_bytes)?;
        let result = decoder.decode(pair)?;
        metadata.push(decoder.or_broken(result, "metric"));
        Ok(())
    })?;
    Object(&mut decoder.late).attributes("metadata", &metadata);
    drop(metadata);
    let metric_columns_len = decoder.early.len();
    encoding.each(bytes, &KINDS, |kind, data_bytes| {
        let data: Data = decoder.or_broken(encoding.decode(data_bytes.clone()), "metric");
        let name = TYPES.get(kind).copied().unwrap_or_default();
        decoder.early.truncate(metric_columns_len);
        data.write(name, &mut Object(&mut decoder.early));
        encoding.each(&data_bytes, &[Field::new(1, "dataPoints")], |_, point| match name {
            "gauge" | "sum" => decoder.add(decoder.decode(point)?, NumberPoint::time, NumberPoint::write),
            "histogram" => decoder.add(decoder.decode(point)?, HistogramPoint::time, HistogramPoint::write),
            "summary" => decoder.add(decoder.decode(point)?, SummaryPoint::time, SummaryPoint::write),
            _ => decoder.add(decoder.decode(point)?, ExponentialPoint::time, ExponentialPoint::write),
        })
    })?;
    decoder.early.truncate(scope_prefix_len);
    decoder.late.truncate(scope_suffix_len);
    decoder.broken = scope_error;
    Ok(())
}

impl Data {
    fn write(&self, kind: &str, row: &mut Object<'_>) {
        row.text("type", kind.as_bytes());
        if !matches!(kind, "gauge" | "summary") {
            row.word("temporality", self.aggregation_temporality, &TEMPORALITIES);
        }
        if kind == "sum" {
            row.always("is_monotonic", self.is_monotonic);
        }
    }
}
