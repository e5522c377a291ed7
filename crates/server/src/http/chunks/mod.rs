//! The routes of the data manager.

pub(crate) mod coverage;
#[expect(clippy::unnecessary_wraps, clippy::needless_pass_by_value, reason = "all routes have one signature")]
pub(crate) mod manager;
