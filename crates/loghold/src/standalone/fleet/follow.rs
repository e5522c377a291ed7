//! `loghold fleet follow`: polls a published chunk list, and keeps the data manager in sync with it.

use std::sync::mpsc::{RecvTimeoutError, sync_channel};
use std::time::Duration;

use api::chunk_operations::assign::AssignOperation;
use api::chunk_operations::context::Context;
use api::chunk_operations::operation::HoldAccess;
use cli::args::fleet::FollowArguments;
use cli::args::settings::Settings;
use cli::process::exit::{CommandError, CommandResult, Exit};
use cli::process::stop::StopFlag;
use cli::terminal::notes::WarningDeduplicator;
use cli::terminal::output::OutputWriter;
use host::Clock;
use quantity::counted;
use serde::Serialize;

use crate::standalone::chunk::import::{Digest, import};

/// How often the download progress is polled.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The download progress. The JSON field names are a stable interface.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
struct Progress {
    chunks: usize,
    chunks_missing: usize,
}

pub(super) fn run(arguments: &FollowArguments, settings: &Settings) -> CommandResult<Exit> {
    let context = Context::new(settings.clone());
    let access = context.access(Context::open_or_create)?;
    let result = follow(arguments, &context, &access);
    access.close();
    result
}

fn follow(arguments: &FollowArguments, context: &Context, access: &HoldAccess) -> CommandResult<Exit> {
    let (stop_sender, stopped) = sync_channel(1);
    let _stop = StopFlag::listen(move |exit| {
        let _receiver_dropped = stop_sender.send(exit);
    })?;

    let mut out = OutputWriter::new(context.settings.format);
    let mut last_digest = None;
    let mut chunks = None;
    let mut last_printed = None;
    let mut last_problem = WarningDeduplicator::default();
    let clock = Clock::system();
    let mut read_at: Option<Duration> = None;

    loop {
        if read_at.is_none_or(|at| clock.monotonic().saturating_sub(at) >= arguments.every) {
            let problem = match apply_list(arguments, context, access, &mut last_digest) {
                Ok(None) => None,
                Ok(Some(count)) => {
                    chunks = Some(count);
                    None
                }
                Err(failure) if chunks.is_none() && failure.exit == Exit::Usage => return Err(failure),
                Err(failure) => {
                    // Forget the digest of the chunk list, so that the next poll applies the list again even if it is
                    // unchanged.
                    last_digest = None;
                    Some(format!("keeping the current chunks: {}", failure.message))
                }
            };
            last_problem.report(&context.notes, problem);
            read_at = Some(clock.monotonic());
        }

        let missing = access.run(&AssignOperation::Missing)?;
        let progress = chunks.map(|chunks| Progress { chunks, chunks_missing: missing });
        if progress != last_printed
            && let Some(progress) = progress
        {
            let Progress { chunks, chunks_missing } = progress;
            let line = format!("{}, {chunks_missing} of them still to download", counted(chunks, "chunk"));
            out.print_line(&progress, &line)?;
            last_printed = Some(progress);
        }

        match stopped.recv_timeout(POLL_INTERVAL.min(arguments.every)) {
            Err(RecvTimeoutError::Timeout) => {}
            Ok(exit) => return Ok(exit),
            Err(RecvTimeoutError::Disconnected) => return Ok(Exit::Terminated),
        }
    }
}

/// Reads the chunk list and makes it the desired state of the hold. Returns the number of chunks, or `None` if the
/// list is unchanged.
fn apply_list(
    arguments: &FollowArguments,
    context: &Context,
    access: &HoldAccess,
    last_digest: &mut Option<Digest>,
) -> CommandResult<Option<usize>> {
    let mut descriptors = Vec::new();
    let is_new = import(context, &arguments.import, Some(last_digest), &mut |descriptor| {
        descriptors.push(descriptor);
        Ok(())
    })?;
    if !is_new {
        return Ok(None);
    }
    let count = descriptors.len();
    if count == 0 {
        return Err(CommandError::new(Exit::NotFound, "no chunks are listed"));
    }
    access.run(&AssignOperation::All { descriptors, drain: arguments.drain })?;
    Ok(Some(count))
}
