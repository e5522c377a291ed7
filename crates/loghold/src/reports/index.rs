//! The response of `POST /v1/streams/{stream}/index`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub(crate) struct IndexedChunk {
    /// The last record of the chunk that was rewritten, or null if no chunk is left
    pub(crate) last_record: Option<u64>,
    /// The rows of that chunk
    pub(crate) rows: u64,
}
