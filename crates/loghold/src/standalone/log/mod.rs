//! `loghold log`: the commands that work directly on a single log directory.

mod append;
mod append_remote;
mod backup;
mod check;
pub(crate) mod client;
mod consumers;
mod doctor;
mod import;
mod ls;
mod read;
mod records_in;
pub(crate) mod records_out;
#[cfg(feature = "nats")]
mod relay;
mod repair;
mod retention;
mod size_limit;
mod tail;
pub(crate) mod trim;
pub(crate) mod truncate;

use std::path::{Path, PathBuf};

use api::reports::served_log::RECORD_BYTES_MAX;
use cli::args::OutputFormat;
use cli::args::log::{LogArguments, LogCommand, ParametersArguments};
use cli::args::settings::Settings;
use cli::process::exit::{CommandError, CommandResult, Exit};
use cli::terminal::notes::Notes;
use host::Disk;
use rtrans::{Create, Error, Log, Options, Reader};

use crate::standalone::log::client::LogClient;

/// The settings that all `loghold log` subcommands share.
#[derive(Debug)]
pub(crate) struct LogContext {
    pub(crate) format: OutputFormat,
    pub(crate) notes: Notes,
    log: Option<PathBuf>,
}

impl LogContext {
    /// The log's directory.
    fn dir(&self) -> CommandResult<&Path> {
        self.log
            .as_deref()
            .filter(|dir| !dir.as_os_str().is_empty())
            .ok_or_else(|| CommandError::usage("no log is given").hint("give --log DIR, or set LOGHOLD_LOG"))
    }

    /// Opens the log for reading. Another process may be writing it.
    fn reader(&self) -> CommandResult<Reader> {
        Reader::open(self.dir()?).map_err(open_existing_error)
    }

    /// Opens the directory of an existing log.
    fn disk(&self) -> CommandResult<Disk> {
        let dir = self.dir()?;
        // Report "not a log" only if the path can be inspected. Otherwise `Disk::open` reports the real I/O error.
        if !dir.is_dir() && dir.try_exists().is_ok() {
            return Err(Error::NotALog { path: dir.to_owned() }.into());
        }
        Disk::open(dir).map_err(|error| CommandError::from(Error::from(error)))
    }

    /// Returns a client for the server that has this log open, if there is one.
    fn find_server(&self) -> CommandResult<Option<LogClient>> {
        LogClient::find(self.dir()?)
    }

    /// Opens the log for writing, and reports what its recovery found.
    fn writer(&self, options: &Options) -> CommandResult<Log> {
        self.open(options, Log::open)
    }

    /// Like [`LogContext::writer`], but `open` chooses between `Log::open` and `Log::open_follower`.
    fn open<'a>(
        &'a self,
        options: &Options,
        open: fn(&'a Path, Options) -> Result<Log, Error>,
    ) -> CommandResult<Log> {
        let dir = self.dir()?;
        // If the log does not exist and must not be created, fail through the read-only open. Opening for writing takes
        // the lock first, which would leave a lock file in a directory that has no log.
        let is_new = matches!(dir.join("metadata").try_exists(), Ok(false));
        if options.create == Create::Never && is_new {
            self.reader()?;
        }
        let opened = open(dir, Options { record_bytes_max: RECORD_BYTES_MAX, ..options.clone() });
        let has_parameters = options.parameters.is_some();
        let log =
            opened.map_err(|error| if has_parameters { error.into() } else { open_existing_error(error) })?;
        if is_new && matches!(self.disk()?.keeps_names(), Ok(false)) {
            self.notes.note(
                "the log's file system does not support fsync on directories: a power failure may lose new \
                 log files",
            );
        }
        let recovery = log.recovery();
        if !recovery.is_clean() {
            self.notes.note(&recovery.to_string());
        }
        if !recovery.damaged.is_empty() {
            self.notes.note("corrupt records cannot be read, but all others can: see `loghold log check`");
        }
        Ok(log)
    }
}

/// Converts an error from opening an existing log. The user gave no parameters, so invalid ones mean that the log's
/// metadata file is corrupt.
fn open_existing_error(error: Error) -> CommandError {
    match error {
        Error::BadParameters { .. } => {
            CommandError::new(Exit::Corrupt, format!("the log's parameters are corrupt: {error}"))
                .hint("`loghold log repair` can often recover the parameters")
        }
        other => other.into(),
    }
}

/// Options for a log that may have to be created.
fn open_options(create: bool, parameters: &ParametersArguments) -> CommandResult<Options> {
    let parameters = parameters.explicit();
    if !create && parameters.is_some() {
        return Err(CommandError::usage("log parameters can only be given when a log is created")
            .hint("add --create"));
    }
    let create = if create { Create::IfMissing } else { Create::Never };
    Ok(Options { parameters, create, ..Options::default() })
}

pub(crate) fn run(arguments: LogArguments, settings: &Settings) -> CommandResult<Exit> {
    let context = LogContext { format: settings.format, notes: Notes::new(settings), log: arguments.log };
    match arguments.command {
        LogCommand::Init(arguments) => ls::init(&context, &arguments),
        LogCommand::Append(arguments) => append::run(&context, arguments),
        LogCommand::Read(arguments) => read::run(&context, &arguments),
        LogCommand::Tail(arguments) => tail::run(&context, &arguments),
        LogCommand::Ls => ls::run(&context),
        LogCommand::Consumers { command } => consumers::run(&context, command),
        LogCommand::Commit { consumer, id } => consumers::commit(&context, &consumer, id),
        LogCommand::Truncate(arguments) => truncate::run(&context, arguments),
        LogCommand::Trim(arguments) => trim::run(&context, &arguments),
        LogCommand::Check { rate } => check::run(&context, rate),
        LogCommand::Repair(arguments) => repair::run(&context, &arguments),
        LogCommand::Import(arguments) => import::run(&context, &arguments),
        LogCommand::Backup { to } => backup::run(&context, &to),
        #[cfg(feature = "nats")]
        LogCommand::Relay(arguments) => relay::run(&context, &arguments, settings),
        #[cfg(feature = "nats")]
        LogCommand::Replica(arguments) => relay::replica(&context, &arguments, settings),
        #[cfg(feature = "nats")]
        LogCommand::TakeOver(arguments) => relay::fail_over(&context, &arguments, settings),
        LogCommand::Doctor { dir } => doctor::run(&context, dir.as_deref()),
    }
}
