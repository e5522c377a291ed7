//! `Stop`: tells commands with threads of their own to end, on ^C, on SIGTERM, or when nobody reads their
//! output any more.
//!
//! After the first signal, a command ends by itself, in a consistent state. The second signal ends the
//! process.

use std::future::pending;
use std::io;
use std::sync::{Arc, OnceLock};

use rustix::event::{PollFd, PollFlags, poll};
use rustix::io::Errno;
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::task::yield_now;

use crate::process::exit::{Exit, Outcome};
use crate::process::runtime::{runtime, start_thread};
use crate::process::stop_signal::{StopSignal, Until};

/// Whether a signal has arrived. Cloning is cheap, and all clones know it.
#[derive(Clone, Debug)]
pub(crate) struct Stop {
    exit: Arc<OnceLock<Exit>>,
    /// The runtime that listens. It ends with the first signal.
    listening: Handle,
}

impl Stop {
    /// Listens from now on, and calls `act` when a signal arrives.
    pub(crate) fn listen(act: impl FnOnce(Exit) + Send + 'static) -> Outcome<Stop> {
        Stop::listen_to(pending(), Until::default(), act)
    }

    /// Like [`Stop::listen`], but also stops when nobody reads stdout any more. This is for commands that
    /// only print what arrives. Otherwise they would notice it only when they print, and `tail -f | head`
    /// would run until the next record.
    pub(crate) fn listen_beside_reader(act: impl FnOnce(Exit) + Send + 'static) -> Outcome<Stop> {
        let (gone, heard) = oneshot::channel();
        start_thread("reader", || wait_until_unread(gone))?;
        let unread = async {
            if heard.await.is_err() {
                pending::<()>().await;
            }
        };
        Stop::listen_to(unread, Until::default(), act)
    }

    fn listen_to(
        unread: impl Future<Output = ()> + Send + 'static,
        until: Until,
        act: impl FnOnce(Exit) + Send + 'static,
    ) -> Outcome<Stop> {
        let has_process = until.is_never();
        let listening = runtime()?;
        let mut signals = listening.block_on(async { StopSignal::listen_until(until) })?;
        let stop = Stop { exit: Arc::default(), listening: listening.handle().clone() };
        let told = Arc::clone(&stop.exit);
        let wait = move || {
            let exit = listening.block_on(async {
                tokio::select! {
                    biased;
                    exit = signals.received() => exit,
                    () = unread => Exit::PipeClosed,
                }
            });
            // Only this thread sets the exit code, and only once. It does so before it ends the runtime, and with
            // it the questions of `exit_by_now`: `act` may wait for the thread that asks.
            let _is_first = told.set(exit);
            drop(listening);
            act(exit);
            if has_process && let Ok(listening) = runtime() {
                let again = listening.block_on(signals.received());
                std::process::exit(again as i32);
            }
        };
        start_thread("signals", wait)?;
        Ok(stop)
    }

    /// Returns the exit code for the signal, if one has arrived.
    pub(crate) fn exit(&self) -> Option<Exit> {
        self.exit.get().copied()
    }

    /// Like [`Stop::exit`], but first waits until a signal that has already arrived is noticed.
    pub(crate) fn exit_by_now(&self) -> Option<Exit> {
        // The runtime looks for signals before it continues a task that has yielded. If there is one, the task
        // ends with the runtime.
        let looked = self.listening.spawn(yield_now());
        drop(self.listening.block_on(looked));
        self.exit()
    }
}

/// Waits until the other end of stdout is closed. If stdout is a file, that never happens.
fn wait_until_unread(gone: oneshot::Sender<()>) {
    let stdout = io::stdout();
    let mut watched = [PollFd::new(&stdout, PollFlags::empty())];
    while let Err(Errno::INTR) = poll(&mut watched, None) {}
    if watched.iter().any(|stdout| stdout.revents().intersects(PollFlags::ERR | PollFlags::HUP)) {
        let _is_heard = gone.send(());
    }
}

#[cfg(test)]
mod tests {
    use std::thread;

    use tokio::sync::watch;

    use super::*;

    #[test]
    fn a_question_that_is_asked_while_the_signal_arrives_is_answered() {
        for _ in 0..2_000 {
            let (sender, end) = watch::channel(());
            let stop = Stop::listen_to(pending(), Until::gone([end]), |_| {}).unwrap();
            thread::scope(|scope| {
                scope.spawn(|| while stop.exit_by_now().is_none() {});
                drop(sender);
            });
        }
    }
}
