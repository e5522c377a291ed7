//! Data that accompanies a request to a store with several versions of an object, and its response.
//! `object_store` passes it on in extensions, and other stores ignore it.

use std::time::Duration;

/// The reader that sends a request.
#[derive(Clone, Debug, Default)]
pub struct Reader {
    /// The tags of a condition that the caller checks itself. They name the wanted version, which is returned
    /// if it is still known.
    pub if_match: Option<String>,
    /// The tag that the object has in a list that the reader may have got from memory. A copy that has no tag
    /// of its own is shown with this one.
    pub listed: Option<String>,
    /// Whether it passes the bytes to a socket without reading them. They may then be those of a mapped file.
    pub sends_files: bool,
}

/// Marks an answer from memory, which was used because the store does not answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FromMemory {
    /// How long ago the store gave this answer.
    pub age: Duration,
}

/// The cause of an error: the store does not answer, for this reason.
#[derive(Clone, Debug, thiserror::Error)]
#[error("the store does not answer: {0}")]
pub struct Away(pub String);
