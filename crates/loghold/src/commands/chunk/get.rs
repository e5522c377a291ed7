//! `loghold chunk get`: downloads the chunks listed in descriptor files, and waits until they are ready.

use crate::args::GetArguments;
use crate::operations::context::Context;
use crate::operations::get::Getting;
use crate::process::exit::{Exit, Failure, Outcome};
use crate::process::input::{read_text, shown};
use crate::reports::chunk::print_chunks;
use data_manager::data_chunk::hex_id;
use data_manager::descriptor::{Descriptor, INPUT_BYTES_MAX, parse_descriptors};
use std::collections::HashMap;

pub(crate) fn run(context: &Context, arguments: &GetArguments) -> Outcome<Exit> {
    let operation = Getting {
        descriptors: read_descriptors(arguments)?,
        allows_files: context.settings.allows_files(),
        timeout: arguments.timeout,
        patience: arguments.patience,
        give_up_after: arguments.give_up_after,
    };
    let report = context.access(Context::hold_or_new)?.ask(&operation)?;
    print_chunks(context.settings.format, &report.chunks)?;
    match report.failure {
        Some(error) => Err(error),
        None => Ok(Exit::Done),
    }
}

/// Reads and deduplicates the descriptors of all inputs. Fails if two descriptors with the same id differ.
fn read_descriptors(arguments: &GetArguments) -> Outcome<Vec<Descriptor>> {
    let mut descriptors: Vec<Descriptor> = Vec::new();
    let mut index_by_id = HashMap::new();
    for input in &arguments.inputs {
        let text = read_text(input, INPUT_BYTES_MAX)?;
        let shown = shown(input);
        let parsed =
            parse_descriptors(&text).map_err(|problem| Failure::usage(format!("{shown}: {problem}")))?;
        for descriptor in parsed {
            let id = descriptor.id;
            let earlier = descriptors.get(*index_by_id.entry(id).or_insert(descriptors.len()));
            if earlier.is_some_and(|earlier| *earlier != descriptor) {
                let id = hex_id(&id);
                return Err(Failure::usage(format!("{shown}: id {id} was given before with other content")));
            }
            if earlier.is_none() {
                descriptors.push(descriptor);
            }
        }
    }
    if descriptors.is_empty() {
        return Err(Failure::usage("the input names no chunk"));
    }
    Ok(descriptors)
}
