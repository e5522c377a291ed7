//! `loghold chunk wait`: waits until all blocks of a range can be read.

use std::collections::HashMap;
use std::ops::Range;

use chunk_worker::{RETRY_TIMEOUT, RetryLimit, WantedChunks, chunks_of, verify_chunks};
use cli::args::WaitArguments;
use cli::process::exit::{CommandError, CommandResult, Exit};
use cli::text::block_range::{format_block_range, format_block_ranges};
use data_manager::DataManagerImpl;
use data_manager::data_chunk::ChunkId;
use data_manager::status::{ChunkState, ChunkStatus};
use quantity::counted;

use crate::chunk_operations::download::{DownloadEnd, wait_for_downloads};
use crate::chunk_operations::operation::{Operation, OperationContext, RowSink};

impl Operation for WaitArguments {
    const NAME: &'static str = "wait";
    type Row = ();
    type Report = ();

    fn run(&self, work: &OperationContext, _: &mut RowSink<'_, ()>) -> CommandResult<()> {
        let manager = &work.manager;
        let dataset = &self.dataset;
        let blocks = &self.blocks;
        verify_chunks(manager, chunks_of(manager, dataset.id, Some(blocks)))?;
        let gaps = manager.find_range(dataset.id, blocks.clone()).gaps;
        let downloading = downloads_in_gaps(manager, self, &gaps);
        let is_downloading =
            |gap: &Range<u64>| downloading.iter().any(|status| overlaps(&status.block_range, gap));
        let uncovered: Vec<_> = gaps.into_iter().filter(|gap| !is_downloading(gap)).collect();
        if !uncovered.is_empty() {
            let shown = format_block_ranges(&uncovered);
            let message = format!(
                "blocks {shown} of {dataset} are not available locally, and are not being downloaded"
            );
            return Err(
                CommandError::new(Exit::Incomplete, message).hint("download them with `loghold chunk get`")
            );
        }
        wait_for(work, self, downloading)?;
        let view = manager.find_range(dataset.id, blocks.clone());
        let range = format_block_range(blocks);
        let chunks = counted(view.chunks.len(), "chunk");
        work.notes.note(&format!("blocks {range} of {dataset} are available locally, in {chunks}"));
        Ok(())
    }
}

/// Returns the chunks that are still to be downloaded and overlap `gaps`, the unreadable parts of the requested block
/// range.
fn downloads_in_gaps(
    manager: &DataManagerImpl,
    arguments: &WaitArguments,
    gaps: &[Range<u64>],
) -> Vec<ChunkStatus> {
    let mut statuses = manager.statuses();
    statuses.retain(|status| {
        status.dataset_id == arguments.dataset.id
            && status.is_wanted
            && status.state != ChunkState::Ready
            && gaps.iter().any(|gap| overlaps(&status.block_range, gap))
    });
    statuses
}

/// Waits until each chunk in `downloading` is ready or its download is abandoned. Fails if the requested block range
/// still has gaps then.
fn wait_for(
    work: &OperationContext,
    arguments: &WaitArguments,
    downloading: Vec<ChunkStatus>,
) -> CommandResult<()> {
    let chunks: HashMap<ChunkId, Option<u64>> =
        downloading.into_iter().map(|status| (status.id, status.bytes_total)).collect();
    let wanted = WantedChunks { chunks, retry_limit: RetryLimit::Timeout(RETRY_TIMEOUT) };
    let (tracker, end) = wait_for_downloads(work, wanted, arguments.timeout, || Ok(()))?;
    let gaps = work.manager.find_range(arguments.dataset.id, arguments.blocks.clone()).gaps;
    if gaps.is_empty() {
        return Ok(());
    }
    let missing =
        format!("blocks {} of {} are not available locally", format_block_ranges(&gaps), arguments.dataset);
    let failure = match end {
        DownloadEnd::Stopped(exit) => CommandError::new(exit, format!("stopped: {missing}")),
        DownloadEnd::TimedOut => CommandError::new(Exit::TimedOut, format!("timed out: {missing}")),
        DownloadEnd::Finished(_) => CommandError::new(Exit::Incomplete, missing),
    };
    Err(match tracker.given_up().first_key_value() {
        Some((_, reason)) => failure.hint(reason.as_str()),
        None => failure,
    })
}

fn overlaps(left: &Range<u64>, right: &Range<u64>) -> bool {
    left.start < right.end && right.start < left.end
}
