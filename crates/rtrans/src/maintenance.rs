//! The maintenance of a log: the removal of records, checks, repairs, backups, imports and replication.
//!
//! rustdoc lists the methods of `Log` in the order of these modules, so the common ones come first.

mod size_limit;

pub(crate) mod retention;

pub(crate) mod backup;
pub(crate) mod check;
mod erasure;
pub(crate) mod import;
pub(crate) mod repair;

mod replication;

pub(crate) mod cut;
mod gaps;
mod reconcile;
mod source_progress;
