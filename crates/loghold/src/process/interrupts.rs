//! Ctrl-C for a command that also uses the line editor.
//!
//! The editor owns the handlers of SIGINT and SIGWINCH while it exists, so [`super::stop_signal`] cannot be used. Those
//! handlers write to a pipe that is only read during editing: an old SIGINT would clear a later input, and a few hundred
//! resizes during a query would fill the pipe and block. Therefore both signals are masked. A thread takes SIGINT with
//! `sigwait`, and SIGWINCH is unmasked only during editing.

use nix::sys::signal::{SigSet, Signal};
use tokio::sync::watch;

use crate::process::exit::{CommandError, CommandResult};
use crate::process::runtime::spawn_detached;

/// Listens for SIGINT, from the moment it is created.
#[derive(Debug)]
pub(crate) struct Interrupts(watch::Receiver<()>);

impl Interrupts {
    /// Must be called before any other thread starts, because threads inherit the signal mask.
    pub(crate) fn listen() -> CommandResult<Interrupts> {
        (Signal::SIGINT | Signal::SIGWINCH).thread_block().map_err(mask_error)?;
        let (sender, receiver) = watch::channel(());
        spawn_detached("signals", move || {
            while SigSet::from(Signal::SIGINT).wait().is_ok() {
                sender.send_replace(());
            }
        })?;
        Ok(Interrupts(receiver))
    }

    /// Forgets the signals that have arrived so far.
    pub(crate) fn clear(&mut self) {
        self.0.mark_unchanged();
    }

    /// Runs `work`. If a signal arrives first, drops it and returns `None`.
    pub(crate) async fn run<T>(&mut self, work: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            Ok(()) = self.0.changed() => None,
            result = work => Some(result),
        }
    }
}

/// Runs `edit` with SIGWINCH unmasked, so that the line editor notices when the terminal is resized.
pub(crate) fn with_resize_signal<T>(edit: impl FnOnce() -> T) -> CommandResult<T> {
    let resize = SigSet::from(Signal::SIGWINCH);
    resize.thread_unblock().map_err(mask_error)?;
    let result = edit();
    resize.thread_block().map_err(mask_error)?;
    Ok(result)
}

fn mask_error(error: nix::Error) -> CommandError {
    CommandError::io("listening for signals", &error.into())
}
