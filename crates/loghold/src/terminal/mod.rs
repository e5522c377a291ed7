//! Terminal I/O: results on stdout, messages and progress on stderr, and confirmation prompts.

pub(crate) mod confirm;
pub(crate) mod ipc;
pub(crate) mod logs;
pub(crate) mod meter;
pub(crate) mod notes;
pub(crate) mod output;
pub(crate) mod progress;
pub(crate) mod result;
mod spool;
pub(crate) mod table;
