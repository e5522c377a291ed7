//! `Error`: why a call on a log failed. There is one variant for each case that a caller would handle differently.
//!
//! Inside the crate, a *retryable* error has left the log unchanged, and a *fatal* one shuts the writer down.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fmt, io};

use crate::ids::TransId;

/// Why a call failed. Cloning is cheap, because one failed fsync is reported to many callers.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// An I/O operation failed. The message names the operation and the path.
    #[error(transparent)]
    Io(Arc<io::Error>),
    /// The file system is full. Reads, position commits and trims still work. Appends succeed again once disk space is
    /// available.
    #[error("{0}: free some disk space and append again; reads still work")]
    DiskFull(#[source] Arc<io::Error>),
    /// The process or the system is out of file descriptors. Retry once some are free. An append that fails with this
    /// error leaves the log unchanged.
    #[error("{0}: no file handle left: close files or raise the limit (ulimit -n), and try again")]
    NoHandles(#[source] Arc<io::Error>),
    /// An earlier write or fsync failed. Nothing more is acknowledged until the log is reopened, which verifies its
    /// tail.
    #[error(
        "no more records are accepted, because a write failed ({0}): close the log, repair the disk, and open the log \
         again, which checks what really reached the disk"
    )]
    Poisoned(#[source] Arc<io::Error>),
    /// Another process, or another handle in this process, holds the lock on the log or the consumer.
    ///
    /// A writer also gets this error after it has lost the log to another writer, or after a handover. That case is
    /// permanent, and [`Error::is_transient`] returns false.
    #[error("{}", lock_message(*pid, path))]
    Locked {
        /// The writer's process id, if known. `None` for a writer in another container.
        pid: Option<u32>,
        /// The directory of the log, or the file of the consumer.
        path: PathBuf,
    },
    /// The directory contains no log.
    #[error("{path} contains no log: create one, or correct the path")]
    NotALog {
        /// The directory.
        path: PathBuf,
    },
    /// The directory already contains a log, and `Create::New` was requested.
    #[error("{path} already contains a log")]
    Exists {
        /// The directory.
        path: PathBuf,
    },
    /// A parameter is out of range, or differs from the value that the log was created with.
    #[error("{name} is {given}, but {wanted}")]
    BadParameters {
        /// The name of the parameter, as in the metadata.
        name: &'static str,
        /// The value that was given.
        given: u64,
        /// A description of the required value.
        wanted: String,
    },
    /// This version does not support the log's format, or the log does not support the operation.
    #[error("{what}: {instead}")]
    Unsupported {
        /// The unsupported operation or format.
        what: &'static str,
        /// The suggested alternative.
        instead: &'static str,
    },
    /// A newer version has written the log. It is not corrupt, and no repair changes it.
    #[error("{}: {what}", path.display())]
    NewerFormat {
        /// The file that shows it.
        path: PathBuf,
        /// Its version, and the newest one that this program reads.
        what: String,
    },
    /// Bytes on disk differ from what was written. All other records can still be read.
    #[error("corrupt: {0}")]
    Corrupt(Corruption),
    /// The record was removed by a trim (truncation of the start of the log).
    #[error("the record was trimmed: the log begins at {first}")]
    Trimmed {
        /// The first record that still exists.
        first: TransId,
    },
    /// The log was rolled back while a reader was following it. The ids after `after` now belong to other records, or
    /// to none.
    #[error("the log was rolled back{}", match after {
        Some(after) => format!(": the records after {after} were removed"),
        None => " to nothing".to_owned(),
    })]
    RolledBack {
        /// The last record that was kept, or `None` if all were removed.
        after: Option<TransId>,
    },
    /// The rollback would remove finalized records.
    #[error("records up to {upto} are final and cannot be rolled back")]
    Finalized {
        /// The last finalized record.
        upto: TransId,
    },
    /// The record exceeds the size limit.
    #[error("{bytes} bytes exceed the limit of {bytes_max} for one record or batch")]
    TooLarge {
        /// The size of the record, in bytes.
        bytes: u64,
        /// The size limit, in bytes.
        bytes_max: u64,
    },
    /// The write queue is full (backpressure), and the options say to fail instead of waiting.
    #[error("{in_flight_bytes_max} bytes are already waiting to be written: try again later")]
    Full {
        /// The limit on bytes in flight.
        in_flight_bytes_max: u64,
    },
    /// The log has reached its [size limit](crate::Log::limit_size), and the call has changed nothing. Retry once the
    /// consumer has committed more records.
    #[error("the log has reached its size limit of {bytes_max} bytes, and {}", match consumer {
        Some(consumer) => format!("the consumer {consumer} has not processed its oldest records"),
        None => "no consumer has processed its records".to_owned(),
    })]
    #[non_exhaustive]
    SizeLimit {
        /// The limit, in bytes.
        bytes_max: u64,
        /// The slowest consumer, or `None` if the log has none.
        consumer: Option<String>,
    },
    /// The log does not end with the record that the conditional append expected.
    #[error("the last record is {}, not {}", or_none(*found), or_none(*expected))]
    Conflict {
        /// The record that the caller expected to be the last.
        expected: Option<TransId>,
        /// The actual last record.
        found: Option<TransId>,
    },
    /// This writer is fenced: a writer with a higher epoch owns the log, so this one must stop.
    #[error("a writer of epoch {epoch} has taken over: this one must stop")]
    Fenced {
        /// The log's current epoch.
        epoch: u64,
    },
    /// A consumer name is invalid. It must have 1 to 64 characters from `A-Z a-z 0-9 . _ -`.
    #[error("{name:?} is not a valid consumer name: use 1 to 64 characters of A-Z a-z 0-9 . _ -")]
    BadName {
        /// The rejected name.
        name: String,
    },
    /// A position is past the end of the log.
    #[error("{id} is after the last record, {}", or_none(*last))]
    BeyondEnd {
        /// The requested position.
        id: TransId,
        /// The log's last record.
        last: Option<TransId>,
    },
    /// A commit would move a consumer's position backwards. Use [`Consumer::reset`](crate::Consumer::reset) to rewind.
    #[error("the consumer has committed {position} already, which is after {id}: reset it to move it back")]
    #[non_exhaustive]
    Backwards {
        /// The record that was to be committed.
        id: TransId,
        /// The consumer's committed position, which is unchanged.
        position: TransId,
    },
    /// The log was moved, removed or replaced while it was open. A writer also gets this error if another program has
    /// truncated, overwritten, moved or removed a file that new records need.
    #[error("{path} was moved, removed, replaced or truncated while the log was open: open the log again")]
    Replaced {
        /// The directory in which the log was opened, or the affected file.
        path: PathBuf,
    },
    /// The log is a follower (replica) after a failover to another machine, and rejects appends. See
    /// [`Log::open_follower`](crate::Log::open_follower).
    #[error("{path} follows the log of another machine")]
    Follower {
        /// The directory of the log.
        path: PathBuf,
    },
    /// The log was closed, or the operation was stopped.
    #[error("the log is closed")]
    Closed,
}

/// Corruption on disk: bytes that differ from what was written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Corruption {
    /// The file, relative to the log's directory.
    pub path: PathBuf,
    /// The offset in the file, in bytes, if it is known.
    pub offset: Option<u64>,
    /// The first and last record that the corruption makes unreadable; `None` if no record is lost.
    pub ids: Option<(TransId, TransId)>,
    /// What was found and what was expected.
    pub what: String,
}

impl Corruption {
    pub(crate) fn at(path: &Path, offset: u64, what: impl Into<String>) -> Corruption {
        Corruption { path: path.to_owned(), offset: Some(offset), ids: None, what: what.into() }
    }

    pub(crate) fn of(path: &Path, what: impl Into<String>) -> Corruption {
        Corruption { path: path.to_owned(), offset: None, ids: None, what: what.into() }
    }

    /// Sets the affected records to `first..=last`, unless that range is empty.
    #[must_use]
    pub(crate) fn with_lost_ids(self, first: u64, last: u64) -> Corruption {
        let ids = TransId::new(first).zip(TransId::new(last)).filter(|(first, last)| first <= last);
        Corruption { ids: ids.or(self.ids), ..self }
    }
}

impl fmt::Display for Corruption {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // If a file is missing, not even its name may be known.
        if !self.path.as_os_str().is_empty() {
            write!(f, "{}", self.path.display())?;
            if let Some(offset) = self.offset {
                write!(f, " at byte {offset}")?;
            }
            f.write_str(": ")?;
        }
        f.write_str(&self.what)?;
        match self.ids {
            Some((first, last)) if first == last => write!(f, " (record {first})"),
            Some((first, last)) => write!(f, " (records {first} to {last})"),
            None => Ok(()),
        }
    }
}

/// Which lock an [`Error::Locked`] refers to.
///
/// That variant is released and cannot get another field, so the kind of lock is encoded in the spelling of its path.
/// Callers do not notice, because paths compare equal whether or not they end with `/` or `/.`. The path of a log's
/// directory never ends with `/.` otherwise.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Lock {
    /// A log that currently has another writer. Its path gets a trailing `/` if it would look like that of a consumer.
    Log,
    /// A consumer that is open elsewhere. Its path is that of its position file, and ends with `transid/NAME`.
    Consumer,
    /// A log that another writer has taken over from this one. Its path ends with `/.`.
    Lost,
}

impl Lock {
    fn of(path: &Path) -> Lock {
        let bytes = path.as_os_str().as_encoded_bytes();
        if bytes.ends_with(b"/.") {
            Lock::Lost
        } else if !bytes.ends_with(b"/") && path.parent().is_some_and(|dir| dir.ends_with("transid")) {
            Lock::Consumer
        } else {
            Lock::Log
        }
    }
}

/// Returns the message of an [`Error::Locked`].
fn lock_message(pid: Option<u32>, path: &Path) -> String {
    let owner = host::name_of_owner(pid);
    // `components` removes the trailing `/` or `/.` that encodes the kind of lock.
    let shown = path.components().as_path().display();
    match Lock::of(path) {
        Lock::Log => format!("{owner} writes to the log in {shown}: one writer at a time"),
        Lock::Consumer => {
            let name = path.file_name().unwrap_or_default().display();
            let dir = path.ancestors().nth(2).unwrap_or(path).display();
            format!("the consumer {name} of the log in {dir} is in use: {owner} has it open")
        }
        Lock::Lost => format!(
            "{owner} has taken over the log in {shown}: one writer at a time, so this one has stopped"
        ),
    }
}

impl Error {
    /// Returns the error for a log that has another writer.
    pub(crate) fn busy_log(pid: Option<u32>, dir: &Path) -> Error {
        Error::Locked { pid, path: if Lock::of(dir) == Lock::Log { dir.to_owned() } else { dir.join("") } }
    }

    /// Returns the error for a consumer that is open elsewhere, by the path of its file.
    pub(crate) fn busy_consumer(pid: Option<u32>, file: &Path) -> Error {
        Error::Locked { pid, path: file.to_owned() }
    }

    /// Returns the error of a writer that has lost its log.
    pub(crate) fn taken_over(pid: Option<u32>, dir: &Path) -> Error {
        Error::Locked { pid, path: dir.join(".") }
    }

    /// Turns an I/O error into [`Error::Poisoned`]: after a failed write or fsync, the state on disk is unknown.
    /// Other errors are returned unchanged.
    pub(crate) fn poison(self) -> Error {
        match self {
            Error::Io(error) => Error::Poisoned(error),
            other => other,
        }
    }

    /// Turns a retryable error into [`Error::Io`], for a step that may be half done and so must not be retried.
    pub(crate) fn non_retryable(self) -> Error {
        match self {
            Error::DiskFull(error) | Error::NoHandles(error) => Error::Io(error),
            other => other,
        }
    }

    /// Returns true if the error is fatal: this writer must stop for all callers.
    pub(crate) fn is_fatal(&self) -> bool {
        matches!(self, Error::Poisoned(_)) || self.is_ownership_lost()
    }

    /// Returns true if the files may now belong to another writer, so that even the progress file `tail` must not be
    /// written.
    pub(crate) fn is_ownership_lost(&self) -> bool {
        matches!(self, Error::Replaced { .. } | Error::Locked { .. })
    }

    /// Returns true if a failed append has left the log unchanged, so that the log can continue.
    pub(crate) fn is_retryable(&self) -> bool {
        matches!(self, Error::DiskFull(_) | Error::NoHandles(_) | Error::SizeLimit { .. })
    }

    /// Returns true if a retry may succeed later, without any action on this log.
    pub fn is_transient(&self) -> bool {
        match self {
            Error::Locked { path, .. } => Lock::of(path) != Lock::Lost,
            _ => self.is_retryable() || matches!(self, Error::Full { .. }),
        }
    }
}

impl From<io::Error> for Error {
    /// Converts an OS error. A full disk and a lack of file descriptors get variants of their own, because callers
    /// can retry them.
    fn from(error: io::Error) -> Error {
        match error.kind() {
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => Error::DiskFull(Arc::new(error)),
            _ if host::lacks_handles(&error) => Error::NoHandles(Arc::new(error)),
            _ => Error::Io(Arc::new(error)),
        }
    }
}

impl From<Corruption> for Error {
    fn from(corruption: Corruption) -> Error {
        Error::Corrupt(corruption)
    }
}

fn or_none(id: Option<TransId>) -> String {
    id.map_or_else(|| "none".to_owned(), |id| id.to_string())
}

#[cfg(test)]
mod tests {
    use std::assert_matches;
    use std::error::Error as _;
    use std::iter::successors;

    use super::*;

    #[derive(Debug, thiserror::Error)]
    #[error("writing the file")]
    struct Writing(#[source] io::Error);

    #[test]
    fn no_name_of_a_directory_or_a_consumer_changes_what_a_lock_is_about() {
        for dir in
            ["/log", "/log/", "/transid", "/transid/log", "/transid/LOCK", "/a/LOCK", "/a/b."].map(Path::new)
        {
            let file = dir.join("transid/LOCK");
            for (error, expected, word, is_transient) in [
                (Error::busy_log(None, dir), dir, "writes to", true),
                (Error::busy_consumer(None, &file), &file, "in use", true),
                (Error::taken_over(None, dir), dir, "taken over", false),
            ] {
                assert_matches!(&error, Error::Locked { path, .. } if path == expected, "{error:?}");
                assert!(error.to_string().contains(word) && error.is_transient() == is_transient, "{error}");
            }
        }
    }

    #[test]
    fn the_system_s_own_error_is_among_the_causes() {
        let full = || Writing(io::Error::from_raw_os_error(28));
        let cause = || Arc::new(io::Error::new(io::ErrorKind::StorageFull, full()));
        for error in [Error::DiskFull(cause()), Error::NoHandles(cause()), Error::Poisoned(cause())] {
            let mut causes = successors(error.source(), |&cause| cause.source());
            let is_it = |cause: &io::Error| cause.raw_os_error() == Some(28);
            assert!(causes.any(|cause| cause.downcast_ref().is_some_and(is_it)), "{error}");
        }
    }
}
