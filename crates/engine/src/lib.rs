//! The SQL query engine, built on `DataFusion`. A query can use unbounded memory, time or stack, so the engine runs as
//! a child process, which the kernel limits and the server may kill.
//!
//! | module | job |
//! |---|---|
//! | `sandbox` | limits memory, and drops access to sockets and to all files outside the spill directory |
//! | `memory`, `spill` | decide when an operator spills, and create its files |
//! | `affinity` | restricts the query threads to the cores that the server allows |
//! | `ipc` | the pipes to the server, which supplies all tables and file contents |
//! | `table/` | exposes those tables to `DataFusion` |
//! | `scan/` | reads their files: skips rows, and works ahead |
//! | `aggregate/` | groups the rows of a scan without expanding their dictionaries |
//! | `catalog/` | `pg_catalog` and `information_schema`, which describe those tables |
//! | `dialect/` | resolves names, and adds to `DataFusion`'s SQL dialect |
//! | `plans`, `outer_references` | build and inspect logical plans |
//! | `subplans/` | evaluates a view or CTE once if it is read twice |
//! | `decorrelate/` | turns correlated subqueries into joins |
//! | `optimizer/` | rewrites plans to run in bounded memory |
//! | `lookup` | finds the tables that a statement names |
//! | `has_word` | the search for a whole word in any column, which scans serve by the text index |
//! | `views/` | plans stored views, and shows them to both dialects as tables |
//! | `plan`, `analysis`, `execution` | plan a statement, settle its meaning, and execute it |
//! | `postgres/` | the statements and messages of the `PostgreSQL` port |
//! | `panics` | records the panics of all threads |
//! | `error/` | converts errors into messages with a position and a hint |
//!
//! Per-row code belongs in `engine_rows`, because release builds optimise this crate only for size.

mod affinity;
mod aggregate;
mod analysis;
mod catalog;
mod decorrelate;
mod dialect;
mod error;
mod execution;
mod has_word;
mod ipc;
mod lookup;
mod memory;
mod optimizer;
mod outer_references;
mod panics;
mod plan;
mod plans;
mod postgres;
mod sandbox;
mod scan;
mod semantics;
mod session;
mod spill;
mod subplans;
mod table;
mod views;

use std::io;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use engine_rows::ResultWriter;
use futures_util::{FutureExt, TryStreamExt};
use query_wire::{MemoryMode, Protocol, Query};

use crate::affinity::ThreadAffinity;
use crate::dialect::Parameters;
use crate::ipc::{Pipes, ServerLink};
use crate::memory::MemoryBudget;
use crate::plan::Plan;
use crate::session::Session;

pub use crate::sandbox::probe;

const STACK_BYTES: usize = 4 << 20;

/// Executes the queries that arrive on stdin, one at a time, until stdin is closed. Call it before spawning any thread.
///
/// # Errors
/// If the resource limits cannot be set, or the pipe to the server is broken.
pub fn run(memory: u64, mode: MemoryMode) -> io::Result<()> {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let budget = MemoryBudget::new(memory, mode, cores);
    sandbox::restrict_process(memory, mode)?;
    panics::record();
    // Plan on a spawned thread. The main thread's stack size is read from a file, which the sandbox forbids, and
    // without that size `DataFusion` would map a new stack for each traversal of a plan.
    let planner =
        std::thread::Builder::new().stack_size(2 * STACK_BYTES).spawn(move || serve_queries(budget))?;
    planner.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

fn serve_queries(budget: MemoryBudget) -> io::Result<()> {
    let affinity = Arc::new(ThreadAffinity::new());
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    affinity.register_current_thread();
    let on_start = Arc::clone(&affinity);
    let on_stop = Arc::clone(&affinity);
    builder
        .on_thread_start(move || on_start.register_current_thread())
        .on_thread_stop(move || on_stop.unregister_current_thread());
    let runtime =
        builder.worker_threads(budget.threads).thread_stack_size(STACK_BYTES).enable_time().build()?;
    let (pipes, queries) = Pipes::open(affinity)?;
    let session = Arc::new(Session::new(budget).map_err(io::Error::other)?);
    pipes.link().report_start()?;
    for query in queries {
        let link = pipes.link();
        let outcome = runtime.block_on(AssertUnwindSafe(run_query(&session, &query, &link)).catch_unwind());
        let error = match (outcome, panics::take_message()) {
            (Ok(Ok(())), _) => None,
            (Ok(Err(error)), None) => {
                Some(link.server_error().or_else(|| spill::spill_error(&error)).unwrap_or_else(|| {
                    error::from_datafusion(&error, &query.sql, &session.function_names(&query.protocol))
                }))
            }
            (_, message) => Some(error::from_panic(message.as_deref().unwrap_or("no panic message"))),
        };
        link.finish(error)?;
    }
    Ok(())
}

async fn run_query(
    session: &Arc<Session>,
    query: &Query,
    link: &ServerLink,
) -> datafusion::error::Result<()> {
    let (mut parameters, format) = match &query.protocol {
        Protocol::Http { parameters, format, .. } => (Parameters::Json(parameters.as_deref()), *format),
        Protocol::Postgres(request) => {
            return Box::pin(postgres::run_query(session, query, request, link)).await;
        }
    };
    let context = session.context(&query.protocol, link)?;
    let plan = Box::pin(Plan::new(&context, dialect::parse(&query.sql)?, &mut parameters, link)).await?;
    let mut rows = plan.execute(&context).await?;
    let mut writer = ResultWriter::new(format, &rows.schema())?;
    while let Some(batch) = rows.try_next().await? {
        writer.write(&batch, &|bytes| link.send_result(bytes))?;
    }
    Ok(link.send_result(&writer.finish()?)?)
}
