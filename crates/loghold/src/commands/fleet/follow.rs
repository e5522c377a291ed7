//! `loghold fleet follow`: keeps the chunks that a published list names.

use std::sync::mpsc::{RecvTimeoutError, sync_channel};
use std::time::Duration;

use data_manager::assignment::{Assignment, Dropping, Priority};
use data_manager::descriptor::Descriptor;
use host::Clock;
use quantity::counted;
use serde::{Deserialize, Serialize};

use crate::args::fleet::FollowArguments;
use crate::commands::chunk::import::import;
use crate::context::Context;
use crate::exit::{Exit, Failure, Outcome};
use crate::notes::LastProblem;
use crate::operation::{Access, Operation, Rows, Work};
use crate::output::Stream;
use crate::settings::Settings;
use crate::stop::Stop;

/// How often the command checks which chunks have arrived.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// How far the hold is. Its fields are an interface.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
struct Progress {
    chunks: usize,
    chunks_missing: usize,
}

pub(super) fn run(arguments: &FollowArguments, settings: &Settings) -> Outcome<Exit> {
    let context = Context::new(settings.clone());
    let access = context.access(Context::hold_or_new)?;
    let ended = follow(arguments, &context, &access);
    access.close();
    ended
}

fn follow(arguments: &FollowArguments, context: &Context, access: &Access) -> Outcome<Exit> {
    let (tell, stopped) = sync_channel(1);
    let _stop = Stop::listen(move |exit| {
        let _has_ended = tell.send(exit);
    })?;
    let mut out = Stream::new(context.settings.format);
    let (mut last, mut chunks, mut told) = (None, None, None);
    let mut last_problem = LastProblem::default();
    let clock = Clock::system();
    let mut read_at: Option<Duration> = None;
    loop {
        if read_at.is_none_or(|at| clock.monotonic().saturating_sub(at) >= arguments.every) {
            let mut descriptors = Vec::new();
            let read = import(context, &arguments.import, Some(&mut last), &mut |descriptor| {
                descriptors.push(descriptor);
                Ok(())
            });
            let read = read.and_then(|is_new| {
                if is_new {
                    let count = descriptors.len();
                    if count == 0 {
                        return Err(Failure::new(Exit::NotFound, "no chunk is named"));
                    }
                    access.ask(&Assigning::All { descriptors, drain: arguments.drain })?;
                    chunks = Some(count);
                }
                Ok(())
            });
            let problem = match read {
                Ok(()) => None,
                Err(failure) if chunks.is_none() && failure.exit == Exit::Usage => return Err(failure),
                Err(failure) => {
                    // The same list is tried again.
                    last = None;
                    Some(format!("everything stays as it is: {}", failure.message))
                }
            };
            last_problem.say(&context.notes, problem);
            read_at = Some(clock.monotonic());
        }
        let missing = access.ask(&Assigning::Missing)?;
        let progress = chunks.map(|chunks| Progress { chunks, chunks_missing: missing });
        if let Some(progress) = progress.filter(|_| progress != told) {
            let Progress { chunks, chunks_missing } = progress;
            let line = format!("{}, {chunks_missing} of them on their way", counted(chunks, "chunk"));
            out.print_line(&progress, &line)?;
            told = Some(progress);
        }
        match stopped.recv_timeout(LOOK_EVERY.min(arguments.every)) {
            Err(RecvTimeoutError::Timeout) => {}
            Ok(exit) => return Ok(exit),
            Err(RecvTimeoutError::Disconnected) => return Ok(Exit::Terminated),
        }
    }
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Assigning {
    /// The hold keeps these chunks, and no others.
    All { descriptors: Vec<Descriptor>, drain: Duration },
    /// Nothing changes. Only the missing chunks are counted.
    Missing,
}

impl Operation for Assigning {
    const NAME: &'static str = "assign";
    type Row = ();
    /// How many chunks are wanted and not here.
    type Report = usize;

    fn removal(&self) -> Option<String> {
        let Assigning::All { descriptors, .. } = self else { return None };
        Some(format!("an assignment of {} and no others", counted(descriptors.len(), "chunk")))
    }

    fn run(&self, Work { hold, .. }: &Work, _: &mut Rows<'_, ()>) -> Outcome<usize> {
        if let Assigning::All { descriptors, drain } = self {
            let chunks = descriptors.iter().map(|descriptor| {
                hold.note_dataset(descriptor.dataset.text());
                (descriptor.chunk(), Priority(descriptor.priority))
            });
            let drop = Dropping::AfterApplied(*drain);
            hold.apply(Assignment { id: String::new(), chunks: chunks.collect(), drop })?;
        }
        Ok(hold.statuses_unready().iter().filter(|status| status.is_wanted).count())
    }
}
