//! The operation of `loghold fleet follow`: sets the desired chunks of the data manager to a published list.

use std::time::Duration;

use cli::process::exit::CommandResult;
use data_manager::assignment::{Assignment, Dropping, Priority};
use data_manager::descriptor::Descriptor;
use quantity::counted;
use serde::{Deserialize, Serialize};

use crate::chunk_operations::operation::{Operation, OperationContext, RowSink};

/// Sets the desired chunks of the data manager, or reports how many of them are missing.
#[derive(Debug, Serialize, Deserialize)]
pub enum AssignOperation {
    /// Makes `descriptors` the exact set of desired chunks. All other chunks are dropped once these have been
    /// downloaded and the delay `drain` has passed.
    All {
        /// The desired chunks, with their sources.
        descriptors: Vec<Descriptor>,
        /// How long the other chunks remain available after the desired ones are downloaded.
        drain: Duration,
    },
    /// Changes nothing, and only counts the missing chunks.
    Missing,
}

impl Operation for AssignOperation {
    const NAME: &'static str = "assign";
    type Row = ();
    /// The number of desired chunks that are not ready yet.
    type Report = usize;

    fn describe_removal(&self) -> Option<String> {
        let AssignOperation::All { descriptors, .. } = self else { return None };
        Some(format!("an assignment of {} and no others", counted(descriptors.len(), "chunk")))
    }

    fn run(
        &self,
        OperationContext { manager, .. }: &OperationContext,
        _: &mut RowSink<'_, ()>,
    ) -> CommandResult<usize> {
        if let AssignOperation::All { descriptors, drain } = self {
            let chunks = descriptors.iter().map(|descriptor| {
                manager.note_dataset(descriptor.dataset.text());
                (descriptor.chunk(), Priority(descriptor.priority))
            });
            let drop = Dropping::AfterApplied(*drain);
            manager.apply(Assignment { id: String::new(), chunks: chunks.collect(), drop })?;
        }
        Ok(manager.statuses_unready().iter().filter(|status| status.is_wanted).count())
    }
}
