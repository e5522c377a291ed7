//! Metrics, and a row for each of their data points.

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

/// The fields of a metric that have points, and what the column `type` calls them.
const KINDS: [Field; 5] = [
    Field(5, "gauge"),
    Field(7, "sum"),
    Field(9, "histogram"),
    Field(10, "exponentialHistogram"),
    Field(11, "summary"),
];
const TYPES: [&str; 5] = ["gauge", "sum", "histogram", "exponential_histogram", "summary"];

/// A metric without its lists, which may be long.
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

/// What any kind of metric has besides its points.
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

fn temporality<'de, D: Deserializer<'de>>(from: D) -> Result<i32, D::Error> {
    json::choice(from, &TEMPORALITIES)
}

pub(crate) fn add(request: &mut Request, bytes: &Bytes) -> Result<(), Error> {
    let (encoding, shared) =
        (request.encoding, (request.early.len(), request.late.len(), request.broken.clone()));
    let metric: Metric = request.or_broken(encoding.decode(bytes.clone()), "metric");
    request.expect_room(GROWTH * (metric.name.len() + metric.description.len() + metric.unit.len()))?;
    Object(&mut request.early).text("name", &metric.name);
    Object(&mut request.early).text("unit", &metric.unit);
    Object(&mut request.late).text("description", &metric.description);
    let mut metadata: Vec<KeyValue> = Vec::new();
    let mut metadata_bytes = 0;
    encoding.each(bytes, &[Field(12, "metadata")], |_, pair| {
        metadata_bytes += GROWTH * pair.len() + VALUE_BYTES * (1 + encoding.count(&pair, VALUES_MAX));
        request.expect_room(metadata_bytes)?;
        let decoded = request.decode(pair)?;
        metadata.push(request.or_broken(decoded, "metric"));
        Ok(())
    })?;
    Object(&mut request.late).attributes("metadata", &metadata);
    drop(metadata);
    let named = request.early.len();
    encoding.each(bytes, &KINDS, |kind, of_kind| {
        let (data, name): (Data, _) = (
            request.or_broken(encoding.decode(of_kind.clone()), "metric"),
            TYPES.get(kind).copied().unwrap_or_default(),
        );
        request.early.truncate(named);
        data.write(name, &mut Object(&mut request.early));
        encoding.each(&of_kind, &[Field(1, "dataPoints")], |_, point| match name {
            "gauge" | "sum" => request.add(request.decode(point)?, NumberPoint::time, NumberPoint::write),
            "histogram" => request.add(request.decode(point)?, HistogramPoint::time, HistogramPoint::write),
            "summary" => request.add(request.decode(point)?, SummaryPoint::time, SummaryPoint::write),
            _ => request.add(request.decode(point)?, ExponentialPoint::time, ExponentialPoint::write),
        })
    })?;
    request.early.truncate(shared.0);
    request.late.truncate(shared.1);
    request.broken = shared.2;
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
