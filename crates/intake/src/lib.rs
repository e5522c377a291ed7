//! Parses JSON, CSV and plain text into records. This crate does no I/O except on the readers that it is given.
//!
//! [`Records`] streams a file or a pipe in bounded memory, and [`lines`] converts a request body. No record contains a
//! line feed.
//!
//! ```
//! let lines = intake::lines(b"[{\"a\": 1},\n {\"a\":\n 2.50}]", intake::Format::Json.into(), 1024)?;
//! assert_eq!(&*lines, b"{\"a\": 1}\n{\"a\":2.50}\n");
//! # Ok::<(), intake::Error>(())
//! ```

mod body;
mod bulk;
mod csv;
mod each;
mod error;
mod format;
mod guess;
mod json;
mod media;
mod packing;
pub mod parts;
mod plain;
mod records;
mod text;
mod value;
mod window;

pub use crate::body::{elements, lines, push_line};
pub use crate::bulk::{Action, Batch, Bulk, Item};
pub use crate::each::Each;
pub use crate::error::Error;
pub use crate::format::{Declared, Format};
pub use crate::media::Media;
pub use crate::packing::Packing;
pub use crate::records::{Records, Survey};
pub use crate::text::push_text;
