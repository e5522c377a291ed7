//! `loghold chunk ls`: lists the local chunks, sorted by dataset and block.

use data_manager::Hold;
use data_manager::status::{ChunkState, ChunkStatus};

use crate::args::ListArguments;
use crate::operations::operation::{Operation, Rows, Work};
use crate::operations::statuses::{
    LOOKED_AT_MAX, all_statuses, is_in_states, look_through, say_what_is_away,
};
use crate::process::exit::Outcome;
use crate::reports::absent::dataset_is_absent;
use crate::reports::chunk::{ChunkReport, is_here, order};

impl Operation for ListArguments {
    const NAME: &'static str = "list";
    type Row = ChunkReport;
    type Report = ();

    fn run(&self, work: &Work, emit: &mut Rows<'_, ChunkReport>) -> Outcome<()> {
        let Work { hold, notes, .. } = work;
        let mut statuses = asked(hold, self);
        if statuses.len() <= LOOKED_AT_MAX {
            look_through(work);
            statuses = asked(hold, self);
        }
        if self.state.is_empty() {
            say_what_is_away(&statuses, notes);
            statuses.retain(is_here);
        }
        if let Some(dataset) = &self.dataset
            && statuses.is_empty()
        {
            return Err(dataset_is_absent(hold, dataset));
        }
        if !self.state.is_empty() {
            statuses.retain(|status| is_in_states(status, &self.state));
        }
        statuses.sort_by_key(order);
        let partial = statuses.iter().filter(|status| status.state == ChunkState::Partial).count();
        if self.state.is_empty() && partial == statuses.len() {
            notes.say(if partial == 0 { "no chunk is here" } else { "no chunk is here, but parts of some" });
        }
        if self.state.is_empty() && partial > 0 {
            notes.say(
                "the command that began a partial chunk continues it, and `loghold chunk rm` removes it",
            );
        }
        statuses.iter().try_for_each(|status| emit(ChunkReport::new(status)))
    }
}

/// Returns the chunks of the dataset, or all chunks if none is named.
fn asked(hold: &Hold, arguments: &ListArguments) -> Vec<ChunkStatus> {
    let mut statuses = all_statuses(hold);
    if let Some(dataset) = &arguments.dataset {
        statuses.retain(|status| status.dataset_id == dataset.id);
    }
    statuses
}
