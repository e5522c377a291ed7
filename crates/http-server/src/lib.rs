//! An HTTP/1.1 server with optional HTTP/2 and TLS, a connection limit, timeouts for slow clients, and graceful
//! shutdown.
//!
//! Request handling and authorization are up to the caller. [`is_this_machine`] checks a `Host` header against DNS
//! rebinding.

mod host;
mod http2;
mod idle;
mod places;
mod server;
mod socket;
mod stall;
mod times;
mod wakes;

pub use crate::host::{header, is_this_machine, without_port};
pub use places::{Places, Seat};
/// The TLS library whose configuration [`Tls`] takes.
pub use rustls;
pub use server::{FORWARDED, Listener, Server, Tls};
pub use socket::Socket;
pub use stall::{Impatient, Patience};
pub use times::{LatencySnapshot, Times};
