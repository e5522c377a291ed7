//! `loghold files`: finds the files that contain a block range, and optionally leases them.

use chunk_worker::{chunks_of, verify_chunks};
use cli::args::FilesArguments;
use cli::process::exit::{CommandError, CommandResult};
use quantity::show_duration;
use serde::{Deserialize, Serialize};

use crate::chunk_operations::operation::{Operation, OperationContext, RowSink};
use crate::chunk_operations::selection::{FileQuery, FileReport, FileSelection, generate_lease_name};

#[derive(Debug, Serialize, Deserialize)]
pub struct FilesFound {
    pub files: Vec<FileReport>,
    /// The error that names the missing blocks, if the range has gaps.
    pub incomplete: Option<CommandError>,
}

impl Operation for FilesArguments {
    const NAME: &'static str = "files";
    type Row = ();
    type Report = FilesFound;

    fn run(
        &self,
        OperationContext { manager, notes, .. }: &OperationContext,
        _: &mut RowSink<'_, ()>,
    ) -> CommandResult<FilesFound> {
        let query = FileQuery { dataset: &self.dataset, blocks: self.blocks.as_ref(), tables: &self.table };
        verify_chunks(manager, chunks_of(manager, query.dataset.id, query.blocks))?;
        let mut selection = FileSelection::find(manager, query)?;
        if let Some(lifetime) = self.lease
            && !selection.chunks.is_empty()
        {
            let lease = selection.lease(manager, &generate_lease_name("files"), "loghold files", lifetime)?;
            let name = &lease.name;
            let time = show_duration(lifetime);
            notes.note(&format!(
                "lease {name} holds these files for {time}: `loghold lease renew {name}` extends it, and \
                 `loghold lease break {name}` releases it"
            ));
        }
        let incomplete = selection.ensure_no_gaps(&self.dataset).err();
        Ok(FilesFound { files: selection.files, incomplete })
    }
}
