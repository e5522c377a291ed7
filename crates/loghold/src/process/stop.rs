//! Graceful shutdown for blocking, thread-based commands: on Ctrl-C, on SIGTERM, or when stdout is closed.
//!
//! After the first signal, the command stops by itself in a consistent state. A second signal exits the process
//! immediately.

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

/// A shared flag that is set when the command should stop. Cloning is cheap.
#[derive(Clone, Debug)]
pub(crate) struct Stop {
    exit: Arc<OnceLock<Exit>>,
    /// The runtime that listens for signals. It is shut down at the first signal.
    listening: Handle,
}

impl Stop {
    /// Starts listening for signals on a background thread, which calls `on_stop` at the first one.
    pub(crate) fn listen(on_stop: impl FnOnce(Exit) + Send + 'static) -> Outcome<Stop> {
        Stop::listen_to(pending(), Until::default(), on_stop)
    }

    /// Like [`Stop::listen`], but also stops when the reader of stdout exits. A command that follows a log would
    /// otherwise notice that only at its next write, and `tail -f | head` would hang until the next record.
    pub(crate) fn listen_beside_reader(on_stop: impl FnOnce(Exit) + Send + 'static) -> Outcome<Stop> {
        let (closed_sender, closed_receiver) = oneshot::channel();
        start_thread("reader", || wait_until_unread(closed_sender))?;
        let stdout_closed = async {
            if closed_receiver.await.is_err() {
                pending::<()>().await;
            }
        };
        Stop::listen_to(stdout_closed, Until::default(), on_stop)
    }

    fn listen_to(
        stdout_closed: impl Future<Output = ()> + Send + 'static,
        until: Until,
        on_stop: impl FnOnce(Exit) + Send + 'static,
    ) -> Outcome<Stop> {
        let is_standalone = until.is_never();
        let listening = runtime()?;
        let mut signals = listening.block_on(async { StopSignal::listen_until(until) })?;
        let stop = Stop { exit: Arc::default(), listening: listening.handle().clone() };
        let shared_exit = Arc::clone(&stop.exit);
        let wait = move || {
            let exit = listening.block_on(async {
                tokio::select! {
                    biased;
                    exit = signals.received() => exit,
                    () = stdout_closed => Exit::PipeClosed,
                }
            });
            // Only this thread sets the exit code, and only once. The order matters: dropping the runtime wakes the
            // callers of `exit_by_now`, which must find the code set, and `on_stop` comes last because it may wait for
            // such a caller.
            let _is_first = shared_exit.set(exit);
            drop(listening);
            on_stop(exit);
            if is_standalone && let Ok(listening) = runtime() {
                let second_exit = listening.block_on(signals.received());
                std::process::exit(second_exit as i32);
            }
        };
        start_thread("signals", wait)?;
        Ok(stop)
    }

    /// Returns the exit code for the signal, if one has arrived.
    pub(crate) fn exit(&self) -> Option<Exit> {
        self.exit.get().copied()
    }

    /// Like [`Stop::exit`], but first lets the listener process any signal that has already been delivered.
    pub(crate) fn exit_by_now(&self) -> Option<Exit> {
        // Tokio polls for signals before it resumes a task that has yielded. If a signal is pending, the task is
        // cancelled when the runtime shuts down.
        let barrier = self.listening.spawn(yield_now());
        drop(self.listening.block_on(barrier));
        self.exit()
    }
}

/// Blocks until the reader of stdout has closed it, and then notifies `closed`. Never returns if stdout is a file.
fn wait_until_unread(closed: oneshot::Sender<()>) {
    let stdout = io::stdout();
    let mut watched = [PollFd::new(&stdout, PollFlags::empty())];
    while let Err(Errno::INTR) = poll(&mut watched, None) {}
    if watched.iter().any(|stdout| stdout.revents().intersects(PollFlags::ERR | PollFlags::HUP)) {
        let _is_received = closed.send(());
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
