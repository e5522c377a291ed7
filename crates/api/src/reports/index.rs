//! The response of `POST /v1/streams/{stream}/index`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct IndexedChunk {
    /// The last record of the chunk that was rewritten, or null if no chunk is left
    pub last_record: Option<u64>,
    /// The rows of that chunk
    pub rows: u64,
}
