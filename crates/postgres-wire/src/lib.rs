//! The state machine of a connection to the `PostgreSQL` port. This crate does no I/O.
//!
//! A driver calls [`Connection::poll`] in a loop, and carries out each [`Request`]. The connection handles startup,
//! settings, transactions, prepared statements and portals by itself. It never parses a query: it finds where a statement
//! ends, and passes everything but a few utility commands to the engine.

mod connection;
mod error;
mod frontend;
mod output;
mod prepared;
mod request;
mod result;
mod session;
mod sql;

pub use connection::{Connection, ConnectionOptions, Tls};
pub use error::{canceled, timed_out};
pub use frontend::MESSAGE_BYTES_MAX;
pub use request::{CancelKey, Request, ResultId};
