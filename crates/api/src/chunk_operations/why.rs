//! `loghold chunk why`: reports the state of a chunk, or of all chunks that contain a block.

use cli::args::WhyArguments;
use cli::process::exit::{CommandError, CommandResult, Exit};
use cli::text::id_prefix::IdPrefix;
use data_manager::DataManagerImpl;
use data_manager::dataset::Dataset;
use data_manager::status::ChunkStatus;

use crate::chunk_operations::operation::{Operation, OperationContext, RowSink};
use crate::chunk_operations::scan::{RESCAN_CHUNKS_MAX, SCAN_TIMEOUT, all_statuses};
use crate::reports::chunk::ChunkReport;
use crate::reports::not_found::{block_not_found, chunks_containing};

impl Operation for WhyArguments {
    const NAME: &'static str = "why";
    type Row = ();
    type Report = Vec<ChunkReport>;

    fn run(
        &self,
        OperationContext { manager, .. }: &OperationContext,
        _: &mut RowSink<'_, ()>,
    ) -> CommandResult<Vec<ChunkReport>> {
        let subject = Subject::parse(self)?;
        // The startup scan pins each chunk for a moment, and may find that it is gone.
        if manager.list_chunks().len() <= RESCAN_CHUNKS_MAX {
            manager.wait_looked(SCAN_TIMEOUT);
        }
        let statuses = match subject {
            Subject::Chunk(prefix) => vec![find_by_prefix(manager, &prefix)?],
            Subject::Block(dataset, block) => {
                let statuses = chunks_containing(manager, &dataset, block);
                if statuses.is_empty() {
                    return Err(block_not_found(manager, &dataset, block));
                }
                statuses
            }
        };
        Ok(statuses.iter().map(ChunkReport::new).collect())
    }
}

/// What `loghold chunk why` looks up.
#[derive(Debug)]
pub enum Subject {
    /// The chunk whose id starts with this prefix.
    Chunk(IdPrefix),
    /// All chunks of the dataset that contain this block.
    Block(Dataset, u64),
}

impl Subject {
    /// Parses the subject as a dataset if a block is given, and otherwise as a prefix of a chunk id.
    pub fn parse(arguments: &WhyArguments) -> CommandResult<Subject> {
        match arguments.block {
            Some(block) => {
                Ok(Subject::Block(Dataset::parse(&arguments.subject).map_err(CommandError::usage)?, block))
            }
            None => IdPrefix::parse(&arguments.subject).map(Subject::Chunk).map_err(|problem| {
                CommandError::usage(format!("{:?}: {problem}", arguments.subject))
                    .hint("to look up a block, run `loghold chunk why DATASET BLOCK`")
            }),
        }
    }
}

/// Returns the status of the only chunk whose id starts with `prefix`. Fails if none or several match.
pub fn find_by_prefix(manager: &DataManagerImpl, prefix: &IdPrefix) -> CommandResult<ChunkStatus> {
    let statuses = all_statuses(manager);
    let id = prefix.resolve(&statuses.iter().map(|status| status.id).collect())?;
    let status = statuses.into_iter().find(|status| status.id == id);
    status.ok_or_else(|| CommandError::new(Exit::NotFound, "the chunk was just removed"))
}
