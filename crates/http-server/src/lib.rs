//! A server for HTTP/1.1, and for HTTP/2 if the caller wants that. It limits the number of connections, can use TLS, and lets responses finish when it
//! ends.
//!
//! The caller answers the requests, and decides who may send them. [`is_this_machine`] checks whether a
//! request was meant for this machine.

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
pub use times::Times;
