//! What a connection needs from its driver.

use std::time::Duration;

use bytes::Bytes;
use query_wire::Query;

/// The next thing that the driver must do for a [`Connection`](crate::Connection).
#[derive(Debug)]
pub enum Request {
    /// Read from the socket, and call `receive`. All output has been written.
    Read {
        /// The size of the incomplete message, or 0 if it is not known yet. Reserve this much memory, or call
        /// `reject_message`.
        message_bytes: usize,
    },
    /// Write and flush these bytes. They never end in the middle of a message.
    Write(Bytes),
    /// Perform the TLS handshake. No plaintext is buffered.
    AcceptTls,
    /// Call `authenticate`.
    Authenticate {
        /// The client's password, unless the server needs none.
        password: Option<String>,
    },
    /// Cancel the running query of the connection that has this key.
    Cancel(CancelKey),
    /// Let other connections use the thread. A client can send a long series of commands that need no I/O.
    Yield,
    /// Start a query. If that fails, pass the error to `deliver`.
    Start {
        /// The id by which later requests refer to its result.
        result: ResultId,
        /// The query.
        query: Query,
        /// The `statement_timeout`, counted from now.
        timeout: Option<Duration>,
    },
    /// Call `deliver` with the next piece of this result.
    Fetch(ResultId),
    /// The client has stopped reading this result, perhaps for long, so it should not hold an engine.
    Suspend(ResultId),
    /// The client reads a suspended result again.
    Resume {
        /// The result.
        result: ResultId,
        /// The `statement_timeout`, counted from now.
        timeout: Option<Duration>,
    },
    /// Forget this result, and cancel its query if it still runs. Follows each `Start` once, unless `Close` comes first.
    Drop(ResultId),
    /// Drop all results, and close the socket. All output has been written.
    Close,
}

/// Identifies a query result within its connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct ResultId(pub(crate) u64);

/// What a client sends on a second connection to cancel a query of the first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct CancelKey {
    /// The id of the connection.
    pub process_id: i32,
    /// A random number that only the connection's client knows.
    pub secret: i32,
}
