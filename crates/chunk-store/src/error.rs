//! `Error`: the errors of sealing and of reading sealed chunks, with one variant for each way in which callers react.
//! Sealers and readers also read the log, so its errors are included.
//!
//! The *plan* is the configuration that says how records become chunks. A *block* is the number that orders a
//! dataset's records. A plan may also require each block to name the hash of its *parent*, as in a blockchain.

use rtrans::TransId;
use versioned::{DecodeError, NewerFormat};

/// The reason why a call failed.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The plan, or another part of the configuration, is invalid.
    #[error("the plan's {key}: {what}")]
    Plan {
        /// The key, as it is written in the plan.
        key: String,
        /// What is wrong with it.
        what: String,
    },
    /// The first chunk of a dataset, which fixes the column types for good, was not sealed, because its records do not
    /// suit the plan.
    #[error("the plan's first chunk: {what}")]
    FirstChunk {
        /// What would happen to the records.
        what: String,
        /// Whether the plan reads JSON from a record that is not JSON.
        has_invalid_json: bool,
    },
    /// The store failed.
    #[error("{what}")]
    Store {
        /// The operation, the object and the cause.
        what: String,
        /// Whether the same call may succeed later.
        is_transient: bool,
    },
    /// The store lets a second writer replace an object that must be written once, so sealed chunks could be
    /// lost.
    #[error(
        "the store does not enforce conditional writes ({what}), so a sealed chunk could be overwritten; use a \
         store that enforces If-None-Match, such as AWS S3, Google Cloud Storage, Azure, R2 or Ceph"
    )]
    StoreRefused {
        /// What the check observed.
        what: String,
    },
    /// An object of the store is missing or corrupt.
    #[error("{name}: {what}")]
    Damaged {
        /// The name of the object.
        name: String,
        /// What was found, and what was expected.
        what: String,
    },
    /// A newer program has written an object. It is not damaged, so no repair may give it up.
    #[error("{name}: {format}")]
    NewerFormat {
        /// The name of the object.
        name: String,
        /// Its version, and the newest one that this program reads.
        format: NewerFormat,
    },
    /// Sealing stopped, and needs an operator's decision to continue.
    #[error("sealing stopped: {0}")]
    Halted(Halt),
    /// The log failed.
    #[error("the log: {0}")]
    Log(rtrans::Error),
}

/// The reason why sealing stopped. Chunks that are already sealed stay as they are.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Halt {
    /// A block's parent is not the previous block.
    #[error(
        "block {block} (record {id}) names {found} as its parent, but the block before has the hash {expected}: \
         roll the log back to where the two agree"
    )]
    ParentDiffers {
        /// The block.
        block: u64,
        /// The record that holds it.
        id: TransId,
        /// The hash of the previous block.
        expected: String,
        /// The parent that the block names.
        found: String,
    },
    /// A record names a lower block than the previous record, or a block before the first one of the plan.
    #[error(
        "record {id} names block {found}, but {least} or more has to follow: roll the log back to before it"
    )]
    NumberFell {
        /// The record.
        id: TransId,
        /// The block that it names.
        found: u64,
        /// The lowest block that would be valid.
        least: u64,
    },
    /// A block number does not fit into 64 bits.
    #[error("the block of record {id} does not fit into 64 bits")]
    NumberTooLarge {
        /// The record.
        id: TransId,
    },
    /// The log ends before the last sealed record, or has another record there: it was rolled back, or it is
    /// another log.
    #[error(
        "record {sealed} was sealed, but is no longer in the log (which ends at {}): the log was rolled back or \
         restored, or is a different log. `loghold store continue` keeps the records of both",
        or_none(*last)
    )]
    LogDiffers {
        /// The last record that was sealed.
        sealed: TransId,
        /// The last record of the log.
        last: Option<TransId>,
    },
    /// Records were trimmed before they were sealed.
    #[error(
        "record {next} was trimmed before it was sealed: the log starts at {first}. `loghold store continue \
         --force` accepts the loss"
    )]
    TrimmedUnsealed {
        /// The first record that is missing.
        next: TransId,
        /// The first record of the log.
        first: TransId,
    },
    /// The sealer's position in the log is beyond the last record of the store: manifests are missing, or it is
    /// another store.
    #[error(
        "the log shows records up to {position} as sealed, but the store has them only up to {}: manifests are \
         missing, or this is a different store",
        or_none(*sealed)
    )]
    StoreBehind {
        /// The position.
        position: TransId,
        /// The last record of the store.
        sealed: Option<TransId>,
    },
}

impl Error {
    /// Returns an [`Error::Plan`].
    pub fn plan(key: impl Into<String>, what: impl Into<String>) -> Error {
        Error::Plan { key: key.into(), what: what.into() }
    }

    /// Returns an [`Error::Damaged`].
    pub fn damaged(name: impl Into<String>, what: impl Into<String>) -> Error {
        Error::Damaged { name: name.into(), what: what.into() }
    }

    /// Returns the error for the object with this name, which cannot be decoded.
    pub fn undecodable(name: impl Into<String>, error: DecodeError) -> Error {
        match error {
            DecodeError::Newer(format) => Error::NewerFormat { name: name.into(), format },
            DecodeError::Corrupt(what) => Error::damaged(name, what),
        }
    }

    /// Returns `None` for a corrupt object, which the caller replaces or gives up.
    ///
    /// # Errors
    /// [`Error::NewerFormat`].
    pub fn skip_corrupt<T>(
        name: impl Into<String>,
        decoded: Result<T, DecodeError>,
    ) -> Result<Option<T>, Error> {
        match decoded {
            Ok(object) => Ok(Some(object)),
            Err(DecodeError::Corrupt(_)) => Ok(None),
            Err(newer) => Err(Error::undecodable(name, newer)),
        }
    }

    /// Returns true if a retry may succeed without an operator's intervention.
    pub fn is_transient(&self) -> bool {
        match self {
            Error::Store { is_transient, .. } => *is_transient,
            Error::Log(error) => error.is_transient(),
            _ => false,
        }
    }
}

impl From<rtrans::Error> for Error {
    fn from(error: rtrans::Error) -> Error {
        Error::Log(error)
    }
}

impl From<Halt> for Error {
    fn from(halt: Halt) -> Error {
        Error::Halted(halt)
    }
}

fn or_none(id: Option<TransId>) -> String {
    id.map_or_else(|| "none".to_owned(), |id| id.to_string())
}
