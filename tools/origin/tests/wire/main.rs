//! Tests the origin as a client sees it on the wire. All tests use a socket or the origin's handle.

#[cfg(test)]
mod client;
#[cfg(test)]
mod faults;
#[cfg(test)]
mod link;
#[cfg(test)]
mod serving;
