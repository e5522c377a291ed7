//! Table maintenance on sealed chunks: compaction, retention, erasure, garbage collection, verification and repair.

pub(crate) mod append_times;
pub(crate) mod audit;
pub(crate) mod compact;
pub(crate) mod copy;
pub(crate) mod expiry;
pub(crate) mod grace_periods;
mod indexing;
pub(crate) mod keeper;
pub(crate) mod limits;
pub(crate) mod loss;
pub(crate) mod numbers;
pub(crate) mod repair;
pub(crate) mod repair_marker;
pub(crate) mod retention_clock;
pub(crate) mod rewrite;
pub(crate) mod tiers;
