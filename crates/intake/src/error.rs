//! The errors and shared messages of this crate.

use std::fmt::{self, Display, Formatter};

/// The reason why input cannot be converted into records. Each variant holds a message for the sender.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Error {
    /// The input is not valid in its format. The message gives the position.
    Malformed(String),
    /// The input has a JSON syntax error. The message gives the position.
    InvalidJson(String),
    /// CSV or JSON has bytes that are invalid in its encoding. The message gives the line.
    InvalidEncoding(String),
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
        | Error::InvalidEncoding(message)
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

pub(crate) fn invalid_encoding(line: u64) -> Error {
    Error::InvalidEncoding(format!(
        "line {line}: the text is not valid UTF-8, or not valid in its declared encoding: name the right one, as with \
         `loghold append --encoding windows-1252`, or with `charset` in the Content-Type"
    ))
}
