//! `PostgreSQL`'s dates, times and intervals.
//!
//! Timestamps are microseconds since 1970. An *instant* counts them in UTC, and a *local* time on the wall clock. No type
//! carries the session's time zone: each function reads it from the configuration of its query.

mod aggregates;
mod calendar;
mod call;
mod fields;
mod format;
mod functions;
mod input;
mod interval_input;
mod kernels;
mod numbers;
mod overloads;
mod patterns;
mod zone;

use datafusion::arrow::datatypes::IntervalMonthDayNano as Interval;
use datafusion::error::DataFusionError;
use query_wire::{QueryError, QueryErrorKind};

pub use aggregates::interval_aggregate;
pub use functions::{function, functions};
pub use interval_input::parse_interval;
pub use overloads::{FUNCTION_PREFIX, Kind};
pub use zone::Zone;

use crate::postgres::sql_error;

const SECOND: i64 = 1_000_000;
const MINUTE: i64 = 60 * SECOND;
const HOUR: i64 = 60 * MINUTE;
const DAY: i64 = 24 * HOUR;

fn rejected(code: &str, message: impl Into<String>, hint: &str) -> DataFusionError {
    let error = QueryError::new(QueryErrorKind::Query, message).hint(hint).sql_state(code);
    DataFusionError::External(Box::new(error))
}

fn out_of_range(what: &str) -> DataFusionError {
    sql_error("22008", format!("{what} out of range"))
}
