//! The errors and shared messages of this crate.

use std::fmt::{self, Display, Formatter};

/// The reason why input cannot be converted into records. Each variant holds a message for the sender.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Error {
    /// The input is not valid in its format. The message gives the position.
    Malformed(String),
    /// The input has a JSON syntax error. The message gives the position.
    InvalidJson(String),
    /// The input's format, compression or encoding is not supported.
    Unsupported(String),
    /// A record or a body exceeds its size limit.
    TooLarge(String),
    /// Reading or decompressing the input failed.
    Unreadable(String),
}

impl Display for Error {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        let (Error::Malformed(message)
        | Error::InvalidJson(message)
        | Error::Unsupported(message)
        | Error::TooLarge(message)
        | Error::Unreadable(message)) = self;
        out.write_str(message)
    }
}

impl std::error::Error for Error {}

/// Formats a size limit for an error message.
pub(crate) fn format_limit(bytes: usize) -> String {
    if bytes >= 1 << 20 { format!("{} MiB", (bytes + (1 << 19)) >> 20) } else { format!("{bytes} bytes") }
}

/// Returns the warning for the sender that `line` is the first line of the input with invalid UTF-8.
pub(crate) fn invalid_utf8_warning(line: u64) -> String {
    format!(
        "line {line} is the first with invalid UTF-8: the table shows U+FFFD for the invalid bytes, and keeps \
         them in _raw"
    )
}
