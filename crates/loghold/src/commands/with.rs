//! `loghold with`: runs a command while a lease protects the files that it reads.
//!
//! In the meantime other processes can use the data directory. Only the lease keeps the files in place.

mod child;

use crate::args::lease::{
    LeaseBreakArguments, LeaseCommand, LeaseNewArguments, LeaseRenewArguments, WithArguments,
};
use crate::args::settings::Settings;
use crate::commands::with::child::{Child, ENDING};
use crate::operations::context::Context;
use crate::operations::file_list::FileList;
use crate::operations::lease::{LeaseReport, Taken};
use crate::operations::operation::Operation;
use crate::operations::selection::{FileReport, made_up_name, owner_text};
use crate::operations::taking::Taking;
use crate::process::exit::{Exit, Failure, Outcome};
use crate::process::runtime::{in_thread, runtime};
use crate::process::stop_signal::{Signals, exit_of};
use crate::terminal::notes::{LastProblem, Notes};
use data_manager::Hold;
use host::Clock;
use quantity::show_duration;
use rustix::process::Signal;
use std::future::pending;
use std::process::ExitCode;
use std::time::{Duration, UNIX_EPOCH};
use tokio::process::Command;
use tokio::time::{sleep, timeout};

/// How long to wait for the data directory at the end, to release the lease. After that, the lease is left to
/// expire.
const RELEASE_TIME_MAX: Duration = Duration::from_secs(10);

/// How long to wait before a locked data directory is tried again.
const ASK_PAUSE: Duration = Duration::from_millis(25);

/// How often the lease is renewed in its lifetime, so that two renewals may fail.
const RENEWALS_PER_LIFETIME: u32 = 3;

/// The shortest lifetime. A renewal may have to wait for the data directory.
const LIFETIME_MIN: Duration = Duration::from_secs(3);

pub(crate) fn run(arguments: &WithArguments, settings: &Settings) -> Outcome<ExitCode> {
    if arguments.lease < LIFETIME_MIN {
        return Err(Failure::usage(format!("--lease is at least {}", show_duration(LIFETIME_MIN))));
    }
    let context = Context::new(settings.clone());
    let runtime = runtime()?;
    runtime.block_on(async {
        // From here on, a signal cannot end this process before the lease is released.
        let mut signals = Signals::listen(&ENDING)?;
        let taken = take(&context, arguments, &mut signals).await?;
        let mut keeper = Keeper { context, lease: taken.lease, lifetime: arguments.lease };
        let ended = keeper.accompany(arguments, &taken.files, &mut signals).await;
        keeper.release(&mut signals).await;
        ended
    })
}

/// Takes the lease. Waits while another process has the data directory.
async fn take(context: &Context, arguments: &WithArguments, signals: &mut Signals) -> Outcome<Taken> {
    let command: Vec<_> = arguments.command.iter().map(|word| word.to_string_lossy()).collect();
    let lease = LeaseNewArguments {
        dataset: arguments.dataset.clone(),
        blocks: arguments.blocks.clone(),
        name: Some(made_up_name("with")),
        owner: owner_text(&format!("pid {}: {}", std::process::id(), command.join(" "))),
        lifetime: arguments.lease,
        allow_gaps: arguments.allow_gaps,
    };
    let taking = Taking { lease, tables: arguments.table.clone() };
    let signal = async || signals.received().await;
    let taken = ask(context, Context::hold, taking, arguments.wait, signal).await;
    taken.map_err(|failure| match failure.exit {
        Exit::Locked => failure.hint("`--wait 1m` waits until it is free"),
        _ => failure,
    })
}

/// Opens the hold for one operation, or has `serve` run it. While another process has the data directory, tries
/// again until a signal arrives.
async fn ask<O>(
    context: &Context,
    open: fn(&Context) -> Outcome<Hold>,
    operation: O,
    time: Duration,
    mut signal: impl AsyncFnMut() -> Signal,
) -> Outcome<O::Report>
where
    O: Operation + Clone + Send + 'static,
    O::Report: Send,
{
    let clock = Clock::system();
    let deadline = clock.monotonic().saturating_add(time);
    loop {
        let (context, operation) = (context.clone(), operation.clone());
        let asked = in_thread("a thread", move || {
            let access = context.access(open)?;
            let report = access.ask(&operation);
            access.close();
            report
        });
        match asked.await? {
            Err(failure) if failure.exit == Exit::Locked && clock.monotonic() < deadline => {
                if let Ok(signal) = timeout(ASK_PAUSE, signal()).await {
                    return Err(Failure::new(exit_of(signal), "stopped before the command was run"));
                }
            }
            report => return report,
        }
    }
}

/// Renews and releases the lease.
struct Keeper {
    context: Context,
    lease: LeaseReport,
    lifetime: Duration,
}

impl Keeper {
    /// Runs the command, and renews the lease until it ends.
    async fn accompany(
        &mut self,
        arguments: &WithArguments,
        files: &[FileReport],
        signals: &mut Signals,
    ) -> Outcome<ExitCode> {
        let data_dirs = self.context.settings.data_dirs();
        let data_dir = data_dirs.first().ok_or_else(|| Failure::usage("no data directory is given"))?;
        let list = FileList::write(data_dir, &self.lease.name, files)?;
        let (program, words) =
            arguments.command.split_first().ok_or_else(|| Failure::usage("no command is given"))?;
        let mut command = Command::new(program);
        command.args(words).env("LOGHOLD_LEASE", &self.lease.name).env("LOGHOLD_FILES_JSON", list.path());
        if let Ok(data_dirs) = std::env::join_paths(data_dirs) {
            command.env("LOGHOLD_DATA_DIR", data_dirs);
        }
        if let Some(lines) = &list.lines {
            command.env("LOGHOLD_FILES", lines);
        } else {
            // It may come from an outer `loghold with`.
            command.env_remove("LOGHOLD_FILES");
            let why = "the list of files is too long for LOGHOLD_FILES, or has a path with a line break";
            self.context.notes.say(&format!("{why}: read the one in LOGHOLD_FILES_JSON"));
        }
        let mut child = Child::start(command)?;
        let renewed = self.renew_for_ever();
        tokio::pin!(renewed);
        loop {
            tokio::select! {
                ended = child.ended() => return ended.map(ExitCode::from),
                signal = signals.received() => child.pass_on(signal),
                () = &mut renewed => {}
            }
        }
    }

    /// Renews the lease [`RENEWALS_PER_LIFETIME`] times in its lifetime. Never returns.
    async fn renew_for_ever(&mut self) {
        let pause = self.lifetime / RENEWALS_PER_LIFETIME;
        let mut last_problem = LastProblem::default();
        loop {
            sleep(pause).await;
            let arguments = LeaseRenewArguments { name: self.lease.name.clone(), lifetime: self.lifetime };
            let problem = match self.ask_within(&LeaseCommand::Renew(arguments), pause).await {
                Ok(renewed) => {
                    self.lease = renewed;
                    None
                }
                Err(failure) if failure.exit == Exit::NotFound => {
                    let what = failure.message;
                    self.context.notes.say(&format!("{what}; the files that the command reads may go away"));
                    // There is no lease left to renew.
                    return pending().await;
                }
                Err(failure) => {
                    let (name, why) = (&self.lease.name, failure.message);
                    Some(format!("the lease {name} could not be renewed yet: {why}"))
                }
            };
            last_problem.say(&self.context.notes, problem);
        }
    }

    /// Runs a command for the lease, as soon as no other process has the data directory.
    async fn ask_within(&self, command: &LeaseCommand, time: Duration) -> Outcome<LeaseReport> {
        let context = Context { notes: Notes::none(), ..self.context.clone() };
        // The directory was checked before. Another check would take time, while others may lock it.
        let mut asked = ask(&context, Context::hold_or_new, command.clone(), time, pending).await?;
        asked.pop().ok_or_else(|| Failure::new(Exit::NotFound, "the lease has just gone"))
    }

    /// Releases the lease, unless another process has the data directory for too long.
    async fn release(&self, signals: &mut Signals) {
        let command = LeaseCommand::Break(LeaseBreakArguments { names: vec![self.lease.name.clone()] });
        let released = tokio::select! {
            released = self.ask_within(&command, RELEASE_TIME_MAX) => released,
            _ = signals.received() => return self.say_it_stays("stopped"),
        };
        match released {
            // The loss was reported when the lease could not be renewed. Or the lease was broken just now,
            // which makes no difference to the command.
            Err(failure) if failure.exit != Exit::NotFound => self.say_it_stays(&failure.message),
            _ => {}
        }
    }

    fn say_it_stays(&self, why: &str) {
        let expires = UNIX_EPOCH + Duration::from_millis(self.lease.expires_unix_ms);
        let left = expires.duration_since(Clock::system().wall()).unwrap_or_default();
        let (name, left) = (&self.lease.name, show_duration(left));
        self.context.notes.say(&format!("the lease {name} stays, and ends by itself in {left}: {why}"));
    }
}
