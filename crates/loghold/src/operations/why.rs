//! `loghold chunk why`: reports the state of a chunk, or of all chunks that contain a block.

use crate::args::WhyArguments;
use crate::operations::operation::{Operation, Rows, Work};
use crate::operations::statuses::all_statuses;
use crate::process::exit::{Exit, Failure, Outcome};
use crate::reports::absent::{block_is_absent, chunks_with};
use crate::reports::chunk::ChunkReport;
use crate::text::id_prefix::IdPrefix;
use data_manager::Hold;
use data_manager::dataset::Dataset;
use data_manager::status::ChunkStatus;

impl Operation for WhyArguments {
    const NAME: &'static str = "why";
    type Row = ();
    type Report = Vec<ChunkReport>;

    fn run(&self, Work { hold, .. }: &Work, _: &mut Rows<'_, ()>) -> Outcome<Vec<ChunkReport>> {
        let statuses = match Subject::parse(self)? {
            Subject::Chunk(prefix) => vec![chunk_of(hold, &prefix)?],
            Subject::Block(dataset, block) => {
                let statuses = chunks_with(hold, &dataset, block);
                if statuses.is_empty() {
                    return Err(block_is_absent(hold, &dataset, block));
                }
                statuses
            }
        };
        Ok(statuses.iter().map(ChunkReport::new).collect())
    }
}

pub(crate) enum Subject {
    Chunk(IdPrefix),
    Block(Dataset, u64),
}

impl Subject {
    pub(crate) fn parse(arguments: &WhyArguments) -> Outcome<Subject> {
        match arguments.block {
            Some(block) => {
                Ok(Subject::Block(Dataset::parse(&arguments.subject).map_err(Failure::usage)?, block))
            }
            None => IdPrefix::parse(&arguments.subject).map(Subject::Chunk).map_err(|problem| {
                Failure::usage(format!("{:?}: {problem}", arguments.subject))
                    .hint("ask of a block with `loghold chunk why DATASET BLOCK`")
            }),
        }
    }
}

pub(crate) fn chunk_of(hold: &Hold, prefix: &IdPrefix) -> Outcome<ChunkStatus> {
    let statuses = all_statuses(hold);
    let id = prefix.resolve(&statuses.iter().map(|status| status.id).collect())?;
    let status = statuses.into_iter().find(|status| status.id == id);
    status.ok_or_else(|| Failure::new(Exit::NotFound, "the chunk has just gone"))
}
