//! `loghold files`: prints the paths of the files that contain a range of blocks, for engines that read
//! files.
//!
//! If blocks are missing, it prints the files that are there, and reports the rest by its exit code.
use serde::{Deserialize, Serialize};
use service::{chunks_of, look};

use crate::args::FilesArguments;
use crate::context::Context;
use crate::exit::{Exit, Failure, Outcome};
use crate::operation::{Operation, Rows, Work};
use crate::output::print_lines;
use crate::selection::{FileReport, Question, Selection, made_up_name};
use quantity::show_duration;

pub(crate) fn run(context: &Context, arguments: &FilesArguments) -> Outcome<Exit> {
    let open = if arguments.lease.is_some() { Context::hold } else { Context::look };
    let found = context.access(open)?.ask(arguments)?;
    print_lines(context.settings.format, &found.files, |file| {
        file.path.exact().into_os_string().into_encoded_bytes()
    })?;
    found.incomplete.map_or(Ok(Exit::Done), Err)
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct FilesFound {
    files: Vec<FileReport>,
    /// Which blocks are missing.
    incomplete: Option<Failure>,
}

impl Operation for FilesArguments {
    const NAME: &'static str = "files";
    type Row = ();
    type Report = FilesFound;

    fn run(&self, Work { hold, notes, .. }: &Work, _: &mut Rows<'_, ()>) -> Outcome<FilesFound> {
        let question = Question { dataset: &self.dataset, blocks: self.blocks.as_ref(), tables: &self.table };
        look(hold, chunks_of(hold, question.dataset.id, question.blocks))?;
        let mut selection = Selection::find(hold, question)?;
        if let Some(lifetime) = self.lease
            && !selection.chunks.is_empty()
        {
            let lease = selection.lease(hold, (&made_up_name("files"), "loghold files"), lifetime)?;
            let (name, time) = (&lease.name, show_duration(lifetime));
            notes.say(&format!(
                "lease {name} holds these files for {time}: `loghold lease renew {name}` prolongs it, `loghold lease break {name}` ends it"
            ));
        }
        let incomplete = selection.expect_no_gaps(&self.dataset).err();
        Ok(FilesFound { files: selection.files, incomplete })
    }
}
