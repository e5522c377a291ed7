//! The errors that end a relay or a replica, and the notices that they send while they run.

use std::fmt;

/// Why a relay or a replica ended. Temporary failures do not end it, and are reported as [`Notice`]s.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub(crate) enum Error {
    /// The log failed.
    #[error(transparent)]
    Log(#[from] rtrans::Error),
    /// The servers or the stream could lose an acknowledged record. The text says what has to be changed.
    #[error("{0}")]
    Unsafe(String),
    /// The stream and the log have different records with the same id.
    #[error("record {id} of the stream is another one than that of the log ({what}): they are two logs")]
    OtherLog {
        /// The id.
        id: u64,
        /// What differs.
        what: String,
    },
    /// The stream and the log have the same records up to a certain one, and different ones after it.
    #[error("the stream and this log are the same up to record {after}, and have others after it")]
    Parted {
        /// The last record that both have; 0 for none.
        after: u64,
    },
    /// Another machine has taken over the stream, and sends its own records.
    #[error("another machine has taken the stream over after record {after}")]
    TakenOver {
        /// The last record that came from this log.
        after: u64,
    },
    /// Some records are neither in the stream nor in the log any more.
    #[error("records {first} to {last} are neither in the stream nor in the log any more")]
    Gone {
        /// The first of them.
        first: u64,
        /// The last of them.
        last: u64,
    },
    /// A record can never be sent.
    #[error("record {id} cannot be sent: {what}")]
    Refused {
        /// Its id.
        id: u64,
        /// Why.
        what: String,
    },
    /// A temporary failure. It never leaves this crate.
    #[error("{0}")]
    Passing(String),
}

/// What a relay or a replica reports while it runs.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub(crate) enum Notice {
    /// It is connected, and the stream ends with this record.
    Connected {
        /// The last record of the stream; 0 for none.
        last: u64,
    },
    /// The servers have lost records that they had acknowledged. The records are sent again.
    SentAgain {
        /// The first of them.
        first: u64,
        /// The last of them.
        last: u64,
    },
    /// It is unknown whether the servers sync before they answer, because no monitoring address was given.
    NotLooked,
    /// The monitoring address of one server does not answer.
    Unseen(String),
    /// It cannot continue for now, and tries again.
    Waits(String),
}

impl fmt::Display for Notice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Notice::Connected { last: 0 } => f.write_str("connected; the stream is empty"),
            Notice::Connected { last } => write!(f, "connected; the stream ends with record {last}"),
            Notice::SentAgain { first, last } => write!(
                f,
                "the servers have lost records {first} to {last}, which they had acknowledged: they are sent again from this log"
            ),
            Notice::NotLooked => f.write_str(
                "it is not known whether the servers sync before they answer: name their monitoring addresses with --monitor",
            ),
            Notice::Unseen(why) => write!(f, "{why}: it is not known whether this server syncs before it answers"),
            Notice::Waits(why) => write!(f, "waits, and tries again: {why}"),
        }
    }
}
