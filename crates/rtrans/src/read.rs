//! Reading a log: by id, in order, as a follower, and as a consumer that remembers its position.

pub(crate) mod beginnings;
mod bookmark;
pub(crate) mod consumer;
pub(crate) mod follow;
mod history;
#[cfg(feature = "async")]
mod lookout;
pub(crate) mod read_only;
pub(crate) mod reader;
pub(crate) mod roles;
pub(crate) mod scan;
