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

mod common;
mod decoder;
mod encoding;
pub mod grpc;
mod json;
mod logs;
mod metrics;
mod object_writer;
mod points;
mod protobuf;
mod response;
mod signal;
mod traces;

pub use crate::decoder::Rows;
pub use crate::encoding::Encoding;
pub use crate::response::{PartialSuccess, encode_error, encode_success};
pub use crate::signal::Signal;

use intake::Error;
use prost::bytes::Bytes;

use crate::decoder::RequestDecoder;

/// Converts an export request to rows. The rows and all temporary allocations together stay within `bytes_max`.
///
/// # Errors
/// [`Error::Malformed`] if the request is malformed or all of its items are rejected, and [`Error::TooLarge`] if
/// `bytes_max` is exceeded.
pub fn decode(signal: Signal, encoding: Encoding, body: &Bytes, bytes_max: usize) -> Result<Rows, Error> {
    let add = match signal {
        Signal::Logs => logs::add_log_record,
        Signal::Traces => traces::add_span,
        Signal::Metrics => {
            |decoder: &mut RequestDecoder, metric: Bytes| metrics::add_metric(decoder, &metric)
        }
    };
    RequestDecoder::decode_request(signal, encoding, body, bytes_max, add)
}
