//! Errors of the data manager. The kind of an error says what the caller can do.

use std::fmt;

use crate::io_errors::is_full;

/// The kind of an [`Error`], which says what the caller can do.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum ErrorKind {
    /// The call or an argument is wrong. Correct it and call again.
    Invalid,
    /// The id is already known with different content. Use another id.
    Conflict,
    /// No such chunk, dataset or block exists here.
    Missing,
    /// Another process owns the data directory.
    Locked,
    /// A disk is full. Free disk space, or raise the limit.
    Full,
    /// Data on disk is corrupt. Run a verification.
    Corrupt,
    /// The source failed, or the request was rejected.
    Source,
    /// The wait timed out. The work itself continues.
    TimedOut,
    /// The data manager is closed. Reopen it.
    Closed,
    /// A file operation failed.
    Io,
}

/// An error of the data manager: a kind for programs, and a message for people.
#[derive(Debug)]
pub struct Error {
    kind: ErrorKind,
    message: String,
    source: Option<Box<dyn std::error::Error + Send + Sync>>,
}

/// The result of a call to the data manager.
pub type Result<T> = std::result::Result<T, Error>;

impl Error {
    /// Returns an error of this kind. Other implementations of [`DataManager`](crate::DataManager) need this,
    /// such as those in tests.
    ///
    /// ```
    /// use data_manager::{Error, ErrorKind};
    ///
    /// let error = Error::new(ErrorKind::Full, "no space for chunks");
    /// assert_eq!((error.kind(), error.to_string().as_str()), (ErrorKind::Full, "no space for chunks"));
    /// ```
    pub fn new(kind: ErrorKind, message: impl Into<String>) -> Error {
        Error { kind, message: message.into(), source: None }
    }

    /// Wraps an operating system error. `what` is the operation, such as "creating the staging directory".
    pub(crate) fn io(what: impl fmt::Display, error: std::io::Error) -> Error {
        let kind = if is_full(&error) { ErrorKind::Full } else { ErrorKind::Io };
        Error { kind, message: format!("{what}: {error}"), source: Some(Box::new(error)) }
    }

    /// Returns the kind of the error, which says what the caller can do.
    pub fn kind(&self) -> ErrorKind {
        self.kind
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for Error {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        self.source.as_ref().map(|source| &**source as _)
    }
}
