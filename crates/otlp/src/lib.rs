//! Converts OTLP export requests to JSON rows, one per log record, span or data point. The crate is pure.
//!
//! ```
//! use otlp::{Encoding, Signal};
//!
//! let request = br#"{"resourceLogs":[{"scopeLogs":[{"logRecords":[{"body":{"stringValue":"ready"}}]}]}]}"#;
//! let rows = otlp::decode(Signal::Logs, Encoding::Json, &request[..].into(), 1_000, 1 << 20)?;
//! assert_eq!(rows.lines, b"{\"time\":\"1970-01-01T00:00:01.000000Z\",\"nanos\":0,\"body\":\"ready\"}\n");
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
mod request;
mod response;
mod signal;
mod traces;

pub use crate::decoder::PIECE_BYTES;
pub use crate::encoding::Encoding;
pub use crate::request::{Piece, Rows, decode};
pub use crate::response::{PartialSuccess, encode_error, encode_success};
pub use crate::signal::Signal;
