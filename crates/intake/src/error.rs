//! `Error`: why input gives no records.

use std::fmt::{self, Display, Formatter};

/// Why input gives no records. Each kind has a message for the sender.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Error {
    /// The input is not what its format asks for. The message names the place.
    Broken(String),
    /// The input has a format, a compression or an encoding that cannot be read.
    Unsupported(String),
    /// A record or a body is beyond its limit.
    TooLarge(String),
    /// The input could not be read or unpacked.
    Unreadable(String),
}

impl Display for Error {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        let (Error::Broken(text)
        | Error::Unsupported(text)
        | Error::TooLarge(text)
        | Error::Unreadable(text)) = self;
        out.write_str(text)
    }
}

impl std::error::Error for Error {}

/// Returns a limit as a message shows it.
pub(crate) fn size(bytes: usize) -> String {
    if bytes >= 1 << 20 { format!("{} MiB", bytes >> 20) } else { format!("{bytes} bytes") }
}

/// Returns the note about the first record with bytes that are no character.
pub(crate) fn not_utf8(line: u64) -> String {
    format!(
        "line {line} is the first with bytes that are no UTF-8: the table shows U+FFFD for them, and keeps them in _raw"
    )
}
