//! `Error`: why a call fails, with one kind for each reaction of a caller.

use futures_util::future::BoxFuture;

/// The outcome of a change that has begun. It has to be awaited.
pub type Answer<T> = BoxFuture<'static, Result<T, Error>>;

/// The reason why a call failed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum Error {
    /// The log failed, or refused.
    #[error(transparent)]
    Log(#[from] rtrans::Error),
    /// A plan is wrong, or its store failed.
    #[error(transparent)]
    Tables(#[from] sealer::Error),
    /// The request cannot be read.
    #[error("{0}")]
    Invalid(String),
    /// The request has more records than one append may have.
    #[error("{0}")]
    TooLarge(String),
    /// The request is about another log.
    #[error("{0}")]
    OtherLog(String),
    /// A plain id does not name one record any more, because records were rolled back.
    #[error("{0}")]
    OldId(String),
    /// Another append had this idempotency key.
    #[error("another append had this key")]
    KeyReused,
    /// A batch of a producer that numbers its records is neither its next one nor one of its last.
    #[error("the producer's next batch has to begin with its record {expected}, and not with {found}")]
    OutOfSequence {
        /// The number that the next batch has to begin with.
        expected: u32,
        /// The number that this one begins with.
        found: u32,
    },
    /// The producer has sent batches of this later epoch already.
    #[error("the producer is in its epoch {0} already")]
    OldEpoch(u16),
    /// Other records depend on the position of this consumer, and the caller may not move it.
    #[error("the consumer {0} is a sealer or a relay")]
    OwnConsumer(String),
    /// The change would remove rows, and nobody has agreed to that.
    #[error("{0}")]
    Unconfirmed(String),
    /// The change has begun, and was taken back.
    #[error("{0}")]
    TakenBack(String),
    /// The disk has no room for the change.
    #[error("{0}")]
    NoRoom(String),
    /// There is no consumer of this name.
    #[error("there is no consumer {0}")]
    NoConsumer(String),
    /// A trim is to follow the consumers, and there are none.
    #[error("the log has no consumers, so that nothing was seen by all")]
    NoConsumers,
    /// A consumer has not seen the records. Only force removes them.
    #[error("{0}")]
    Unseen(String),
    /// The records are sealed. Only force removes them.
    #[error("sealed records would be removed: {0}")]
    Sealed(String),
    /// A plan cannot be read, so nothing may be trimmed.
    #[error("nobody knows which records {plan} needs: {cause}")]
    Unplanned {
        /// The name of the plan.
        plan: String,
        /// Why it cannot be read.
        cause: sealer::Error,
    },
    /// No dataset has this name.
    #[error("{0}")]
    NoDataset(String),
    /// No stream has this name.
    #[error("{0}")]
    NoStream(String),
    /// The store knows that this stream was removed, and the directory is from before that.
    #[error("{0}")]
    Superseded(String),
    /// Another stream has the table that this name stands for.
    #[error("{0}")]
    NameTaken(String),
    /// There are as many streams as there may be.
    #[error("there are {0} streams, and the daemon makes no more")]
    TooManyStreams(usize),
    /// Another daemon has the directory or the namespace.
    #[error("{0}")]
    Claimed(String),
    /// The same call may succeed later.
    #[error("{0}")]
    Later(String),
    /// The directory of the streams cannot be read or written.
    #[error("{0}")]
    Disk(String),
    /// The work has panicked, or the program is ending.
    #[error("the work was interrupted, by a fault of the program or by its end")]
    Interrupted,
}

impl From<std::io::Error> for Error {
    fn from(error: std::io::Error) -> Error {
        Error::Disk(error.to_string())
    }
}

impl Error {
    /// Returns the same as an error of a table's store, for the parts that know no other.
    pub(crate) fn of_store(self) -> sealer::Error {
        match self {
            Error::Tables(error) => error,
            Error::Log(error) => error.into(),
            other => sealer::Error::Store {
                is_transient: matches!(other, Error::Later(_) | Error::Disk(_)),
                what: other.to_string(),
            },
        }
    }
}

/// Runs work that may wait for disks or stores in a thread of the runtime.
pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Error> + Send + 'static,
) -> Result<T, Error> {
    chunk_store::spawn_store_work(work).await.unwrap_or(Err(Error::Interrupted))
}
