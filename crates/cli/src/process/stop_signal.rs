//! Async waiting for Ctrl-C, SIGTERM or cancellation, so that a command can shut down gracefully.

use std::future::pending;
use std::io;

use futures_util::future::select_all;
use rustix::process::Signal as Kind;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::watch;

use crate::process::exit::{CommandError, CommandResult, Exit};

/// A cancellation token for a command that runs inside `serve`. It fires when the sender of any of its channels is
/// dropped. The default token, for a standalone command, never fires.
#[derive(Debug, Clone, Default)]
pub struct Cancellation(Vec<watch::Receiver<()>>);

impl Cancellation {
    /// Returns a token that fires when the sender of any of `receivers` is dropped.
    pub fn on_close(receivers: impl Into<Vec<watch::Receiver<()>>>) -> Cancellation {
        Cancellation(receivers.into())
    }

    /// Returns whether this cancellation token can never fire, which means that the command runs in its own process and
    /// not inside `serve`.
    pub(crate) fn is_never(&self) -> bool {
        self.0.is_empty()
    }

    /// Waits until the token fires.
    pub async fn cancelled(&mut self) {
        if self.0.is_empty() {
            return pending().await;
        }
        let closures =
            self.0.iter_mut().map(|receiver| Box::pin(async { while receiver.changed().await.is_ok() {} }));
        select_all(closures).await;
    }
}

/// Listens for a set of Unix signals, from the moment it is created.
#[derive(Debug)]
pub struct Signals(Vec<(Kind, Signal)>);

impl Signals {
    /// Installs the signal handlers. Must be called within a tokio runtime.
    pub fn listen(kinds: &[Kind]) -> CommandResult<Signals> {
        let listen = |kind: &Kind| Ok((*kind, signal(SignalKind::from_raw(kind.as_raw()))?));
        let signals = kinds.iter().map(listen).collect::<io::Result<_>>();
        signals.map(Signals).map_err(|error| CommandError::io("listening for signals", &error))
    }

    /// Waits for the next signal, and returns its kind. Never returns if the set is empty.
    pub async fn received(&mut self) -> Kind {
        if self.0.is_empty() {
            return pending().await;
        }
        let next = self.0.iter_mut().map(|(kind, signals)| {
            Box::pin(async {
                signals.recv().await;
                *kind
            })
        });
        select_all(next).await.0
    }
}

/// Returns whether a signal usually comes from the keyboard: SIGINT or SIGQUIT.
pub fn is_keyboard_signal(kind: Kind) -> bool {
    kind == Kind::INT || kind == Kind::QUIT
}

/// Returns the exit code of a process that stops because of this signal.
pub fn exit_for_signal(kind: Kind) -> Exit {
    if is_keyboard_signal(kind) { Exit::Interrupted } else { Exit::Terminated }
}

/// Listens for Ctrl-C and SIGTERM, from the moment it is created.
#[derive(Debug)]
pub struct StopSignal {
    signals: Signals,
    cancellation: Cancellation,
}

impl StopSignal {
    /// Installs the signal handlers. Must be called within a tokio runtime.
    pub fn listen() -> CommandResult<StopSignal> {
        StopSignal::listen_until(Cancellation::default())
    }

    /// Like [`StopSignal::listen`], but also treats cancellation by `until` as a SIGTERM.
    pub fn listen_until(until: Cancellation) -> CommandResult<StopSignal> {
        Ok(StopSignal { signals: Signals::listen(&[Kind::INT, Kind::TERM])?, cancellation: until })
    }

    /// Waits for a signal, and returns its exit code.
    pub async fn received(&mut self) -> Exit {
        tokio::select! {
            kind = self.signals.received() => exit_for_signal(kind),
            () = self.cancellation.cancelled() => Exit::Terminated,
        }
    }
}

/// Waits until the sender of a watch channel is dropped, which signals shutdown.
pub async fn wait_closed(mut running: watch::Receiver<()>) {
    while running.changed().await.is_ok() {}
}
