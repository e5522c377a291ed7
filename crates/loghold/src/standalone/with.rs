//! `loghold with`: runs a command while a lease protects the chunk files that it reads from deletion.
//!
//! The data directory is not locked while the command runs, so other processes can use it.

mod child;

use std::future::pending;
use std::process::ExitCode;
use std::time::{Duration, UNIX_EPOCH};

use api::chunk_operations::acquire_lease::AcquireLeaseOperation;
use api::chunk_operations::context::Context;
use api::chunk_operations::file_list::FileList;
use api::chunk_operations::lease::{AcquiredLease, LeaseReport};
use api::chunk_operations::operation::Operation;
use api::chunk_operations::selection::{FileReport, generate_lease_name, sanitize_owner};
use cli::args::lease::{
    LeaseBreakArguments, LeaseCommand, LeaseNewArguments, LeaseRenewArguments, WithArguments,
};
use cli::args::settings::Settings;
use cli::process::exit::{CommandError, CommandResult, Exit};
use cli::process::runtime::current_thread_runtime;
use cli::process::stop_signal::{Signals, exit_for_signal};
use cli::terminal::notes::{Notes, WarningDeduplicator};
use data_manager::DataManagerImpl;
use host::Clock;
use quantity::show_duration;
use rustix::process::Signal;
use tokio::process::Command;
use tokio::time::{sleep, timeout};

use crate::standalone::with::child::{Child, TERMINATION_SIGNALS};

/// How long to wait for the data directory's lock in order to release the lease. After that, the lease is left to
/// expire.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(10);

/// The delay between attempts to lock the data directory.
const LOCK_RETRY_DELAY: Duration = Duration::from_millis(25);

/// How often the lease is renewed in its lifetime, so that two renewals may fail.
const RENEWALS_PER_LIFETIME: u32 = 3;

/// The minimum lease duration. It leaves time for a renewal to wait for the data directory's lock.
const LIFETIME_MIN: Duration = Duration::from_secs(3);

pub(crate) fn run(arguments: &WithArguments, settings: &Settings) -> CommandResult<ExitCode> {
    if arguments.lease < LIFETIME_MIN {
        return Err(CommandError::usage(format!("--lease must be at least {}", show_duration(LIFETIME_MIN))));
    }
    let context = Context::new(settings.clone());
    let runtime = current_thread_runtime()?;
    runtime.block_on(async {
        // Handle signals from here on, so that they cannot kill this process before the lease is released.
        let mut signals = Signals::listen(&TERMINATION_SIGNALS)?;
        let taken = acquire_lease(&context, arguments, &mut signals).await?;
        let mut holder = LeaseHolder { context, lease: taken.lease, lifetime: arguments.lease };
        let result = holder.run_command(arguments, &taken.files, &mut signals).await;
        holder.release(&mut signals).await;
        result
    })
}

/// Acquires the lease that protects the command's chunk files from deletion. Waits up to `--wait` while another process
/// has locked the data directory.
async fn acquire_lease(
    context: &Context,
    arguments: &WithArguments,
    signals: &mut Signals,
) -> CommandResult<AcquiredLease> {
    let command: Vec<_> = arguments.command.iter().map(|word| word.to_string_lossy()).collect();
    let lease = LeaseNewArguments {
        dataset: arguments.dataset.clone(),
        blocks: arguments.blocks.clone(),
        name: Some(generate_lease_name("with")),
        owner: sanitize_owner(&format!("pid {}: {}", std::process::id(), command.join(" "))),
        lifetime: arguments.lease,
        allow_gaps: arguments.allow_gaps,
    };
    let operation = AcquireLeaseOperation { lease, tables: arguments.table.clone() };
    let signal = async || signals.received().await;
    let taken = run_operation(context, Context::open_manager, operation, arguments.wait, signal).await;
    taken.map_err(|failure| match failure.exit {
        Exit::Locked => failure.hint("add `--wait 1m` to wait for the lock"),
        _ => failure,
    })
}

/// Runs one operation on the data manager, directly or through the server that has it open. While another process has
/// locked the data directory, retries until `lock_timeout` has passed or a signal arrives.
async fn run_operation<O>(
    context: &Context,
    open: fn(&Context) -> CommandResult<DataManagerImpl>,
    operation: O,
    lock_timeout: Duration,
    mut signal: impl AsyncFnMut() -> Signal,
) -> CommandResult<O::Report>
where
    O: Operation + Clone + Send + 'static,
    O::Report: Send,
{
    let clock = Clock::system();
    let deadline = clock.monotonic().saturating_add(lock_timeout);
    loop {
        let context = context.clone();
        let operation = operation.clone();
        let attempt = streams::blocking(move || {
            let access = context.access(open)?;
            let report = access.run(&operation);
            access.close();
            report
        });
        match attempt.await {
            Err(failure) if failure.exit == Exit::Locked && clock.monotonic() < deadline => {
                if let Ok(signal) = timeout(LOCK_RETRY_DELAY, signal()).await {
                    return Err(CommandError::new(
                        exit_for_signal(signal),
                        "stopped before the command was run",
                    ));
                }
            }
            report => return report,
        }
    }
}

/// Renews and releases the lease that protects the child command's chunk files from deletion.
struct LeaseHolder {
    context: Context,
    lease: LeaseReport,
    lifetime: Duration,
}

impl LeaseHolder {
    /// Runs the command, and renews the lease until the command exits.
    async fn run_command(
        &mut self,
        arguments: &WithArguments,
        files: &[FileReport],
        signals: &mut Signals,
    ) -> CommandResult<ExitCode> {
        let data_dirs = self.context.settings.data_dirs();
        let data_dir = data_dirs.first().ok_or_else(|| CommandError::usage("no data directory is given"))?;
        let list = FileList::write(data_dir, &self.lease.name, files)?;

        let (program, program_arguments) =
            arguments.command.split_first().ok_or_else(|| CommandError::usage("no command is given"))?;
        let mut command = Command::new(program);
        command
            .args(program_arguments)
            .env("LOGHOLD_LEASE", &self.lease.name)
            .env("LOGHOLD_FILES_JSON", list.path());
        if let Ok(data_dirs) = std::env::join_paths(data_dirs) {
            command.env("LOGHOLD_DATA_DIR", data_dirs);
        }
        if let Some(lines) = &list.lines {
            command.env("LOGHOLD_FILES", lines);
        } else {
            // The child must not see a `LOGHOLD_FILES` that an enclosing `loghold with` has set for its own lease.
            command.env_remove("LOGHOLD_FILES");
            let reason = "the list of files is too long for LOGHOLD_FILES, or has a path with a line break";
            self.context.notes.note(&format!("{reason}: read the list in LOGHOLD_FILES_JSON"));
        }

        let mut child = Child::spawn(command)?;
        let renewal = self.renew_forever();
        tokio::pin!(renewal);
        loop {
            tokio::select! {
                result = child.wait() => return result.map(ExitCode::from),
                signal = signals.received() => child.forward_signal(signal),
                () = &mut renewal => {}
            }
        }
    }

    /// Renews the lease [`RENEWALS_PER_LIFETIME`] times in its lifetime. Never returns.
    async fn renew_forever(&mut self) {
        let interval = self.lifetime / RENEWALS_PER_LIFETIME;
        let mut last_problem = WarningDeduplicator::default();
        loop {
            sleep(interval).await;
            let arguments = LeaseRenewArguments { name: self.lease.name.clone(), lifetime: self.lifetime };
            let problem = match self.run_lease_command(&LeaseCommand::Renew(arguments), interval).await {
                Ok(renewed) => {
                    self.lease = renewed;
                    None
                }
                Err(failure) if failure.exit == Exit::NotFound => {
                    let message = failure.message;
                    self.context
                        .notes
                        .note(&format!("{message}; the files that the command reads may be deleted"));
                    // The lease is gone, so stop renewing it, and let the child keep running.
                    return pending().await;
                }
                Err(failure) => {
                    let name = &self.lease.name;
                    let reason = failure.message;
                    Some(format!("the lease {name} could not be renewed yet: {reason}"))
                }
            };
            last_problem.report(&self.context.notes, problem);
        }
    }

    /// Renews or breaks the lease, waiting up to `lock_timeout` for the data directory's lock.
    async fn run_lease_command(
        &self,
        command: &LeaseCommand,
        lock_timeout: Duration,
    ) -> CommandResult<LeaseReport> {
        let context = Context { notes: Notes::quiet(), ..self.context.clone() };
        // `open_or_create` skips the check that the data directory belongs to a data manager. That check passed when
        // the lease was acquired, and repeating it gives other processes time to lock the directory.
        let mut reports =
            run_operation(&context, Context::open_or_create, command.clone(), lock_timeout, pending).await?;
        reports.pop().ok_or_else(|| CommandError::new(Exit::NotFound, "the lease no longer exists"))
    }

    /// Releases the lease, unless the data directory stays locked for too long or a signal arrives.
    async fn release(&self, signals: &mut Signals) {
        let command = LeaseCommand::Break(LeaseBreakArguments { names: vec![self.lease.name.clone()] });
        let released = tokio::select! {
            released = self.run_lease_command(&command, RELEASE_TIMEOUT) => released,
            _ = signals.received() => return self.warn_not_released("stopped"),
        };
        match released {
            // A missing lease needs no message: either a failed renewal has reported it, or the lease was broken just
            // now, too late to affect the command.
            Err(failure) if failure.exit != Exit::NotFound => self.warn_not_released(&failure.message),
            _ => {}
        }
    }

    fn warn_not_released(&self, reason: &str) {
        let expires = UNIX_EPOCH + Duration::from_millis(self.lease.expires_unix_ms);
        let remaining = expires.duration_since(Clock::system().wall()).unwrap_or_default();
        let name = &self.lease.name;
        let remaining = show_duration(remaining);
        self.context
            .notes
            .note(&format!("cannot release the lease {name}, which expires in {remaining}: {reason}"));
    }
}
