//! Turns the requests of OpenTelemetry's protocol into rows of JSON, one for each log record, span or data point. Pure.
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

/// Returns the rows of a request. They take at most `bytes_max`, together with all else that is in memory meanwhile.
///
/// # Errors
/// [`Error::Broken`] if the request, or each of its items, cannot be read; [`Error::TooLarge`] beyond `bytes_max`.
pub fn decode(signal: Signal, encoding: Encoding, body: &Bytes, bytes_max: usize) -> Result<Rows, Error> {
    let add = match signal {
        Signal::Logs => logs::add,
        Signal::Traces => traces::add,
        Signal::Metrics => |request: &mut Request, metric: Bytes| metrics::add(request, &metric),
    };
    Request::read((signal, encoding), body, bytes_max, add)
}
