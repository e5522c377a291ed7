//! Starts the tokio runtimes and the threads of the program.

use std::{io, thread};

use host::{RUNTIME_HANDLES, RUNTIME_THREADS, ensure_handles, ensure_threads};
use tokio::runtime::{Builder, Runtime};

use crate::process::exit::{CommandError, CommandResult, Exit};
use crate::process::stop_signal::{Cancellation, StopSignal};

/// The size of tokio's blocking pool. It exceeds the connection limit, so that blocked requests can never starve a
/// health probe or an append.
const BLOCKING_THREADS_MAX: usize = 16 << 10;

/// Builds a multi-threaded runtime, whose tasks keep running while the caller blocks on something else.
pub fn multi_thread_runtime(threads: usize, name: &str) -> CommandResult<Runtime> {
    ensure_handles(RUNTIME_HANDLES).map_err(|error| runtime_error(&error))?;
    // Check first that enough threads can be started, because tokio panics if it cannot start one.
    ensure_threads(threads + RUNTIME_THREADS).map_err(|error| runtime_error(&error))?;
    let mut builder = Builder::new_multi_thread();
    builder
        .worker_threads(threads)
        .max_blocking_threads(BLOCKING_THREADS_MAX)
        .thread_name(name)
        .enable_all()
        .build()
        .map_err(|error| runtime_error(&error))
}

/// Builds the server's runtime, with one worker thread per core.
pub fn server_runtime() -> CommandResult<Runtime> {
    multi_thread_runtime(thread::available_parallelism().map_or(2, usize::from), "endpoint")
}

/// Builds a current-thread runtime, whose tasks run only during `block_on`.
pub fn current_thread_runtime() -> CommandResult<Runtime> {
    ensure_handles(RUNTIME_HANDLES).map_err(|error| runtime_error(&error))?;
    Builder::new_current_thread().enable_all().build().map_err(|error| runtime_error(&error))
}

/// Runs `work` until it finishes, a signal arrives, or `until` cancels it. Then shuts the runtime down without waiting
/// for requests in flight.
pub fn run_until_stopped(
    runtime: Runtime,
    until: Cancellation,
    work: impl Future<Output = CommandResult<Exit>>,
) -> CommandResult<Exit> {
    let result = runtime.block_on(async {
        let mut stop = StopSignal::listen_until(until)?;
        tokio::select! {
            result = work => result,
            exit = stop.received() => Ok(exit),
        }
    });
    runtime.shutdown_background();
    result
}

/// Spawns a detached thread.
pub fn spawn_detached(name: &str, work: impl FnOnce() + Send + 'static) -> CommandResult<()> {
    let thread = thread::Builder::new().name(name.to_owned()).spawn(work);
    thread.map(drop).map_err(|error| CommandError::io("starting a thread", &error))
}

fn runtime_error(error: &io::Error) -> CommandError {
    CommandError::io("starting the runtime", error)
}
