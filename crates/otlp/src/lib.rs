//! Converts OTLP export requests to JSON rows, one per log record, span or data point. The crate is pure.
//!
//! ```
//! use otlp::{Encoding, Signal};
//!
//! let request = br#"{"resourceLogs":[{"scopeLogs":[{"logRecords":[{"body":{"stringValue":"ready"}}]}]}]}"#;
//! let rows = otlp::decode(Signal::Logs, Encoding::Json, &request[..].into(), 1 << 20)?;
//! assert_eq!(rows.lines, b"{\"body\":\"ready\"}\n");
//! # Ok::<(), intake::Error>(())
//! ```

mod answer;
mod common;
mod encoding;
pub mod grpc;
mod json;
mod logs;
mod metrics;
mod object;
mod points;
mod protobuf;
mod request;
mod signal;
mod traces;

pub use crate::answer::{Rejected, failure, success};
pub use crate::encoding::Encoding;
pub use crate::request::Rows;
pub use crate::signal::Signal;

use intake::Error;
use prost::bytes::Bytes;

use crate::request::Request;

/// Converts an export request to rows. The rows and all temporary allocations together stay within `bytes_max`.
///
/// # Errors
/// [`Error::Broken`] if the request is malformed or all of its items are rejected, and [`Error::TooLarge`] if
/// `bytes_max` is exceeded.
pub fn decode(signal: Signal, encoding: Encoding, body: &Bytes, bytes_max: usize) -> Result<Rows, Error> {
    let add = match signal {
        Signal::Logs => logs::add,
        Signal::Traces => traces::add,
        Signal::Metrics => |decoder: &mut Request, metric: Bytes| metrics::add(decoder, &metric),
    };
    Request::read(signal, encoding, body, bytes_max, add)
}
