//! `loghold chunk get`: downloads the chunks listed in descriptor files, and waits until they are ready.

use std::collections::HashMap;

use api::chunk_operations::context::Context;
use api::chunk_operations::get::GetOperation;
use api::reports::chunk::print_chunks;
use cli::args::GetArguments;
use cli::process::exit::{CommandError, CommandResult, Exit};
use cli::process::input::{display_name, read_text};
use data_manager::data_chunk::hex_id;
use data_manager::descriptor::{Descriptor, INPUT_BYTES_MAX, parse_descriptors};

pub(crate) fn run(context: &Context, arguments: &GetArguments) -> CommandResult<Exit> {
    let operation = GetOperation {
        descriptors: read_descriptors(arguments)?,
        allows_files: context.settings.allows_files(),
        timeout: arguments.timeout,
        patience: arguments.patience,
        give_up_after: arguments.give_up_after,
    };
    let report = context.access(Context::open_or_create)?.run(&operation)?;
    print_chunks(context.settings.format, &report.chunks)?;
    match report.failure {
        Some(error) => Err(error),
        None => Ok(Exit::Done),
    }
}

/// Reads and deduplicates the descriptors of all inputs. Fails if two descriptors with the same id differ.
fn read_descriptors(arguments: &GetArguments) -> CommandResult<Vec<Descriptor>> {
    let mut descriptors: Vec<Descriptor> = Vec::new();
    let mut index_by_id = HashMap::new();
    for input in &arguments.inputs {
        let text = read_text(input, INPUT_BYTES_MAX)?;
        let shown = display_name(input);
        let parsed =
            parse_descriptors(&text).map_err(|problem| CommandError::usage(format!("{shown}: {problem}")))?;
        for descriptor in parsed {
            let id = descriptor.id;
            let earlier = descriptors.get(*index_by_id.entry(id).or_insert(descriptors.len()));
            if earlier.is_some_and(|earlier| *earlier != descriptor) {
                let id = hex_id(&id);
                return Err(CommandError::usage(format!(
                    "{shown}: id {id} was already given with different content"
                )));
            }
            if earlier.is_none() {
                descriptors.push(descriptor);
            }
        }
    }
    if descriptors.is_empty() {
        return Err(CommandError::usage("the input lists no chunks"));
    }
    Ok(descriptors)
}
