//! `loghold files`: finds the files that contain a block range, and optionally leases them.

use crate::args::FilesArguments;
use crate::operations::operation::{Operation, Rows, Work};
use crate::operations::selection::{FileReport, Question, Selection, made_up_name};
use crate::process::exit::{Failure, Outcome};
use quantity::show_duration;
use serde::{Deserialize, Serialize};
use service::{chunks_of, look};

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct FilesFound {
    pub(crate) files: Vec<FileReport>,
    /// The error that names the missing blocks, if the range has gaps.
    pub(crate) incomplete: Option<Failure>,
}

impl Operation for FilesArguments {
    const NAME: &'static str = "files";
    type Row = ();
    type Report = FilesFound;

    fn run(&self, Work { hold, notes, .. }: &Work, _: &mut Rows<'_, ()>) -> Outcome<FilesFound> {
        let query = Question { dataset: &self.dataset, blocks: self.blocks.as_ref(), tables: &self.table };
        look(hold, chunks_of(hold, query.dataset.id, query.blocks))?;
        let mut selection = Selection::find(hold, query)?;
        if let Some(lifetime) = self.lease
            && !selection.chunks.is_empty()
        {
            let lease = selection.lease(hold, (&made_up_name("files"), "loghold files"), lifetime)?;
            let name = &lease.name;
            let time = show_duration(lifetime);
            notes.say(&format!(
                "lease {name} holds these files for {time}: `loghold lease renew {name}` prolongs it, `loghold lease break {name}` ends it"
            ));
        }
        let incomplete = selection.expect_no_gaps(&self.dataset).err();
        Ok(FilesFound { files: selection.files, incomplete })
    }
}
