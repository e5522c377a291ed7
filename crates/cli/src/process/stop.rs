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

use crate::process::exit::{CommandResult, Exit};
use crate::process::runtime::{current_thread_runtime, spawn_detached};
use crate::process::stop_signal::{Cancellation, StopSignal};

/// A shared flag that is set when the command should stop. Cloning is cheap.
#[derive(Clone, Debug)]
pub struct StopFlag {
    exit: Arc<OnceLock<Exit>>,
    /// The runtime that listens for signals. It is shut down at the first signal.
    signal_runtime: Handle,
}

impl StopFlag {
    /// Starts listening for signals on a background thread, which calls `on_stop` at the first one.
    pub fn listen(on_stop: impl FnOnce(Exit) + Send + 'static) -> CommandResult<StopFlag> {
        StopFlag::listen_to(pending(), Cancellation::default(), on_stop)
    }

    /// Like [`StopFlag::listen`], but also stops when the reader of stdout exits. A command that follows a log would
    /// otherwise notice that only at its next write, and `tail -f | head` would hang until the next record.
    pub fn listen_with_stdout(on_stop: impl FnOnce(Exit) + Send + 'static) -> CommandResult<StopFlag> {
        let (closed_sender, closed_receiver) = oneshot::channel();
        spawn_detached("reader", || wait_for_stdout_close(closed_sender))?;
        let stdout_closed = async {
            if closed_receiver.await.is_err() {
                pending::<()>().await;
            }
        };
        StopFlag::listen_to(stdout_closed, Cancellation::default(), on_stop)
    }

    fn listen_to(
        stdout_closed: impl Future<Output = ()> + Send + 'static,
        until: Cancellation,
        on_stop: impl FnOnce(Exit) + Send + 'static,
    ) -> CommandResult<StopFlag> {
        let is_standalone = until.is_never();
        let listening = current_thread_runtime()?;
        let mut signals = listening.block_on(async { StopSignal::listen_until(until) })?;
        let stop = StopFlag { exit: Arc::default(), signal_runtime: listening.handle().clone() };
        let shared_exit = Arc::clone(&stop.exit);
        let wait = move || {
            let exit = listening.block_on(async {
                tokio::select! {
                    biased;
                    exit = signals.received() => exit,
                    () = stdout_closed => Exit::PipeClosed,
                }
            });
            // Only this signal thread sets the exit code, and only once. The order matters: dropping the runtime wakes
            // the callers of `poll_exit`, which must find the code set, and `on_stop` comes last because it may wait
            // for such a caller.
            let _is_first = shared_exit.set(exit);
            drop(listening);
            on_stop(exit);
            if is_standalone && let Ok(listening) = current_thread_runtime() {
                let second_exit = listening.block_on(signals.received());
                std::process::exit(second_exit as i32);
            }
        };
        spawn_detached("signals", wait)?;
        Ok(stop)
    }

    /// Returns the exit code to stop with, if a signal or a closed stdout has requested a stop.
    pub fn exit(&self) -> Option<Exit> {
        self.exit.get().copied()
    }

    /// Like [`StopFlag::exit`], but first lets the listener process any signal that has already been delivered.
    pub fn poll_exit(&self) -> Option<Exit> {
        // A task that yields once acts as a barrier, because tokio polls for signals before it resumes the task. If a
        // signal is pending, the listener sets the exit code and shuts the runtime down, which cancels the task.
        let barrier = self.signal_runtime.spawn(yield_now());
        drop(self.signal_runtime.block_on(barrier));
        self.exit()
    }
}

/// Blocks until the reader of stdout has closed it, and then notifies `closed`. Never returns if stdout is a file.
fn wait_for_stdout_close(closed: oneshot::Sender<()>) {
    let stdout = io::stdout();
    let mut watched = [PollFd::new(&stdout, PollFlags::HUP)];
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
    fn polling_while_the_signal_arrives_does_not_hang() {
        for _ in 0..2_000 {
            let (sender, end) = watch::channel(());
            let stop = StopFlag::listen_to(pending(), Cancellation::on_close([end]), |_| {}).unwrap();
            thread::scope(|scope| {
                scope.spawn(|| while stop.poll_exit().is_none() {});
                drop(sender);
            });
        }
    }
}
