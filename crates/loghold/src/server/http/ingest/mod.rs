//! The ingestion routes: native appends, OTLP, and Elasticsearch's bulk API.

pub(crate) mod append;
#[expect(clippy::unnecessary_wraps, reason = "all routes have one signature")]
pub(crate) mod elasticsearch;
pub(crate) mod event_headers;
pub(crate) mod otlp;
