//! Starts the tokio runtimes and the threads of the program.

use std::{io, thread};

use host::{RUNTIME_HANDLES, RUNTIME_THREADS, expect_handles, expect_threads};
use tokio::runtime::{Builder, Runtime};

use crate::process::exit::{Exit, Failure, Outcome};
use crate::process::stop_signal::{StopSignal, Until};

/// More than there can be connections, so that requests which wait never keep a probe or an append from its thread.
const WAITING_THREADS_MAX: usize = 16 << 10;

/// Returns a runtime with threads of its own, which work while the caller waits for something else.
pub(crate) fn runtime_with_threads(threads: usize, name: &str) -> Outcome<Runtime> {
    expect_handles(RUNTIME_HANDLES).map_err(|error| failed(&error))?;
    // Tokio panics if it cannot start a thread.
    expect_threads(threads + RUNTIME_THREADS).map_err(|error| failed(&error))?;
    let mut builder = Builder::new_multi_thread();
    builder
        .worker_threads(threads)
        .max_blocking_threads(WAITING_THREADS_MAX)
        .thread_name(name)
        .enable_all()
        .build()
        .map_err(|error| failed(&error))
}

/// Returns a runtime for many connections, with a thread for each core.
pub(crate) fn server_runtime() -> Outcome<Runtime> {
    runtime_with_threads(thread::available_parallelism().map_or(2, usize::from), "endpoint")
}

/// Returns a runtime that runs only while the caller waits for it.
pub(crate) fn runtime() -> Outcome<Runtime> {
    expect_handles(RUNTIME_HANDLES).map_err(|error| failed(&error))?;
    Builder::new_current_thread().enable_all().build().map_err(|error| failed(&error))
}

/// Runs `work` until it ends, a signal arrives, or `until` is over. Does not wait for requests that are still
/// open then.
pub(crate) fn run_until_stopped(
    runtime: Runtime,
    until: Until,
    work: impl Future<Output = Outcome<Exit>>,
) -> Outcome<Exit> {
    let ended = runtime.block_on(async {
        let mut stop = StopSignal::listen_until(until)?;
        tokio::select! {
            ended = work => ended,
            exit = stop.received() => Ok(exit),
        }
    });
    runtime.shutdown_background();
    ended
}

/// Runs work that may block on a thread of the runtime. `who` names it if it panics.
pub(crate) async fn in_thread<T: Send + 'static>(
    who: &str,
    work: impl FnOnce() -> T + Send + 'static,
) -> Outcome<T> {
    let ended = |error| Failure::new(Exit::Error, format!("{who} has ended: {error}"));
    tokio::task::spawn_blocking(work).await.map_err(ended)
}

/// Starts a thread that nobody waits for.
pub(crate) fn start_thread(name: &str, work: impl FnOnce() + Send + 'static) -> Outcome<()> {
    let thread = thread::Builder::new().name(name.to_owned()).spawn(work);
    thread.map(drop).map_err(|error| Failure::io("starting a thread", &error))
}

fn failed(error: &io::Error) -> Failure {
    Failure::io("starting the runtime", error)
}
