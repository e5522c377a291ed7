//! Turns JSON, CSV and text, as people and programs send them, into records. Pure: it reads only what it is given.
//!
//! [`Records`] reads a file or a pipe in bounded memory, and [`lines`] reads the body of a request. No record
//! contains a line feed.
//!
//! ```
//! let lines = intake::lines(b"[{\"a\": 1},\n {\"a\":\n 2.50}]", intake::Format::Json.into(), 1024)?;
//! assert_eq!(&*lines, b"{\"a\": 1}\n{\"a\":2.50}\n");
//! # Ok::<(), intake::Error>(())
//! ```

mod body;
mod csv;
mod error;
mod format;
mod guess;
mod json;
mod media;
mod packing;
mod plain;
mod records;
mod value;
mod window;

pub use crate::body::{lines, push_line};
pub use crate::error::Error;
pub use crate::format::{Declared, Format};
pub use crate::media::Media;
pub use crate::packing::Packing;
pub use crate::records::{Records, Survey};
