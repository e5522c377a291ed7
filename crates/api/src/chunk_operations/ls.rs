//! `loghold chunk ls`: lists the local chunks, sorted by dataset and block.

use cli::args::ListArguments;
use cli::process::exit::CommandResult;
use data_manager::DataManagerImpl;
use data_manager::status::{ChunkState, ChunkStatus};

use crate::chunk_operations::operation::{Operation, OperationContext, RowSink};
use crate::chunk_operations::scan::{
    RESCAN_CHUNKS_MAX, all_statuses, is_in_states, wait_for_scan, warn_unreachable_chunks,
};
use crate::reports::chunk::{ChunkReport, is_reachable, sort_key};
use crate::reports::not_found::dataset_not_found;

impl Operation for ListArguments {
    const NAME: &'static str = "list";
    type Row = ChunkReport;
    type Report = ();

    fn run(&self, work: &OperationContext, emit: &mut RowSink<'_, ChunkReport>) -> CommandResult<()> {
        let OperationContext { manager, notes, .. } = work;
        let mut statuses = matching_statuses(manager, self);
        if statuses.len() <= RESCAN_CHUNKS_MAX {
            wait_for_scan(work);
            statuses = matching_statuses(manager, self);
        }

        if self.state.is_empty() {
            warn_unreachable_chunks(&statuses, notes);
            statuses.retain(is_reachable);
        }
        if let Some(dataset) = &self.dataset
            && statuses.is_empty()
        {
            return Err(dataset_not_found(manager, dataset));
        }
        if !self.state.is_empty() {
            statuses.retain(|status| is_in_states(status, &self.state));
        }
        statuses.sort_by_key(sort_key);

        let partial = statuses.iter().filter(|status| status.state == ChunkState::Partial).count();
        if self.state.is_empty() && partial == statuses.len() {
            notes.note(if partial == 0 {
                "there are no local chunks"
            } else {
                "there are no complete local chunks, only partial downloads"
            });
        }
        if self.state.is_empty() && partial > 0 {
            notes.note(
                "to resume a partial download, rerun the command that started it; `loghold chunk rm` \
                 removes it",
            );
        }

        statuses.iter().try_for_each(|status| emit(ChunkReport::new(status)))
    }
}

/// Returns the chunks of the dataset, or all chunks if none is named.
fn matching_statuses(manager: &DataManagerImpl, arguments: &ListArguments) -> Vec<ChunkStatus> {
    let mut statuses = all_statuses(manager);
    if let Some(dataset) = &arguments.dataset {
        statuses.retain(|status| status.dataset_id == dataset.id);
    }
    statuses
}
