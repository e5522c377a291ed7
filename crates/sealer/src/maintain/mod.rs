//! Table maintenance on sealed chunks: compaction, retention, erasure, garbage collection, verification and repair.

pub(crate) mod appended;
pub(crate) mod audit;
pub(crate) mod compact;
pub(crate) mod copy;
pub(crate) mod expiry;
pub(crate) mod graces;
mod indexing;
pub(crate) mod keeper;
pub(crate) mod limits;
pub(crate) mod loss;
pub(crate) mod mending;
pub(crate) mod numbers;
pub(crate) mod rewrite;
pub(crate) mod steady_time;
pub(crate) mod tiers;
