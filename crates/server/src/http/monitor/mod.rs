//! The monitoring routes: metrics, health probes and the server's status report.

pub(crate) mod memory_metrics;
pub(crate) mod metrics;
#[expect(clippy::unnecessary_wraps, clippy::needless_pass_by_value, reason = "all routes have one signature")]
pub(crate) mod overview;
#[expect(clippy::unnecessary_wraps, clippy::needless_pass_by_value, reason = "all routes have one signature")]
pub(crate) mod probes;
pub(crate) mod process_metrics;
#[cfg(test)]
pub(crate) mod reference;
pub(crate) mod stream_metrics;
