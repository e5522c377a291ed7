//! The maintenance of a log: checks, repairs, backups, imports, and the removal of records.

pub(crate) mod backup;
pub(crate) mod check;
pub(crate) mod cut;
mod erasure;
mod gaps;
pub(crate) mod import;
mod reconcile;
pub(crate) mod repair;
pub(crate) mod retention;
mod source_progress;
