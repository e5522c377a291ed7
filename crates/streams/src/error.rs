//! `Error`: this crate's error type, with one variant for each way in which a caller may react.

use futures_util::future::BoxFuture;

/// The future result of a change that has started. It must be awaited.
pub type Completion<T> = BoxFuture<'static, Result<T, Error>>;

/// The reason why a call failed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum Error {
    /// The log failed, or rejected the call.
    #[error(transparent)]
    Log(#[from] rtrans::Error),
    /// A plan is invalid, or its store failed.
    #[error(transparent)]
    Tables(#[from] sealer::Error),
    /// The request is invalid.
    #[error("{0}")]
    Invalid(String),
    /// The request exceeds a limit, such as the number of records in one append.
    #[error("{0}")]
    TooLarge(String),
    /// The request refers to a different log.
    #[error("{0}")]
    WrongLog(String),
    /// A record id without a timeline is ambiguous, because records were rolled back.
    #[error("{0}")]
    AmbiguousId(String),
    /// A different append has already used this idempotency key.
    #[error("another append had this key")]
    KeyReused,
    /// A batch of an idempotent producer is neither the next in sequence, nor a retry of a recent batch.
    #[error("the producer's next batch has to begin with its record {expected}, and not with {actual}")]
    OutOfSequence {
        /// The sequence number that the next batch must start with.
        expected: u32,
        /// The sequence number that this batch starts with.
        actual: u32,
    },
    /// The producer is fenced: it has already sent batches with this newer epoch.
    #[error("the producer is in its epoch {0} already")]
    StaleEpoch(u16),
    /// The consumer is a sealer or a relay, and the caller may not move it, because trims depend on its position.
    #[error("the consumer {0} is a sealer or a relay")]
    InternalConsumer(String),
    /// The change would delete rows, and the caller has not confirmed that.
    #[error("{0}")]
    Unconfirmed(String),
    /// The change had started, and was cancelled.
    #[error("{0}")]
    Cancelled(String),
    /// The disk has no space for the change.
    #[error("{0}")]
    DiskFull(String),
    /// There is no consumer of this name.
    #[error("there is no consumer {0}")]
    NoConsumer(String),
    /// A trim was to follow the consumers, but the log has none.
    #[error("the log has no consumers, so that nothing was seen by all")]
    NoConsumers,
    /// A consumer has not read the records yet. Only a forced change deletes them.
    #[error("{0}")]
    Unconsumed(String),
    /// The records are sealed. Only a forced change deletes them.
    #[error("sealed records would be removed: {0}")]
    Sealed(String),
    /// A plan cannot be read, so nothing may be trimmed.
    #[error("nobody knows which records {plan} needs: {cause}")]
    PlanUnreadable {
        /// The name of the plan.
        plan: String,
        /// Why the plan cannot be read.
        cause: sealer::Error,
    },
    /// No dataset has this name.
    #[error("{0}")]
    NoDataset(String),
    /// No stream has this name.
    #[error("{0}")]
    NoStream(String),
    /// The stream was removed according to the store, and the directory predates that removal.
    #[error("{0}")]
    Superseded(String),
    /// This name maps to the table of another stream.
    #[error("{0}")]
    NameTaken(String),
    /// The limit on the number of streams is reached.
    #[error("there are {0} streams, and the daemon makes no more")]
    TooManyStreams(usize),
    /// Another server owns the directory or the namespace. After a failover, this is the fencing error.
    #[error("{0}")]
    NotOwner(String),
    /// A transient failure or backpressure. A retry may succeed.
    #[error("{0}")]
    Unavailable(String),
    /// The data directory cannot be read or written.
    #[error("{0}")]
    Io(String),
    /// The work has panicked, or the process is shutting down.
    #[error("the work was interrupted, by a fault of the program or by its end")]
    Interrupted,
}

impl From<std::io::Error> for Error {
    fn from(error: std::io::Error) -> Error {
        Error::Io(error.to_string())
    }
}

impl Error {
    /// Converts this error for code that only handles `sealer::Error`.
    pub(crate) fn into_sealer_error(self) -> sealer::Error {
        match self {
            Error::Tables(error) => error,
            Error::Log(error) => error.into(),
            other => sealer::Error::Store {
                is_transient: matches!(other, Error::Unavailable(_) | Error::Io(_)),
                what: other.to_string(),
            },
        }
    }
}

/// Runs work that may block on a disk or a store on the runtime's blocking pool.
pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Error> + Send + 'static,
) -> Result<T, Error> {
    chunk_store::spawn_store_work(work).await.unwrap_or(Err(Error::Interrupted))
}
