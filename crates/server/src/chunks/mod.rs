//! The data manager inside the server, its background jobs, and the exchange of chunks between workers.

pub(crate) mod jobs;
pub(crate) mod peers;
pub(crate) mod worker;
