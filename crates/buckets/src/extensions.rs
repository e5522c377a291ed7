//! Request and response extensions for the bucket cache, which keeps several versions of an object. `object_store`
//! passes extensions through, and other stores ignore them.

use std::time::Duration;

/// A request extension with which the S3 endpoint tells the bucket cache which version of an object its client expects,
/// and how the bytes will be used.
#[derive(Clone, Debug, Default)]
pub struct ReadHints {
    /// The `If-Match` header, which the caller evaluates itself. The cache returns the matching version if it still has
    /// it.
    pub if_match: Option<String>,
    /// The object's `ETag` in a cached listing that the client may have seen. A local copy without an `ETag` of its own
    /// is served with this one.
    pub listed_etag: Option<String>,
    /// Whether the caller writes the bytes to a socket without reading them, in which case they may be memory-mapped.
    pub allows_mmap: bool,
}

/// Marks a response that was served from the cache because the store is unreachable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StaleResponse {
    /// The time since the store sent the cached response.
    pub age: Duration,
}

/// The error source for requests that fail because the object store is unreachable. Contains the cause of that outage.
#[derive(Clone, Debug, thiserror::Error)]
#[error("the store does not respond: {0}")]
pub struct UnreachableError(pub String);
