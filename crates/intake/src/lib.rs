//! Parses JSON, CSV and plain text into records. This crate does no I/O except on the readers that it is given.
//!
//! [`RecordReader`] streams a file or a pipe in bounded memory, and [`lines`] converts a request body. No record contains a
//! line feed, unless the lines of log events are joined.
//!
//! ```
//! let lines = intake::lines(b"[{\"a\": 1},\n {\"a\":\n 2.50}]", intake::Format::Json.into(), 1024)?;
//! assert_eq!(&*lines, b"{\"a\": 1}\n{\"a\":2.50}\n");
//! # Ok::<(), intake::Error>(())
//! ```

mod batch_path;
mod body;
mod bulk;
mod compression;
mod credential;
mod csv;
mod date_math;
mod detect;
mod error;
pub mod export;
mod fast_path;
mod fields;
mod format;
mod json;
mod json_string;
mod lines;
mod media_type;
pub mod raw_json;
mod records;
mod transcoder;
mod value;
mod window;

pub use crate::batch_path::BatchPath;
pub use crate::body::{csv_lines, lines, push_line, survey_csv, unwrap_batches};
pub use crate::bulk::{BulkAction, BulkBatch, BulkItem, BulkRequest};
pub use crate::compression::{Compression, DecompressionError};
pub use crate::credential::key_of_credential;
pub use crate::csv::{ColumnTypes, Declaration, StoredType};
pub use crate::error::Error;
pub use crate::fields::FieldSplitter;
pub use crate::format::{Charset, CsvOptions, DeclaredFormat, Format, ReadOptions};
pub use crate::json::is_json_object;
pub use crate::json_string::push_json_string;
pub use crate::lines::FirstLine;
pub use crate::media_type::MediaType;
pub use crate::records::{Checkpoint, RecordReader};
