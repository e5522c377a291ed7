//! Reading a log: by id, in order, by tailing it, and as a consumer with a durable position.

pub(crate) mod consumer;
pub(crate) mod follow;
mod history;
mod position_tracker;
pub(crate) mod read_only;
pub(crate) mod reader;
pub(crate) mod roles;
pub(crate) mod scan;
pub(crate) mod start_ids;
#[cfg(feature = "async")]
mod writer_watcher;
