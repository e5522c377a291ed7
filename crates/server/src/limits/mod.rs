//! Limits on clients: timeouts, the memory that responses hold, and statistics of rejected appends.

pub(crate) mod rate_limited_log;
pub(crate) mod rejections;
pub(crate) mod reserved_bytes;
pub(crate) mod timeouts;
