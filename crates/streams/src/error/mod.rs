//! `Error`: this crate's error type, with one variant for each way in which a caller may react.

mod reasons;

use std::sync::Arc;

use futures_util::future::BoxFuture;
use quantity::{counted, show_bytes};

pub use reasons::{
    AmbiguousId, Limit, MessageWithSource, NoStream, NotOwner, Superseded, Unconsumed, WrongLog,
};

/// The future result of a change that has started. It must be awaited.
pub type Completion<T> = BoxFuture<'static, Result<T, Error>>;

/// A missing or damaged object in the store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Damage {
    /// The object's name in the store.
    pub name: String,
    /// What is wrong with it, and what that means.
    pub what: String,
}

/// The reason why a call failed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum Error {
    /// The log failed, or rejected the call.
    #[error(transparent)]
    Log(#[from] rtrans::Error),
    /// A sealing plan (the file that defines a log's tables) is invalid, or the store of those tables failed.
    #[error(transparent)]
    Tables(#[from] sealer::Error),
    /// The request is invalid.
    #[error("{0}")]
    Invalid(String),
    /// The request exceeds a limit, such as the number of records in one append.
    #[error(transparent)]
    TooLarge(#[from] Limit),
    /// The request refers to records of a different log than the stream's current one.
    #[error(transparent)]
    WrongLog(#[from] WrongLog),
    /// A plain record id is ambiguous, because a rollback may have given it to another record. An id with its timeline
    /// is unique.
    #[error(transparent)]
    AmbiguousId(#[from] AmbiguousId),
    /// A different append has already used this idempotency key.
    #[error("a different append already used this idempotency key")]
    KeyReused,
    /// A batch of an idempotent producer is neither the next in sequence, nor a retry of a recent batch.
    #[error("the producer's next batch must start at sequence number {expected}, not {actual}")]
    OutOfSequence {
        /// The sequence number that the next batch must start with.
        expected: u32,
        /// The sequence number that this batch starts with.
        actual: u32,
    },
    /// The producer is fenced: it has already sent batches with this newer epoch.
    #[error("the producer is fenced: it already has epoch {0}")]
    StaleEpoch(u16),
    /// The consumer is a sealer or a relay, and the caller may not move it, because trims depend on its position.
    #[error("the consumer {0} is a sealer or a relay")]
    InternalConsumer(String),
    /// The change would delete rows, and the caller has not confirmed that.
    #[error("that would permanently delete up to {} of {stream}", counted(*rows, "row"))]
    Unconfirmed {
        /// The name of the stream.
        stream: String,
        /// The maximum number of rows that the change would delete.
        rows: u64,
    },
    /// A pin (type override) had started, and was rolled back.
    #[error("the pin was rolled back, and the table is unchanged: {reason}")]
    PinRolledBack {
        /// Why the pin (type override) was rolled back.
        reason: String,
    },
    /// A pin (type override) must rewrite the whole table, and the store's disk has no space for the second copy.
    #[error("this pin rewrites the {} of {stream}, but the store's disk has only {} to spare", show_bytes(*needed), show_bytes(*free))]
    DiskFull {
        /// The name of the stream.
        stream: String,
        /// The size of the table in bytes.
        needed: u64,
        /// The free bytes on the store's disk, minus the space that is kept in reserve.
        free: u64,
    },
    /// There is no consumer of this name.
    #[error("there is no consumer {0}")]
    NoConsumer(String),
    /// A trim was asked to delete only records that all consumers have read, but the log has no consumers.
    #[error("the log has no consumers, so no record counts as seen by all consumers")]
    NoConsumers,
    /// The change would delete records that a consumer has not read yet. Only a forced change does that.
    #[error(transparent)]
    Unconsumed(#[from] Unconsumed),
    /// The rollback would delete records that are already sealed into chunks. Only a forced change does that.
    #[error("sealed records would be removed: {0}")]
    Sealed(String),
    /// A plan cannot be read. It is therefore unknown which records its sealer still needs, and nothing may be trimmed.
    #[error("cannot determine which records {plan} needs: {cause}")]
    PlanUnreadable {
        /// The name of the plan.
        plan: String,
        /// Why the plan cannot be read.
        #[source]
        cause: sealer::Error,
    },
    /// No dataset has this name.
    #[error("{0}")]
    NoDataset(String),
    /// No stream has this name.
    #[error(transparent)]
    NoStream(#[from] NoStream),
    /// The store says that the stream was removed, but the data directory still has it, because it predates the
    /// removal.
    #[error(transparent)]
    Superseded(#[from] Superseded),
    /// The requested stream name maps to the same table as an existing stream, whose name the caller may not be
    /// authorized to see.
    #[error("the stream {stream} would use the table {table}, which belongs to another stream")]
    NameTaken {
        /// The requested name.
        stream: String,
        /// The table that both the requested name and the existing stream map to.
        table: String,
    },
    /// The limit on the number of streams is reached.
    #[error("the server has reached its limit of {0} streams")]
    TooManyStreams(usize),
    /// Another server owns the directory or the namespace. After a failover, this is the fencing error.
    #[error(transparent)]
    NotOwner(#[from] NotOwner),
    /// A transient failure or backpressure. A retry may succeed.
    #[error(transparent)]
    Unavailable(MessageWithSource),
    /// The data directory cannot be read or written.
    #[error("{0}")]
    Io(#[source] Arc<std::io::Error>),
    /// The contents of the data directory are corrupt or incomplete.
    #[error(transparent)]
    DataDir(MessageWithSource),
    /// The task that ran the call has panicked, or the process is shutting down.
    #[error("the operation was interrupted by a bug or a shutdown")]
    Interrupted,
}

impl From<std::io::Error> for Error {
    fn from(error: std::io::Error) -> Error {
        Error::Io(Arc::new(error))
    }
}

impl Error {
    pub(crate) fn unavailable(message: impl Into<String>) -> Error {
        Error::Unavailable(MessageWithSource::new(message))
    }

    /// Returns a retryable error that keeps `source`.
    pub(crate) fn unavailable_because(
        message: String,
        source: impl std::error::Error + Send + Sync + 'static,
    ) -> Error {
        Error::Unavailable(MessageWithSource::new(message).with_source(source))
    }

    pub(crate) fn data_dir(message: String) -> Error {
        Error::DataDir(MessageWithSource::new(message))
    }

    /// Returns the error for a file of the data directory that cannot be decoded.
    pub(crate) fn undecodable(path: &std::path::Path, error: versioned::DecodeError) -> Error {
        sealer::Error::undecodable(path.display().to_string(), error).into()
    }

    /// Returns whether the file system takes the name of a consumer or a Kafka group for that of another one.
    pub fn is_name_collision(&self) -> bool {
        matches!(self, Error::Io(error) | Error::Log(rtrans::Error::Io(error)) if host::is_name_collision(error))
    }

    /// Converts this error for code that only handles `sealer::Error`.
    pub(crate) fn into_sealer_error(self) -> sealer::Error {
        match self {
            Error::Tables(error) => error,
            Error::Log(error) => error.into(),
            other => sealer::Error::Store {
                is_transient: matches!(other, Error::Unavailable(_) | Error::Io(_) | Error::DataDir(_)),
                what: other.to_string(),
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;
    use std::error::Error as _;
    use std::io::ErrorKind;

    use super::*;

    #[test]
    fn an_io_error_keeps_its_kind_also_as_the_source_of_another_error() {
        let error = Error::from(std::io::Error::new(ErrorKind::StorageFull, "no space"));
        assert_eq!(error.to_string(), "no space");
        let outer = Error::unavailable_because(format!("not saved: {error}"), error);
        assert_eq!(outer.to_string(), "not saved: no space");
        let source = outer.source().and_then(|source| source.downcast_ref::<Error>());
        assert_matches!(source, Some(Error::Io(error)) if error.kind() == ErrorKind::StorageFull);
    }
}
