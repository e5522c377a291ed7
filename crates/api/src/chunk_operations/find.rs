//! `loghold chunk find`: finds the chunk that contains a block.

use chunk_worker::find_verified_chunk;
use cli::args::FindArguments;
use cli::process::exit::CommandResult;
use data_manager::data_chunk::hex_id;
use data_manager::dataset::Dataset;
use data_manager::{ChunkRef, DataManagerImpl};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::chunk_operations::operation::{Operation, OperationContext, RowSink};
use crate::chunk_operations::scan::wait_for_scan;
use crate::reports::chunk::BlocksReport;
use crate::reports::not_found::block_not_found;
use crate::reports::path::PathReport;

/// The chunk that contains a block. Its fields are stable.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "Found")]
#[expect(missing_docs, reason = "doc comments are part of the OpenAPI document")]
pub struct FoundChunk {
    pub id: String,
    dataset_id: String,
    block_range: BlocksReport,
    bytes: u64,
    #[serde(flatten)]
    pub path: PathReport,
}

impl Operation for FindArguments {
    const NAME: &'static str = "find";
    type Row = ();
    type Report = FoundChunk;

    fn run(&self, work: &OperationContext, _: &mut RowSink<'_, ()>) -> CommandResult<FoundChunk> {
        let manager = &work.manager;
        if let Some(chunk) = find_verified_chunk(manager, self.dataset.id, self.block)? {
            return Ok(FoundChunk::new(&chunk));
        }
        wait_for_scan(work);
        find_chunk(manager, &self.dataset, self.block)
    }
}

/// Finds the chunk that contains a block, without waiting for the startup scan of the data directories.
pub fn find_chunk(manager: &DataManagerImpl, dataset: &Dataset, block: u64) -> CommandResult<FoundChunk> {
    match find_verified_chunk(manager, dataset.id, block)? {
        Some(chunk) => Ok(FoundChunk::new(&chunk)),
        None => Err(block_not_found(manager, dataset, block)),
    }
}

impl FoundChunk {
    /// Describes a pinned chunk.
    pub fn new(chunk: &ChunkRef) -> FoundChunk {
        FoundChunk {
            id: hex_id(&chunk.id()),
            dataset_id: hex_id(&chunk.dataset_id()),
            block_range: BlocksReport::from(&chunk.block_range()),
            bytes: chunk.bytes(),
            path: PathReport::new(chunk.path()),
        }
    }
}
