//! Parsing and formatting of command-line values: ranges, ids, mirrors and timestamps.

pub(crate) mod block_range;
pub(crate) mod destructive;
pub(crate) mod id_prefix;
pub(crate) mod mirror;
pub(crate) mod peer_id;
pub(crate) mod record_range;
pub(crate) mod shell;
pub(crate) mod sql;
pub(crate) mod timestamp;
