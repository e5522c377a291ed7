//! `loghold chunk get`: fetches the chunks that descriptors name, and waits until they are ready.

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
    let getting = Getting {
        descriptors: read_descriptors(arguments)?,
        allows_files: context.settings.allows_files(),
        timeout: arguments.timeout,
        patience: arguments.patience,
        give_up_after: arguments.give_up_after,
    };
    let got = context.access(Context::hold_or_new)?.ask(&getting)?;
    print_chunks(context.settings.format, &got.chunks)?;
    got.failure.map_or(Ok(Exit::Done), Err)
}

fn read_descriptors(arguments: &GetArguments) -> Outcome<Vec<Descriptor>> {
    let mut all: Vec<Descriptor> = Vec::new();
    let mut places = HashMap::new();
    for input in &arguments.inputs {
        let text = read_text(input, INPUT_BYTES_MAX)?;
        let shown = shown(input);
        let read =
            parse_descriptors(&text).map_err(|problem| Failure::usage(format!("{shown}: {problem}")))?;
        for descriptor in read {
            let id = descriptor.id;
            let earlier = all.get(*places.entry(id).or_insert(all.len()));
            if earlier.is_some_and(|earlier| *earlier != descriptor) {
                let id = hex_id(&id);
                return Err(Failure::usage(format!("{shown}: id {id} was given before with other content")));
            }
            all.extend(earlier.is_none().then_some(descriptor));
        }
    }
    if all.is_empty() {
        return Err(Failure::usage("the input names no chunk"));
    }
    Ok(all)
}
