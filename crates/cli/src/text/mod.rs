//! Parsing and formatting of command-line values: ranges, ids, mirrors and timestamps.

pub mod block_range;
pub mod destructive;
pub mod id_prefix;
pub(crate) mod mirror;
pub mod peer_id;
pub mod record_range;
pub mod sql;
pub mod timestamp;
