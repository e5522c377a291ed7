//! Explains why a dataset or a block is not here, and what to do.
//!
//! Suggested names are known to be right.

use data_manager::Hold;
use data_manager::data_chunk::hex_id;
use data_manager::status::ChunkStatus;

use crate::process::exit::{Exit, Failure};
use crate::reports::chunk::{is_here, state_word};
use crate::text::block_range::show_block_ranges;
use data_manager::dataset::Dataset;
use quantity::show_duration;

/// Returns the chunks that contain a block, also those of which only parts are here.
pub(crate) fn chunks_with(hold: &Hold, dataset: &Dataset, block: u64) -> Vec<ChunkStatus> {
    let has_block =
        |status: &ChunkStatus| status.dataset_id == dataset.id && status.block_range.contains(&block);
    let mut statuses = hold.why(dataset.id, block);
    statuses.extend(hold.partial_chunks().into_iter().filter(has_block));
    statuses
}

/// Returns why `block` is not found.
pub(crate) fn block_is_absent(hold: &Hold, dataset: &Dataset, block: u64) -> Failure {
    let message = format!("block {block} of {dataset} is not here");
    let known = chunks_with(hold, dataset, block);
    if let Some(status) = known.iter().find(|status| is_here(status)).or(known.first()) {
        let mut reason = vec![format!("chunk {} is {}", hex_id(&status.id), state_word(status.state))];
        match &status.last_error {
            Some(error) if status.attempts > 0 => {
                reason.push(format!("after {} failed tries: {error}", status.attempts));
            }
            Some(error) => reason.push(error.clone()),
            None if !is_here(status) => reason.push("its files are not there or cannot be read".to_string()),
            None => {}
        }
        if let Some(next_try) = status.next_try_in {
            reason.push(format!("next try in {}", show_duration(next_try)));
        }
        return Failure::new(Exit::NotFound, message).hint(reason.join(", "));
    }
    let mut coverage = hold.coverage(dataset.id);
    if coverage.is_empty() {
        return dataset_is_absent(hold, dataset);
    }
    let nearest_first = |range: &std::ops::Range<u64>| {
        if range.start > block { range.start - block } else { block.saturating_sub(range.end) }
    };
    coverage.sort_by_key(nearest_first);
    Failure::new(Exit::NotFound, message)
        .hint(format!("these blocks are here: {}", show_block_ranges(&coverage)))
}

/// Returns the failure for a dataset without any chunk here.
pub(crate) fn dataset_is_absent(hold: &Hold, dataset: &Dataset) -> Failure {
    const SHOWN_MAX: usize = 5;
    let known = hold.datasets();
    let failure = Failure::new(Exit::NotFound, format!("no chunk of the dataset {dataset} is here"));
    match dataset.near_name(&known) {
        Some(name) => failure.hint(format!("did you mean {name:?}?")),
        None if known.is_empty() => failure.hint("the data directory holds no chunks yet"),
        None => {
            let shown = known.iter().take(SHOWN_MAX);
            let shown: Vec<_> =
                shown.map(|id| hold.dataset_name(*id).unwrap_or_else(|| hex_id(id))).collect();
            let more = if known.len() > SHOWN_MAX { " and others" } else { "" };
            failure.hint(format!("datasets here: {}{more}", shown.join(", ")))
        }
    }
}
