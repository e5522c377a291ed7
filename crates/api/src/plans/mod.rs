//! Code for sealing plans that `loghold seal` and the server share.

pub mod file;
pub mod messages;
pub mod progress;
