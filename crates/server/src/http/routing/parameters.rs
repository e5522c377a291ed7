//! Types of query and path parameters. Each parses its string as the CLI does, and provides its JSON schema. No I/O.

use std::borrow::Cow;
use std::ops::Range;
use std::time::Duration;

use api::chunk_operations::parameters::StateName;
use clap::ValueEnum;
use cli::text::block_range::{parse_block, parse_block_range};
use cli::text::id_prefix::IdPrefix;
use cli::text::timestamp::parse_time_spec;
use data_manager::data_chunk::{ChunkId, hex_id, parse_hex_id};
use data_manager::dataset::Dataset;
use host::Clock;
use hyper::StatusCode;
use quantity::{parse_age, parse_bytes, parse_duration, parse_rate};
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::de::Error;
use serde::{Deserialize, Deserializer};
use streams::{LogRetention, RecordRef, StartPosition};

use crate::config::Durability;

/// Defines a newtype parameter from a parse function and an optional JSON schema (default: a string).
macro_rules! parameter {
    ($name:ident($of:ty) = $parse:expr) => {
        parameter!($name($of) = $parse, { "type": "string" });
    };
    ($name:ident($of:ty) = $parse:expr, $schema:tt) => {
        #[derive(Debug, Clone)]
        pub(crate) struct $name(pub(crate) $of);

        impl<'de> Deserialize<'de> for $name {
            fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<$name, D::Error> {
                let text = String::deserialize(deserializer)?;
                $parse(&text).map($name).map_err(|error| D::Error::custom(format!("{text:?}: {error}")))
            }
        }

        impl JsonSchema for $name {
            fn schema_name() -> Cow<'static, str> {
                stringify!($name).into()
            }

            fn json_schema(_: &mut SchemaGenerator) -> Schema {
                json_schema!($schema)
            }
        }
    };
}

parameter!(BoolParam(bool) = parse_bool, { "type": "boolean", "default": false });
parameter!(CountParam(u64) = parse_u64::<0, { u64::MAX }>, { "type": "integer", "minimum": 0 });
parameter!(RecordTypeParam(u32) = parse_u32::<0, { u32::MAX }>, { "type": "integer", "minimum": 0, "maximum": u32::MAX });
parameter!(PageSizeParam(u32) = parse_u32::<1, 10_000>, { "type": "integer", "minimum": 1, "maximum": 10_000 });
parameter!(IntervalsParam(u32) = parse_u32::<1, 4096>, { "type": "integer", "minimum": 1, "maximum": 4096 });
parameter!(ConnectionsParam(u32) = parse_u32::<1, 1024>, { "type": "integer", "minimum": 1, "maximum": 1024 });
parameter!(BlockParam(u64) = parse_block, { "type": "integer", "minimum": 0 });
parameter!(BlockRangeParam(Range<u64>) = parse_block_range);
parameter!(DatasetParam(Dataset) = Dataset::parse);
parameter!(ChunkIdParam(IdPrefix) = IdPrefix::parse);
parameter!(ChunkStateParam(StateName) = parse_enum::<StateName>);
parameter!(CursorParam(ChunkCursor) = parse_cursor);
parameter!(DurationParam(Duration) = parse_duration);
parameter!(AgeParam(Duration) = parse_age);
parameter!(SizeParam(u64) = parse_bytes);
parameter!(RateParam(Option<u64>) = parse_rate_limit);
parameter!(DurabilityParam(Durability) = parse_enum::<Durability>);
parameter!(LogRetentionParam(LogRetention) = LogRetention::parse);
parameter!(EachParam(intake::BatchPath) = str::parse::<intake::BatchPath>);
parameter!(SuccessStatusParam(StatusCode) = parse_success_status, { "type": "integer", "enum": [200, 201, 204] });
parameter!(StartParam(StartPosition) = parse_start);
// A record id with its timeline, such as `10.1797897430123456`. `RecordParam` also accepts a bare id.
parameter!(
    PositionParam(rtrans::Place) =
        |text: &str| text.parse().map_err(|_| "expected the `as_of` value of a response".to_owned())
);
parameter!(RecordParam(RecordRef) = RecordRef::parse, { "type": ["integer", "string"], "minimum": 0, "pattern": r"^[0-9]+(\.[0-9]+)?$" });

/// The parameters of a route that has none.
#[derive(Debug, Deserialize, JsonSchema)]
pub(crate) struct NoParams {}

/// Pagination cursor of `/v1/chunks`: dataset, first block, end block (exclusive), chunk id.
pub(crate) type ChunkCursor = (ChunkId, u64, u64, ChunkId);

/// Returns the value of a boolean parameter. A missing parameter is false.
pub(crate) fn is_on(switch: Option<&BoolParam>) -> bool {
    switch.is_some_and(|switch| switch.0)
}

/// Parses a boolean parameter. A name without a value, as in `?follow`, is true.
pub(crate) fn parse_bool(text: &str) -> Result<bool, &'static str> {
    match text.to_ascii_lowercase().as_str() {
        "" | "true" | "yes" | "on" | "1" => Ok(true),
        "false" | "no" | "off" | "0" => Ok(false),
        _ => Err("expected true or false"),
    }
}

fn parse_u64<const MIN: u64, const MAX: u64>(text: &str) -> Result<u64, String> {
    let number = text.trim().parse().ok().filter(|number| (MIN..=MAX).contains(number));
    number.ok_or_else(|| format!("expected a number from {MIN} to {MAX}"))
}

fn parse_u32<const MIN: u32, const MAX: u32>(text: &str) -> Result<u32, String> {
    let number = text.trim().parse().ok().filter(|number| (MIN..=MAX).contains(number));
    number.ok_or_else(|| format!("expected a number from {MIN} to {MAX}"))
}

/// Parses a rate limit. Both `none` and 0 mean no limit.
fn parse_rate_limit(text: &str) -> Result<Option<u64>, String> {
    if text == "none" {
        return Ok(None);
    }
    let rate = parse_rate(text)?;
    Ok((rate > 0).then_some(rate))
}

/// Parses an enum value by the names that the CLI accepts, ignoring case.
fn parse_enum<T: ValueEnum>(text: &str) -> Result<T, String> {
    T::from_str(text, true).map_err(|_| {
        let values = T::value_variants().iter().filter_map(T::to_possible_value);
        let names: Vec<String> = values.map(|value| value.get_name().to_owned()).collect();
        format!("expected one of {}", names.join(", "))
    })
}

fn parse_success_status(text: &str) -> Result<StatusCode, &'static str> {
    let statuses = [StatusCode::OK, StatusCode::CREATED, StatusCode::NO_CONTENT];
    statuses.into_iter().find(|status| status.as_str() == text).ok_or("expected 200, 201 or 204")
}

fn parse_start(text: &str) -> Result<StartPosition, String> {
    match text {
        "first" => Ok(StartPosition::First),
        "end" => Ok(StartPosition::End),
        time => {
            parse_time_spec(time).map(|moment| StartPosition::Time(moment.resolve(Clock::system().wall())))
        }
    }
}

pub(crate) fn format_cursor(cursor: &ChunkCursor) -> String {
    let (dataset, start, end, id) = cursor;
    format!("{}.{start}.{end}.{}", hex_id(dataset), hex_id(id))
}

fn parse_cursor(text: &str) -> Result<ChunkCursor, String> {
    let cursor = || {
        let [dataset, start, end, id] = text.split('.').collect::<Vec<_>>().try_into().ok()?;
        Some((parse_hex_id(dataset)?, start.parse().ok()?, end.parse().ok()?, parse_hex_id(id)?))
    };
    cursor().ok_or_else(|| "expected the `next` value of a page".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_next_of_a_page_is_read_back() {
        let cursor = ([1; 32], 5, 9, [2; 32]);
        assert_eq!(parse_cursor(&format_cursor(&cursor)), Ok(cursor));
        assert!(
            parse_cursor("x").is_err()
                && parse_u32::<1, 10>("0").is_err()
                && parse_u32::<1, 10>("11").is_err()
        );
    }
}
