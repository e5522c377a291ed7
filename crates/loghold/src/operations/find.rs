//! `loghold chunk find`: finds the chunk that contains a block.

use data_manager::data_chunk::hex_id;
use data_manager::dataset::Dataset;
use data_manager::{ChunkRef, Hold};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use service::sound_chunk;

use crate::args::FindArguments;
use crate::operations::operation::{Operation, Rows, Work};
use crate::operations::statuses::look_through;
use crate::process::exit::Outcome;
use crate::reports::absent::block_is_absent;
use crate::reports::chunk::BlocksReport;
use crate::reports::path::PathReport;

/// The chunk that contains a block. Its fields are stable.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub(crate) struct Found {
    pub(crate) id: String,
    dataset_id: String,
    block_range: BlocksReport,
    bytes: u64,
    #[serde(flatten)]
    pub(crate) path: PathReport,
}

impl Operation for FindArguments {
    const NAME: &'static str = "find";
    type Row = ();
    type Report = Found;

    fn run(&self, work: &Work, _: &mut Rows<'_, ()>) -> Outcome<Found> {
        let hold = &work.hold;
        if let Some(chunk) = sound_chunk(hold, self.dataset.id, self.block)? {
            return Ok(Found::new(&chunk));
        }
        look_through(work);
        found(hold, &self.dataset, self.block)
    }
}

/// Finds the chunk that contains a block, without waiting for the startup scan of the data directories.
pub(crate) fn found(hold: &Hold, dataset: &Dataset, block: u64) -> Outcome<Found> {
    match sound_chunk(hold, dataset.id, block)? {
        Some(chunk) => Ok(Found::new(&chunk)),
        None => Err(block_is_absent(hold, dataset, block)),
    }
}

impl Found {
    pub(crate) fn new(chunk: &ChunkRef) -> Found {
        Found {
            id: hex_id(&chunk.id()),
            dataset_id: hex_id(&chunk.dataset_id()),
            block_range: BlocksReport::from(&chunk.block_range()),
            bytes: chunk.bytes(),
            path: PathReport::new(chunk.path()),
        }
    }
}
