//! The engine answers SQL with `DataFusion`. A query can take any amount of memory, time or stack, so the engine is a process of
//! its own, which the kernel limits and the daemon may kill.
//!
//! | module | job |
//! |---|---|
//! | `confine` | gives up files, sockets and memory |
//! | `threads` | gives up a core when the daemon asks for it |
//! | `link` | the pipes to the daemon, from which all tables and bytes come |
//! | `table/` | those tables as `DataFusion` reads them |
//! | `dialect/` | turns SQL as people write it for `DuckDB` into SQL that `DataFusion` knows |
//! | `plan`, `fault/` | from a statement to a plan, and from an error to a sentence with a place |
//!
//! Whatever runs for each row belongs in `engine_rows`, because this crate is never optimised.

mod confine;
mod dialect;
mod fault;
mod link;
mod plan;
mod session;
mod table;
mod threads;

use std::io;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use engine_rows::Writer;
use futures_util::{FutureExt, TryStreamExt};
use query_wire::Query;

use crate::link::{Link, Pipes};
use crate::session::Session;
use crate::threads::Threads;

/// Each thread's stack counts as memory of the process, and each one reads a file of its own.
const BYTES_FOR_A_THREAD: u64 = 128 << 20;
const STACK_BYTES: usize = 4 << 20;

/// Answers the queries on stdin, one at a time, until it is closed. The process must have no other thread yet.
///
/// # Errors
/// The limits cannot be set, or the daemon is gone.
pub fn run(memory: u64) -> io::Result<()> {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let threads = usize::try_from(memory / BYTES_FOR_A_THREAD).unwrap_or(cores).clamp(1, cores);
    confine::this_process(memory)?;
    // The size of the first thread's stack is in a file. Without it, DataFusion would map a new stack for each walk over a plan.
    let planner =
        std::thread::Builder::new().stack_size(2 * STACK_BYTES).spawn(move || answer_all(memory, threads))?;
    planner.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

fn answer_all(memory: u64, threads: usize) -> io::Result<()> {
    let (all, mut builder) = (Arc::new(Threads::new()), tokio::runtime::Builder::new_multi_thread());
    all.add_this_one();
    let (starting, stopping) = (Arc::clone(&all), Arc::clone(&all));
    builder
        .on_thread_start(move || starting.add_this_one())
        .on_thread_stop(move || stopping.remove_this_one());
    let runtime = builder.worker_threads(threads).thread_stack_size(STACK_BYTES).enable_time().build()?;
    let ((pipes, queries), session) =
        (Pipes::open(all)?, Session::new(memory, threads).map_err(io::Error::other)?);
    for query in queries {
        let link = pipes.link();
        let answered = runtime.block_on(AssertUnwindSafe(answer(&session, &query, &link)).catch_unwind());
        let fault = match answered {
            Ok(answered) => answered.err().map(|error| {
                link.refusal().unwrap_or_else(|| fault::of(&error, &query.sql, &session.function_names()))
            }),
            Err(panic) => {
                let text = panic.downcast_ref::<String>().map(String::as_str);
                Some(fault::of_panic(
                    text.or_else(|| panic.downcast_ref().copied()).unwrap_or("it said nothing"),
                ))
            }
        };
        link.end(fault)?;
    }
    Ok(())
}

async fn answer(session: &Session, query: &Query, link: &Link) -> datafusion::error::Result<()> {
    let mut rows = plan::rows_of(session, query, link).await?;
    let mut writer = Writer::new(query.format, &rows.schema())?;
    while let Some(batch) = rows.try_next().await? {
        writer.write(&batch, &|bytes| link.send(bytes))?;
    }
    Ok(link.send(&writer.finish()?)?)
}
