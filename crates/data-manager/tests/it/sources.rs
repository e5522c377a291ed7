//! Tests each data source with a server or files of the test.
#![expect(clippy::disallowed_methods, reason = "the tests make the files that the source reads")]

mod file;
mod http;
#[cfg(feature = "object-store")]
mod object;
mod server;
mod tls;
