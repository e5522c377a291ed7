//! Terminal I/O: results on stdout, messages and progress on stderr, and confirmation prompts.

pub mod confirm;
pub mod ipc;
pub mod logs;
pub mod meter;
pub mod notes;
pub mod output;
pub mod progress;
pub mod result;
mod spool;
pub mod table;
