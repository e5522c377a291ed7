//! The commands that need no named stream: for single logs, their sealing plans, local chunks and fleets.
//!
//! `import` and `relay` are what `chunk import` and `log relay` run. Every other module is a command.

pub(crate) mod apply;
pub(crate) mod chunk;
pub(crate) mod demo;
pub(crate) mod fleet;
mod import;
pub(crate) mod lease;
pub(crate) mod log;
#[cfg(feature = "nats")]
mod relay;
pub(crate) mod sealing;
pub(crate) mod sql_init;
pub(crate) mod with;
