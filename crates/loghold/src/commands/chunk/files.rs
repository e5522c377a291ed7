//! `loghold files`: prints the paths of the files that contain a range of blocks, for engines that read
//! files.
//!
//! If blocks are missing, it prints the files that are there, and reports the rest by its exit code.

use crate::args::FilesArguments;
use crate::operations::context::Context;
use crate::process::exit::{Exit, Outcome};
use crate::terminal::output::print_lines;

pub(crate) fn run(context: &Context, arguments: &FilesArguments) -> Outcome<Exit> {
    let open = if arguments.lease.is_some() { Context::hold } else { Context::look };
    let found = context.access(open)?.ask(arguments)?;
    print_lines(context.settings.format, &found.files, |file| {
        file.path.exact().into_os_string().into_encoded_bytes()
    })?;
    found.incomplete.map_or(Ok(Exit::Done), Err)
}
