//! The ingestion routes: native appends, OTLP, and Elasticsearch's bulk API.

mod acknowledgement;
pub(crate) mod append;
mod append_keys;
mod append_wait;
mod csv;
pub(crate) mod elasticsearch;
pub(crate) mod event_headers;
pub(crate) mod otlp;
pub(crate) mod sources;
