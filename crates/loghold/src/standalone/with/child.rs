//! The child process of `loghold with`, and signal forwarding to it.
//!
//! The child decides how to react to a signal, and its exit code becomes that of `loghold with`.

use std::io::{self, IsTerminal};
use std::os::unix::process::ExitStatusExt;

use cli::process::exit::{CommandError, CommandResult, Exit};
use cli::process::stop_signal::is_keyboard_signal;
use rustix::process::{Pid, Signal, kill_process};
use tokio::process::Command;

/// The signals with which a user or a service manager terminates a process.
pub(crate) const TERMINATION_SIGNALS: [Signal; 4] = [Signal::INT, Signal::TERM, Signal::HUP, Signal::QUIT];

/// The running command.
#[derive(Debug)]
pub(crate) struct Child {
    child: tokio::process::Child,
    name: String,
}

impl Child {
    /// Starts a command. If it cannot be run, the exit code is the one that shells use.
    pub(crate) fn spawn(mut command: Command) -> CommandResult<Child> {
        let name = command.as_std().get_program().display().to_string();
        let child = command.spawn().map_err(|error| {
            let is_absent = error.kind() == io::ErrorKind::NotFound;
            let exit = if is_absent { Exit::NoCommand } else { Exit::NotRunnable };
            CommandError::new(exit, format!("running {name}: {error}"))
        })?;
        Ok(Child { child, name })
    }

    /// Waits for the child to exit. Returns its exit code, or 128 plus the number of the signal that killed it, as
    /// shells do.
    pub(crate) async fn wait(&mut self) -> CommandResult<u8> {
        let waited = self.child.wait().await;
        let status =
            waited.map_err(|error| CommandError::io(format!("waiting for {}", self.name), &error))?;
        let code = status.code().unwrap_or_else(|| 128 + status.signal().unwrap_or_default());
        Ok(u8::try_from(code).unwrap_or(u8::MAX))
    }

    pub(crate) fn forward_signal(&self, signal: Signal) {
        // A terminal sends its signals to the whole foreground process group, so the child has already received them.
        let already_delivered = is_keyboard_signal(signal) && io::stdin().is_terminal();
        let pid = self.child.id().and_then(|pid| i32::try_from(pid).ok()).and_then(Pid::from_raw);
        if let Some(pid) = pid
            && !already_delivered
        {
            // Ignore the error: the child may have just exited.
            kill_process(pid, signal).unwrap_or_default();
        }
    }
}
