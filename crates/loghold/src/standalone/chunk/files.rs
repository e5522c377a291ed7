//! `loghold files`: prints the paths of the files that contain a block range, for query engines that read files
//! directly.
//!
//! If blocks are missing, it prints the available files and reports the gap in its exit code.

use api::chunk_operations::context::Context;
use cli::args::FilesArguments;
use cli::process::exit::{CommandResult, Exit};
use cli::terminal::output::print_lines;

pub(crate) fn run(context: &Context, arguments: &FilesArguments) -> CommandResult<Exit> {
    let open = if arguments.lease.is_some() { Context::open_manager } else { Context::open_for_reading };
    let found = context.access(open)?.run(arguments)?;
    print_lines(context.settings.format, &found.files, |file| {
        file.path.to_path_buf().into_os_string().into_encoded_bytes()
    })?;
    match found.incomplete {
        Some(error) => Err(error),
        None => Ok(Exit::Done),
    }
}
