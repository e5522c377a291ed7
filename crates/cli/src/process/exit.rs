//! Exit codes, the error type of commands, and the conversions of library errors into it.

use std::error::Error as _;
use std::process::ExitCode;
use std::{fmt, io};

use data_manager::data_source::{SourceError, SourceErrorKind};
use data_manager::error::{Error, ErrorKind};
use host::{is_foreign_owner, lacks_handles};
use serde::{Deserialize, Serialize};

/// The meaning of the exit codes, for the help and the man page.
pub(crate) const EXIT_CODES: &str = "\
Exit codes:
  0    success
  1    error
  2    invalid options or input
  3    no such stream, record, file or chunk
  4    incomplete: some data is missing, or was not appended
  5    corrupt data was found, and could not be repaired
  6    the object store, or the source of a download, failed
  7    the disk is full
  8    another process uses the data directory, or writes the log
  9    timed out
  126  `sql` or `with` cannot run the other program; 127: it was not found
  130  stopped by ^C; 143: by SIGTERM
  141  the reader of stdout has exited";

/// The exit codes. Their values are a stable interface, because scripts depend on them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "`EXIT_CODES` explains each variant")]
pub enum Exit {
    Done = 0,
    Error = 1,
    Usage = 2,
    NotFound = 3,
    Incomplete = 4,
    Corrupt = 5,
    SourceFails = 6,
    DiskFull = 7,
    Locked = 8,
    TimedOut = 9,
    NotRunnable = 126,
    NoCommand = 127,
    Interrupted = 130,
    PipeClosed = 141,
    Terminated = 143,
}

impl From<Exit> for ExitCode {
    fn from(exit: Exit) -> ExitCode {
        ExitCode::from(exit as u8)
    }
}

/// Returns the innermost cause of a request's error. The outer ones only say that it has failed.
pub fn root_cause(error: &dyn std::error::Error) -> String {
    error.source().map_or_else(|| error.to_string(), root_cause)
}

/// The error of a command: an exit code, a message, and an optional hint on what to do next.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CommandError {
    /// The exit code of the process.
    pub exit: Exit,
    /// What failed, in words for the user.
    pub message: String,
    /// What the user can do about the error.
    pub hint: Option<String>,
    /// What went wrong, for callers that recover. They must never decide by `message`, which may be reworded.
    #[serde(skip)]
    pub cause: Cause,
}

/// The causes of a [`CommandError`] that some caller handles.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Cause {
    /// No caller handles it.
    #[default]
    Other,
    /// A request to the server failed.
    Request,
    /// The server rejected a request, because the token lacks a scope.
    MissingScope,
    /// The server rejected a request, because it has no valid token.
    InvalidToken,
    /// A log has reached its size limit.
    SizeLimit,
    /// An input has a JSON syntax error, or bytes that are invalid in its encoding.
    InvalidJson,
    /// An input file lacks its end, as it does while it is being written.
    UnfinishedFile,
}

const OPEN_FILES_HINT: &str = "raise the open file limit: `ulimit -n 1024`";

/// The result of a command, and of most functions that commands call.
pub type CommandResult<T> = Result<T, CommandError>;

impl CommandError {
    /// Creates an error without a hint.
    pub fn new(exit: Exit, message: impl Into<String>) -> CommandError {
        CommandError { exit, message: message.into(), hint: None, cause: Cause::Other }
    }

    /// Creates an error for invalid arguments or input, with the exit code [`Exit::Usage`].
    pub fn usage(message: impl Into<String>) -> CommandError {
        CommandError::new(Exit::Usage, message)
    }

    /// Converts an I/O error. `action` describes the operation, such as "reading chunks.json".
    pub fn io(action: impl fmt::Display, error: &io::Error) -> CommandError {
        let exit = match error.kind() {
            io::ErrorKind::NotFound => Exit::NotFound,
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => Exit::DiskFull,
            _ => Exit::Error,
        };
        let failure = CommandError::new(exit, format!("{action}: {error}"));
        if lacks_handles(error) { failure.hint(OPEN_FILES_HINT) } else { failure }
    }

    /// Sets the hint, replacing any earlier one.
    #[must_use]
    pub fn hint(mut self, hint: impl Into<String>) -> CommandError {
        self.hint = Some(hint.into());
        self
    }

    /// Sets the cause.
    #[must_use]
    pub fn caused_by(self, cause: Cause) -> CommandError {
        CommandError { cause, ..self }
    }
}

impl From<Error> for CommandError {
    fn from(error: Error) -> CommandError {
        let message = error.to_string();
        match error.kind() {
            ErrorKind::Invalid => CommandError::usage(message),
            ErrorKind::Conflict => CommandError::new(Exit::Error, message).hint(
                "a chunk id identifies immutable content: give the new content a new id, or remove the old \
                 chunk first",
            ),
            ErrorKind::Missing => CommandError::new(Exit::NotFound, message),
            ErrorKind::Locked => CommandError::new(Exit::Locked, message).hint(
                "only one process can own a data directory: stop the other process, or use another directory",
            ),
            ErrorKind::Full => CommandError::new(Exit::DiskFull, message)
                .hint("free some disk space and run the same command again: downloaded data is kept"),
            ErrorKind::Corrupt => CommandError::new(Exit::Corrupt, message)
                .hint("run `loghold chunk verify` to find and repair corrupt chunks"),
            ErrorKind::Source => CommandError::new(Exit::SourceFails, message),
            ErrorKind::TimedOut => CommandError::new(Exit::TimedOut, message),
            _ => {
                let cause = error.source().and_then(|cause| cause.downcast_ref::<io::Error>());
                let is_absent = cause.is_some_and(|cause| cause.kind() == io::ErrorKind::NotFound);
                let exit = if is_absent { Exit::NotFound } else { Exit::Error };
                CommandError {
                    hint: cause.and_then(data_dir_hint).map(str::to_owned),
                    ..CommandError::new(exit, message)
                }
            }
        }
    }
}

/// Returns a hint for an OS error on a data directory.
fn data_dir_hint(error: &io::Error) -> Option<&'static str> {
    if lacks_handles(error) {
        return Some(OPEN_FILES_HINT);
    }
    match error.kind() {
        // Another user has created files in the data directory. The message already names that user and the remedy, so
        // no hint is needed.
        io::ErrorKind::PermissionDenied if is_foreign_owner(error) => None,
        io::ErrorKind::PermissionDenied => {
            Some("run as the user who owns the data directory: only its owner may read it")
        }
        io::ErrorKind::ReadOnlyFilesystem => {
            Some("mount the file system read-write: even reading needs a lock file in the data directory")
        }
        io::ErrorKind::NotADirectory => Some("the path of a data directory must not name a file"),
        _ => None,
    }
}

impl From<chunk_worker::Error> for CommandError {
    fn from(error: chunk_worker::Error) -> CommandError {
        match error {
            chunk_worker::Error::Store(error) => error.into(),
            chunk_worker::Error::DataManagerImpl(error) => error.into(),
            chunk_worker::Error::Log(error) => error.into(),
            other => CommandError::new(Exit::Error, other.to_string()),
        }
    }
}

impl From<streams::Error> for CommandError {
    fn from(error: streams::Error) -> CommandError {
        use streams::Error as Stream;
        let failure = |exit| CommandError::new(exit, error.to_string());
        match &error {
            Stream::Log(error) => error.clone().into(),
            Stream::Tables(error) => error.clone().into(),
            Stream::Invalid(_) | Stream::TooLarge(_) | Stream::PlanUnreadable { .. } => failure(Exit::Usage),
            Stream::NoStream(_) => failure(Exit::NotFound).hint("`loghold streams` lists the streams"),
            Stream::NameTaken { .. } => failure(Exit::Error).hint(
                "table names are case-insensitive, and replace . and - with _: choose a name that differs \
                 in other characters",
            ),
            Stream::TooManyStreams(_) => {
                failure(Exit::Error).hint("remove one with `loghold stream rm`, or raise --streams-max")
            }
            Stream::Unconfirmed { .. } => {
                failure(Exit::Usage).hint("add --yes to confirm (`yes=true` over HTTP)")
            }
            Stream::DiskFull { .. } => {
                failure(Exit::DiskFull).hint("nothing was changed: free some disk space, and retry")
            }
            Stream::Superseded(_) => failure(Exit::Error)
                .hint("start the server once with --take-over, which sets that stream aside"),
            Stream::NotOwner(_) => failure(Exit::Locked),
            Stream::NoConsumer(_) | Stream::NoDataset(_) => failure(Exit::NotFound),
            Stream::NoConsumers => {
                failure(Exit::NotFound).hint("omit --seen-by-all, and specify which records to keep")
            }
            Stream::AmbiguousId(_) => failure(Exit::Error)
                .hint("read again by consumer name, or pass the record's `at` value instead of its id"),
            Stream::Unconsumed(_) => failure(Exit::Error).hint(
                "use --seen-by-all to remove only consumed records, or remove an abandoned consumer with \
                 `loghold log consumers rm`; --force removes the records anyway, and the consumers are \
                 notified",
            ),
            Stream::Sealed(_) => failure(Exit::Error).hint(
                "keep the sealed records, or remove them from the log anyway with --force (`force=true` \
                 over HTTP); they stay in the store",
            ),
            Stream::InternalConsumer(_)
            | Stream::PinRolledBack { .. }
            | Stream::WrongLog(_)
            | Stream::Unavailable(_)
            | Stream::Io(_)
            | Stream::DataDir(_)
            | Stream::KeyReused
            | Stream::OutOfSequence { .. }
            | Stream::StaleEpoch(_)
            | Stream::Interrupted => failure(Exit::Error),
        }
    }
}

impl CommandError {
    /// Converts an error from truncating a log, with a hint if the target record was already trimmed.
    pub fn from_truncate(error: streams::Error) -> CommandError {
        let is_trimmed = matches!(error, streams::Error::Log(rtrans::Error::Trimmed { .. }));
        let failure = CommandError::from(error);
        if is_trimmed { failure.hint("--after 0 removes all remaining records") } else { failure }
    }
}

impl From<rtrans::Error> for CommandError {
    fn from(error: rtrans::Error) -> CommandError {
        use rtrans::Error as Log;
        let message = error.to_string();
        let (exit, hint) = match &error {
            Log::DiskFull(_) | Log::Full { .. } => {
                (Exit::DiskFull, Some("the records in the log are safe, and trims and reads still work"))
            }
            Log::SizeLimit { consumer: None, .. } => (
                Exit::DiskFull,
                Some(
                    "the records with printed ids are stored, and no others: read them with \
                     `loghold log tail --consumer NAME`, or use --at-limit drop-oldest",
                ),
            ),
            Log::SizeLimit { .. } => (
                Exit::DiskFull,
                Some(
                    "the records with printed ids are stored, and no others: let the consumers catch up, remove \
                     an abandoned one with `loghold log consumers rm NAME`, or use --at-limit wait",
                ),
            ),
            Log::Locked { .. } => (Exit::Locked, Some("stop the other process; the log can still be read")),
            Log::Follower { .. } => (
                Exit::Error,
                Some(
                    "append to the primary; `loghold log replica` keeps this log in sync with it, and \
                     `loghold log take-over` promotes this log to primary",
                ),
            ),
            Log::NotALog { .. } => {
                (Exit::NotFound, Some("create one with `loghold log init`, or `append --create`"))
            }
            Log::NewerFormat { .. } => (Exit::Error, Some("update loghold")),
            Log::Corrupt(_) => (Exit::Corrupt, Some("run `loghold log check`")),
            Log::Poisoned(error) if error.kind() == io::ErrorKind::NotFound => (
                Exit::Error,
                Some("the log and its records no longer exist: restore a backup, or create a new log"),
            ),
            Log::Poisoned(_) => (
                Exit::Error,
                Some(
                    "records with printed ids are safe; repair the disk, and continue after the last record (`loghold log ls`)",
                ),
            ),
            Log::Trimmed { .. } | Log::BeyondEnd { .. } | Log::RolledBack { .. } => (Exit::NotFound, None),
            Log::Io(error) if host::is_name_collision(error) => (Exit::Usage, None),
            Log::Io(error) => match error.kind() {
                io::ErrorKind::NotFound => (Exit::NotFound, None),
                // Another user has created files in the log's directory. The message already names that user and the
                // remedy, so no hint is needed.
                io::ErrorKind::PermissionDenied if is_foreign_owner(error) => (Exit::Error, None),
                io::ErrorKind::PermissionDenied => (
                    Exit::Error,
                    Some(
                        "run as the user who owns the log; users who can read its files can read, check and copy it",
                    ),
                ),
                io::ErrorKind::ReadOnlyFilesystem => (
                    Exit::Error,
                    Some(
                        "mount the file system read-write; a read-only log can still be read, checked and \
                         copied",
                    ),
                ),
                _ => (Exit::Error, None),
            },
            Log::BadParameters { .. }
            | Log::BadName { .. }
            | Log::TooLarge { .. }
            | Log::Unsupported { .. } => (Exit::Usage, None),
            _ => (Exit::Error, None),
        };
        let cause = if matches!(error, Log::SizeLimit { .. }) { Cause::SizeLimit } else { Cause::Other };
        CommandError { exit, message, hint: hint.map(str::to_owned), cause }
    }
}

impl From<SourceError> for CommandError {
    fn from(error: SourceError) -> CommandError {
        let exit = match error.kind {
            SourceErrorKind::Permanent => Exit::NotFound,
            SourceErrorKind::Refused => Exit::Usage,
            _ => Exit::SourceFails,
        };
        CommandError::new(exit, error.message)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn os_errors_come_with_a_hint() {
        for (kind, words) in [
            (io::ErrorKind::PermissionDenied, "owns"),
            (io::ErrorKind::ReadOnlyFilesystem, "read-write"),
            (io::ErrorKind::NotADirectory, "must not name a file"),
        ] {
            assert!(data_dir_hint(&io::Error::from(kind)).unwrap().contains(words), "{kind}");
        }
        let no_handles = io::Error::from_raw_os_error(24);
        assert_eq!(data_dir_hint(&no_handles), Some(OPEN_FILES_HINT));
        assert_eq!(CommandError::io("reading", &no_handles).hint.as_deref(), Some(OPEN_FILES_HINT));
        assert_eq!(data_dir_hint(&io::Error::other("else")), None);
        for (kind, words) in [
            (io::ErrorKind::PermissionDenied, "owns the log"),
            (io::ErrorKind::ReadOnlyFilesystem, "read-write"),
        ] {
            let failure = CommandError::from(rtrans::Error::from(io::Error::from(kind)));
            assert!(failure.exit == Exit::Error && failure.hint.unwrap().contains(words), "{kind}");
        }
    }
}
