//! `StopSignal`: waits for ^C or SIGTERM.
//!
//! The code that waits for it can then end by itself, and keep what it has.

use std::future::pending;
use std::io;

use futures_util::future::select_all;
use rustix::process::Signal as Kind;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::watch;

use crate::process::exit::{Exit, Failure, Outcome};

/// Ends a command inside `serve` without a signal, when one of these senders is dropped. A command in a
/// process of its own has none.
#[derive(Debug, Clone, Default)]
pub(crate) struct Until(Vec<watch::Receiver<()>>);

impl Until {
    pub(crate) fn gone(senders: impl Into<Vec<watch::Receiver<()>>>) -> Until {
        Until(senders.into())
    }

    /// Returns whether the command has a process of its own.
    pub(crate) fn is_never(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) async fn over(&mut self) {
        if self.0.is_empty() {
            return pending().await;
        }
        let ends = self.0.iter_mut().map(|end| Box::pin(async { while end.changed().await.is_ok() {} }));
        select_all(ends).await;
    }
}

/// Listens for some kinds of signals from the moment it is created.
#[derive(Debug)]
pub(crate) struct Signals(Vec<(Kind, Signal)>);

impl Signals {
    /// Needs a tokio runtime around it.
    pub(crate) fn listen(kinds: &[Kind]) -> Outcome<Signals> {
        let listen = |kind: &Kind| Ok((*kind, signal(SignalKind::from_raw(kind.as_raw()))?));
        let signals = kinds.iter().map(listen).collect::<io::Result<_>>();
        signals.map(Signals).map_err(|error| Failure::io("listening for signals", &error))
    }

    pub(crate) async fn received(&mut self) -> Kind {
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

/// Returns whether a signal usually comes from a terminal.
pub(crate) fn is_of_terminals(kind: Kind) -> bool {
    kind == Kind::INT || kind == Kind::QUIT
}

/// Returns how this process ends after a signal.
pub(crate) fn exit_of(kind: Kind) -> Exit {
    if is_of_terminals(kind) { Exit::Interrupted } else { Exit::Terminated }
}

/// Listens for ^C and SIGTERM from the moment it is created.
#[derive(Debug)]
pub(crate) struct StopSignal {
    signals: Signals,
    until: Until,
}

impl StopSignal {
    /// Needs a tokio runtime around it.
    pub(crate) fn listen() -> Outcome<StopSignal> {
        StopSignal::listen_until(Until::default())
    }

    /// Like [`StopSignal::listen`], and also ends when `until` does.
    pub(crate) fn listen_until(until: Until) -> Outcome<StopSignal> {
        Ok(StopSignal { signals: Signals::listen(&[Kind::INT, Kind::TERM])?, until })
    }

    /// Waits for a signal, and returns its exit code.
    pub(crate) async fn received(&mut self) -> Exit {
        tokio::select! {
            kind = self.signals.received() => exit_of(kind),
            () = self.until.over() => Exit::Terminated,
        }
    }
}

/// Waits until the sender is dropped.
pub(crate) async fn end_of(mut running: watch::Receiver<()>) {
    while running.changed().await.is_ok() {}
}
