//! `PostgreSQL`'s settings, and the values that each accepts. A connection keeps the values, and the engine reads them.
//!
//! A value that would change the meaning of a query or the format of a result is never ignored. It is honored, or
//! rejected here, or accepted here and rejected with each statement that it would change.

mod definition;
mod numbers;
mod rules;
mod search_path;
mod time_zone;

pub use definition::{Definition, canonical_name, unrecognized, value_of};
pub use rules::normalize;
pub use search_path::search_path;
pub use time_zone::TimeZone;

/// The size limit of a setting's name and value together.
pub const SETTING_BYTES_MAX: usize = 1024;
