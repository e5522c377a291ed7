//! `loghold fleet follow`: keeps the chunks that a published list names.

use crate::args::fleet::FollowArguments;
use crate::args::settings::Settings;
use crate::commands::chunk::import::import;
use crate::operations::assigning::Assigning;
use crate::operations::context::Context;
use crate::operations::operation::Access;
use crate::process::exit::{Exit, Failure, Outcome};
use crate::process::stop::Stop;
use crate::terminal::notes::LastProblem;
use crate::terminal::output::Stream;
use host::Clock;
use quantity::counted;
use serde::Serialize;
use std::sync::mpsc::{RecvTimeoutError, sync_channel};
use std::time::Duration;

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
