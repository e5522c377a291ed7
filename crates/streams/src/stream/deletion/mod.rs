//! Removes records and values from a named stream.
//!
//! The stream's metadata has what is deleted for good. A *request* in the data directory has the work that is left.

pub(super) mod dead_files;
pub(crate) mod erasure;
mod log_files;
mod merging;
mod purged_columns;
pub(super) mod requests;
mod reverted_keys;
mod scans;
pub(crate) mod unreadable;
