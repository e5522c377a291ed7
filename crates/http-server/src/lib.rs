//! An HTTP/1.1 server with optional HTTP/2 and TLS, a connection limit, timeouts for slow clients, and graceful
//! shutdown.
//!
//! Request handling and authorization are up to the caller. [`is_loopback_host`] checks a `Host` header against DNS
//! rebinding.

mod connection_limit;
mod host;
mod http2;
mod idle;
mod latency;
mod server;
mod socket;
mod timeouts;
mod wake_filter;

pub use crate::host::{header, is_loopback_host, without_port};
pub use connection_limit::{ConnectionLimit, Slot};
pub use latency::{LatencyHistogram, LatencySnapshot};
/// The TLS library whose configuration [`Tls`] takes.
pub use rustls;
pub use server::{FORWARDED, Listener, Server, Tls};
pub use socket::Socket;
pub use timeouts::{TimeoutSocket, Timeouts};
