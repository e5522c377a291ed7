//! Code for sealing plans that `loghold seal` and the server share.

pub(crate) mod file;
pub(crate) mod messages;
pub(crate) mod progress;
