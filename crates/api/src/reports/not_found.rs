//! Builds the "not found" errors for a dataset or a block that is not in the data manager, with hints.
//!
//! A suggested dataset name always refers to a dataset that exists locally.

use cli::process::exit::{CommandError, Exit};
use cli::text::block_range::format_block_ranges;
use data_manager::DataManagerImpl;
use data_manager::data_chunk::hex_id;
use data_manager::dataset::Dataset;
use data_manager::status::ChunkStatus;
use quantity::show_duration;

use crate::reports::chunk::{is_reachable, state_name};

/// Returns the chunks that contain a block, including partially downloaded ones.
pub(crate) fn chunks_containing(
    manager: &DataManagerImpl,
    dataset: &Dataset,
    block: u64,
) -> Vec<ChunkStatus> {
    let has_block =
        |status: &ChunkStatus| status.dataset_id == dataset.id && status.block_range.contains(&block);
    let mut statuses = manager.why(dataset.id, block);
    statuses.extend(manager.partial_chunks().into_iter().filter(has_block));
    statuses
}

/// Builds the error for a missing block. The hint gives the state of its chunk, or else the nearest available ranges.
pub(crate) fn block_not_found(manager: &DataManagerImpl, dataset: &Dataset, block: u64) -> CommandError {
    let message = format!("block {block} of {dataset} is not available locally");
    let chunks = chunks_containing(manager, dataset, block);
    if let Some(status) = chunks.iter().find(|status| is_reachable(status)).or(chunks.first()) {
        let mut reason = vec![format!("chunk {} is {}", hex_id(&status.id), state_name(status.state))];
        match &status.last_error {
            Some(error) if status.attempts > 0 => {
                reason.push(format!("after {} failed attempts: {error}", status.attempts));
            }
            Some(error) => reason.push(error.clone()),
            None if !is_reachable(status) => {
                reason.push("its files are missing or unreadable".to_string());
            }
            None => {}
        }
        if let Some(next_try) = status.next_try_in {
            reason.push(format!("next retry in {}", show_duration(next_try)));
        }
        return CommandError::new(Exit::NotFound, message).hint(reason.join(", "));
    }

    let mut coverage = manager.coverage(dataset.id);
    if coverage.is_empty() {
        return dataset_not_found(manager, dataset);
    }
    let distance = |range: &std::ops::Range<u64>| {
        if range.start > block { range.start - block } else { block.saturating_sub(range.end) }
    };
    coverage.sort_by_key(distance);
    CommandError::new(Exit::NotFound, message)
        .hint(format!("available blocks: {}", format_block_ranges(&coverage)))
}

/// Builds the error for a dataset without any local chunk.
pub(crate) fn dataset_not_found(manager: &DataManagerImpl, dataset: &Dataset) -> CommandError {
    const SHOWN_MAX: usize = 5;
    let datasets = manager.datasets();
    let failure = CommandError::new(Exit::NotFound, format!("the dataset {dataset} has no local chunks"));
    match dataset.near_name(&datasets) {
        Some(name) => failure.hint(format!("did you mean {name:?}?")),
        None if datasets.is_empty() => failure.hint("the data directory holds no chunks yet"),
        None => {
            let shown = datasets.iter().take(SHOWN_MAX);
            let shown: Vec<_> =
                shown.map(|id| manager.dataset_name(*id).unwrap_or_else(|| hex_id(id))).collect();
            let more = if datasets.len() > SHOWN_MAX { " and others" } else { "" };
            failure.hint(format!("local datasets: {}{more}", shown.join(", ")))
        }
    }
}
