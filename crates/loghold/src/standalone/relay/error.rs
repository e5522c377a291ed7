//! The errors of a relay, which sends a log's records to NATS `JetStream`, and of a replica, which copies them from
//! there.

/// An error while replicating a log to or from NATS `JetStream`. Transient errors are retried, and all others end the
/// command.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    /// An operation on the local log failed.
    #[error(transparent)]
    Log(#[from] rtrans::Error),
    /// The configuration is unusable, or could lose an acknowledged record. The message says what to change.
    #[error("{0}")]
    Unsafe(String),
    /// The JetStream stream and the local log have different records with the same id.
    #[error("record {id} differs between the stream and the log ({what}): they are different logs")]
    OtherLog { id: u64, what: String },
    /// The JetStream stream and the local log are identical up to record `after`, and differ from there on.
    #[error("the stream and this log are identical up to record {after}, and diverge after it")]
    Diverged { after: u64 },
    /// This relay is fenced: another machine has taken over the JetStream stream, and sends its own records after
    /// `after`.
    #[error("another machine took over the stream after record {after}")]
    Fenced { after: u64 },
    /// A range of records cannot be replicated, because neither the JetStream stream nor the local log has it any more.
    #[error("records {first} to {last} are no longer in the stream or in the log")]
    Gone { first: u64, last: u64 },
    /// A record can never be sent: it is too large for the NATS servers, or its id was skipped.
    #[error("record {id} cannot be sent: {what}")]
    Rejected { id: u64, what: String },
    /// A transient error, which is retried and never ends a command.
    #[error("{0}")]
    Transient(String),
}
