//! The CLI commands, one module each.

pub(crate) mod apply;
pub(crate) mod backup;
pub(crate) mod chunk;
pub(crate) mod debug;
pub(crate) mod demo;
pub(crate) mod fleet;
pub(crate) mod lease;
pub(crate) mod log;
pub(crate) mod man;
pub(crate) mod sealing;
pub(crate) mod sql_init;
pub(crate) mod status;
pub(crate) mod with;
