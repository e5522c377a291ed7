//! The subset of the Elasticsearch API that clients and log shippers need to index documents.

mod bulk_response;
pub(crate) mod documents;
mod filter_path;
#[expect(clippy::unnecessary_wraps, clippy::needless_pass_by_value, reason = "all routes have one signature")]
pub(crate) mod probes;
