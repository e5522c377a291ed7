//! Work on a store that needs no log: merging chunks, and verifying them.

pub(crate) mod audit;
pub(crate) mod compact;
