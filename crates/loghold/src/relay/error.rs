//! The errors of a relay and of a replica.

/// Why a relay or a replica ended. After a temporary failure it waits, and tries again.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    /// The log failed.
    #[error(transparent)]
    Log(#[from] rtrans::Error),
    /// The servers or the stream could lose an acknowledged record. The text says what has to be changed.
    #[error("{0}")]
    Unsafe(String),
    /// The stream and the log have different records with the same id.
    #[error("record {id} of the stream is another one than that of the log ({what}): they are two logs")]
    OtherLog { id: u64, what: String },
    /// The stream and the log have the same records up to `after`, and different ones after it.
    #[error("the stream and this log are the same up to record {after}, and have others after it")]
    Parted { after: u64 },
    /// Another machine has taken over the stream, and sends its own records after `after`.
    #[error("another machine has taken the stream over after record {after}")]
    TakenOver { after: u64 },
    /// Some records are neither in the stream nor in the log any more.
    #[error("records {first} to {last} are neither in the stream nor in the log any more")]
    Gone { first: u64, last: u64 },
    /// A record can never be sent.
    #[error("record {id} cannot be sent: {what}")]
    Refused { id: u64, what: String },
    /// A temporary failure. It never ends a command.
    #[error("{0}")]
    Passing(String),
}
