//! `loghold chunk rm`: removes chunks, and reports them.
//!
//! A chunk that lies only partly within `--blocks` is kept.

use std::collections::{BTreeSet, HashSet};
use std::time::Duration;

use cli::args::{Blocks, RemoveArguments};
use cli::process::exit::{CommandError, CommandResult, Exit};
use cli::terminal::notes::Notes;
use cli::text::block_range::format_block_range;
use data_manager::DataManagerImpl;
use data_manager::data_chunk::ChunkId;
use data_manager::error::ErrorKind;
use data_manager::status::{ChunkState, ChunkStatus};
use quantity::counted;

use crate::chunk_operations::operation::{Operation, OperationContext, RowSink};
use crate::chunk_operations::scan::all_statuses;
use crate::reports::chunk::ChunkReport;
use crate::reports::not_found::dataset_not_found;
use crate::reports::path::PathReport;

/// How long `loghold chunk rm` waits for chunk removals that make no progress. While this process has the data
/// directory open, no other process can delay them by pinning chunks.
const REMOVAL_TIMEOUT: Duration = Duration::from_mins(1);

/// The maximum number of leases listed in the message about delayed removals.
const NAMES_SHOWN_MAX: usize = 5;

impl Operation for RemoveArguments {
    const NAME: &'static str = "remove";
    type Row = ();
    type Report = Vec<ChunkReport>;

    fn describe_removal(&self) -> Option<String> {
        let mut words = vec!["loghold chunk rm".to_owned()];
        words.extend(self.ids.iter().map(|id| format!(" {id}")));
        if let Some(dataset) = &self.dataset {
            words.push(format!(" --dataset {dataset}"));
        }
        if let Some(blocks) = &self.blocks {
            words.push(format!(" --blocks {}", format_block_range(blocks)));
        }
        Some(words.concat())
    }

    fn run(
        &self,
        OperationContext { manager, notes, .. }: &OperationContext,
        _: &mut RowSink<'_, ()>,
    ) -> CommandResult<Vec<ChunkReport>> {
        let mut selected = select_chunks(manager, notes, self)?;
        selected.sort_by_key(|status| (status.dataset_id, status.block_range.start, status.id));
        remove(manager, notes, &selected)
    }
}

fn select_chunks(
    manager: &DataManagerImpl,
    notes: &Notes,
    arguments: &RemoveArguments,
) -> CommandResult<Vec<ChunkStatus>> {
    let mut statuses = all_statuses(manager);
    let Some(dataset) = &arguments.dataset else {
        let all_ids = statuses.iter().map(|status| status.id).collect();
        let ids = arguments.ids.iter().map(|prefix| prefix.resolve(&all_ids));
        let ids = ids.collect::<CommandResult<HashSet<ChunkId>>>()?;
        statuses.retain(|status| ids.contains(&status.id));
        return Ok(statuses);
    };
    statuses.retain(|status| status.dataset_id == dataset.id);
    if statuses.is_empty() {
        return Err(dataset_not_found(manager, dataset));
    }
    let Some(blocks) = &arguments.blocks else { return Ok(statuses) };
    let selected = chunks_within(notes, statuses, blocks);
    if selected.is_empty() {
        let message =
            format!("no chunk of {dataset} is entirely within blocks {}", format_block_range(blocks));
        return Err(CommandError::new(Exit::NotFound, message));
    }
    Ok(selected)
}

fn remove(
    manager: &DataManagerImpl,
    notes: &Notes,
    selected: &[ChunkStatus],
) -> CommandResult<Vec<ChunkReport>> {
    for status in selected {
        manager.delete_chunk(status.id);
    }

    let mut reports = Vec::with_capacity(selected.len());
    // A lease whose file is corrupt might cover any chunk, so it delays every removal.
    let leases = manager.leases();
    let damaged: Vec<&str> =
        leases.iter().filter(|lease| lease.damage.is_some()).map(|lease| lease.lease.name.as_str()).collect();
    let mut blocking_leases: BTreeSet<&str> = BTreeSet::new();
    for status in selected {
        let is_leased =
            status.state != ChunkState::Partial && (!status.leases.is_empty() || !damaged.is_empty());
        if is_leased {
            blocking_leases.extend(status.leases.iter().map(String::as_str).chain(damaged.iter().copied()));
        } else {
            wait_until_removed(manager, status.id)?;
        }
        reports.push(ChunkReport {
            state: if is_leased { "retired" } else { "removed" }.into(),
            is_wanted: false,
            path: PathReport::default(),
            ..ChunkReport::new(status)
        });
    }

    if !blocking_leases.is_empty() {
        let names = blocking_leases.into_iter().take(NAMES_SHOWN_MAX).collect::<Vec<_>>().join(", ");
        notes.note(&format!(
            "leased chunks are hidden, and their files are deleted when these leases end: {names} \
             (`loghold lease ls`)"
        ));
    }
    Ok(reports)
}

/// Waits until a chunk is removed. The timeout restarts as long as other removals make progress.
fn wait_until_removed(manager: &DataManagerImpl, id: ChunkId) -> CommandResult<()> {
    loop {
        let removed = manager.totals().removed;
        match manager.wait_gone(id, REMOVAL_TIMEOUT) {
            Err(error) if error.kind() == ErrorKind::TimedOut && manager.totals().removed > removed => {}
            result => return Ok(result?),
        }
    }
}

/// Returns the chunks that lie within the given blocks. Reports how many others lie only partly within them.
fn chunks_within(notes: &Notes, statuses: Vec<ChunkStatus>, blocks: &Blocks) -> Vec<ChunkStatus> {
    let overlapping = statuses
        .into_iter()
        .filter(|status| status.block_range.start < blocks.end && blocks.start < status.block_range.end);
    let (inside, beyond): (Vec<_>, Vec<_>) = overlapping
        .partition(|status| blocks.start <= status.block_range.start && status.block_range.end <= blocks.end);
    if !beyond.is_empty() {
        let stay = if beyond.len() == 1 { "is kept: it extends" } else { "are kept: they extend" };
        notes.note(&format!("{} {stay} beyond the given blocks", counted(beyond.len(), "chunk")));
    }
    inside
}
