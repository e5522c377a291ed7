//! The state machine of a connection to the `PostgreSQL` port. This crate does no I/O.
