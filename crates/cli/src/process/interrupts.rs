//! Ctrl-C for a command that also uses the line editor.
//!
//! The editor owns the handlers of SIGINT and SIGWINCH while it exists, so [`super::stop_signal`] cannot be used. Those
//! handlers write to a pipe that is only read during editing: an old SIGINT would clear a later input, and a few hundred
//! resizes during a query would fill the pipe and block. Therefore both signals are masked. A thread takes SIGINT with
//! `sigwait`, and SIGWINCH is unmasked only during editing. That thread also takes SIGTERM, which would otherwise leave
//! the terminal in the editor's raw mode.

use std::io::{IsTerminal, stdin, stdout};

use nix::sys::signal::{SigSet, Signal, raise};
use rustix::process::getpgrp;
use rustix::termios::{OptionalActions, Termios, tcgetattr, tcgetpgrp, tcsetattr};
use tokio::sync::watch;

use crate::process::exit::{CommandError, CommandResult};
use crate::process::runtime::spawn_detached;

const DISABLE_BRACKETED_PASTE: &[u8] = b"\x1b[?2004l";

/// Listens for SIGINT, from the moment it is created.
#[derive(Debug)]
pub struct Interrupts(watch::Receiver<()>);

impl Interrupts {
    /// Must be called before any other thread starts, because threads inherit the signal mask.
    pub fn listen() -> CommandResult<Interrupts> {
        let awaited = Signal::SIGINT | Signal::SIGTERM;
        (awaited | Signal::SIGWINCH).thread_block().map_err(mask_error)?;
        let modes = tcgetattr(stdin()).ok();
        let (sender, receiver) = watch::channel(());
        spawn_detached("signals", move || {
            while let Ok(signal) = awaited.wait() {
                if signal == Signal::SIGTERM {
                    terminate(modes.as_ref());
                } else {
                    sender.send_replace(());
                }
            }
        })?;
        Ok(Interrupts(receiver))
    }

    /// Forgets the signals that have arrived so far.
    pub fn clear(&mut self) {
        self.0.mark_unchanged();
    }

    /// Runs `work`. If a signal arrives first, drops it and returns `None`.
    pub async fn run<T>(&mut self, work: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            Ok(()) = self.0.changed() => None,
            result = work => Some(result),
        }
    }
}

/// Restores the terminal's `modes`, and lets SIGTERM end the process.
fn terminate(modes: Option<&Termios>) {
    // In the background the terminal belongs to the shell, and a change would stop this process.
    if let Some(modes) = modes
        && tcgetpgrp(stdin()) == Ok(getpgrp())
    {
        let is_editing = tcgetattr(stdin()).is_ok_and(|current| current.local_modes != modes.local_modes);
        let _ignored = tcsetattr(stdin(), OptionalActions::Now, modes);
        if is_editing && stdout().is_terminal() {
            // This bypasses the lock of stdout, which another thread may hold.
            let _ignored = rustix::io::write(stdout(), DISABLE_BRACKETED_PASTE);
        }
    }
    let _ignored = SigSet::from(Signal::SIGTERM).thread_unblock().and_then(|()| raise(Signal::SIGTERM));
}

/// Runs `edit` with SIGWINCH unmasked, so that the line editor notices when the terminal is resized.
pub fn with_resize_signal<T>(edit: impl FnOnce() -> T) -> CommandResult<T> {
    let resize = SigSet::from(Signal::SIGWINCH);
    resize.thread_unblock().map_err(mask_error)?;
    let result = edit();
    resize.thread_block().map_err(mask_error)?;
    Ok(result)
}

fn mask_error(error: nix::Error) -> CommandError {
    CommandError::io("listening for signals", &error.into())
}
