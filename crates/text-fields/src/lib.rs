//! Parsers for the text that a pin can read. The crate is pure.
//!
//! | Types | Purpose |
//! |---|---|
//! | [`LineFormat`], [`Pattern`] | splits a line: logfmt, an access log, syslog, CRI, or a pattern with placeholders |
//! | [`Field`], [`Hint`] | one field of a line, and what its format says about its type |
//! | [`Edit`], [`Splice`] | removes the value of a field, or parts of it, and keeps all other bytes of its line |
//! | [`TimeFormat`], [`Timestamp`] | reads and writes timestamps with a strftime format |
//! | [`TimeZone`] | converts local times to UTC |
//!
//! Stored rows depend on these parsers, so the fields that a format finds in a line must never change. A correction
//! is a new version of the format.

mod access_log;
mod cri;
mod field;
mod line_format;
mod logfmt;
mod padded;
mod pattern;
mod splice;
mod syslog;
#[cfg(test)]
mod tests;
mod time_extent;
mod time_format;
mod time_zone;
mod timestamps;

pub use field::{Field, Hint};
pub use line_format::{Edit, LineFormat};
pub use pattern::Pattern;
pub use splice::{Splice, offset_in};
pub use time_format::{TimeFormat, Timestamp};
pub use time_zone::TimeZone;
