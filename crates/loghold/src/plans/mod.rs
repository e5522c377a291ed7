//! What `loghold seal` and the daemon share about the plan of a log.

pub(crate) mod file;
pub(crate) mod messages;
pub(crate) mod why;
