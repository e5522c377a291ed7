//! `EngineProcess`: one child process of the SQL engine. Dropping it kills the process.

use std::io;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::Path;
use std::process::Stdio;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use budget::Reservation;
use bytes::Bytes;
use futures_util::{TryStreamExt, stream};
use query_wire::{
    ENGINE_FLAG, EngineRequest, FrameHeader, FromEngine, MemoryMode, PAYLOAD_BYTES_MAX, Query, QueryError,
    QueryErrorKind, ToEngine, encode_frame,
};
use rustix::process::Signal;
use streams::{Streams, blocking};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::process::{ChildStderr, ChildStdin, ChildStdout, Command};
use tokio::sync::{Mutex, mpsc, watch};

use crate::config::QueryLimits;
use crate::limits::reserved_bytes::with_reservation;
use crate::query::affinity::CpuAffinity;
use crate::query::reads::FileReads;
use crate::query::scan_totals::ScanTotals;
use crate::query::spill_quota::SpillQuota;
use crate::query::tables::QueryTables;

/// How many of an engine's requests are accepted at a time. They then wait for memory in [`FileReads`].
const ENGINE_REQUESTS_MAX: usize = 512;

/// How much of the engine's stderr is kept to diagnose a crash.
const STDERR_BYTES_MAX: u64 = 4096;

/// Makes glibc request transparent huge pages for large allocations, such as hash tables. They then cause fewer page
/// faults and TLB misses. The memory limit counts mappings, so it is not affected. There is no `mallopt` for this.
const HUGE_PAGES: &str = "glibc.malloc.hugetlb=1";

/// One item of a streamed query result. The last item is `Ok(None)` or an error.
pub(crate) type ResultPiece = Result<Option<Bytes>, QueryError>;

/// The destination of a streamed query result. Each buffered piece of it keeps the query's memory reservation alive, so
/// the results buffered for a slow client stay within the memory budget.
pub(super) struct ResultSink<'s> {
    pub(super) sender: &'s mpsc::Sender<ResultPiece>,
    pub(super) memory: Arc<Reservation>,
    /// The reads of the query, which share that reservation.
    pub(super) reads: FileReads,
    pub(super) totals: &'s ScanTotals,
}

#[derive(Debug)]
pub(super) struct EngineProcess {
    process: tokio::process::Child,
    input: Mutex<ChildStdin>,
    output: ChildStdout,
    /// The engine's stderr. `None` after end of file or any output, both of which mean that the engine has failed.
    errors: Option<ChildStderr>,
    limits: QueryLimits,
    mode: MemoryMode,
    /// Whether it has spilled, or has replaced an engine that ran out of memory or disk space. It then ends with its
    /// query, which frees its heap and closes all spill files.
    is_spent: bool,
    /// Whether [`FromEngine::Started`] has arrived.
    has_started: bool,
}

/// One execution of a query in one process.
struct Attempt<'a> {
    /// The [`ToEngine::Query`].
    query: &'a ToEngine,
    tables: &'a QueryTables,
    sink: &'a ResultSink<'a>,
    spill: SpillQuota<'a>,
    has_started: AtomicBool,
    has_output: AtomicBool,
}

impl EngineProcess {
    pub(super) async fn start(limits: QueryLimits, streams: &Streams) -> Result<EngineProcess, QueryError> {
        let mode = if limits.disk == 0 { MemoryMode::InMemory } else { MemoryMode::Spill };
        EngineProcess::start_in(mode, limits, streams).await
    }

    async fn start_in(
        mut mode: MemoryMode,
        limits: QueryLimits,
        streams: &Streams,
    ) -> Result<EngineProcess, QueryError> {
        let mut spill_dir = None;
        if mode.spills() && streams.node_config().is_some() {
            let streams = streams.clone();
            spill_dir = blocking(move || streams.spill_dir())
                .await
                .inspect_err(|error| tracing::warn!(%error, "queries cannot spill to disk"))
                .ok();
        }
        if spill_dir.is_none() {
            mode = MemoryMode::InMemory;
        }

        let failed = |reason: &dyn std::fmt::Display| {
            QueryError::new(QueryErrorKind::Busy, format!("cannot start the query engine: {reason}"))
        };
        let mut command = Command::from(engine_command().map_err(|error| failed(&error))?);
        command.args([ENGINE_FLAG, &limits.memory.to_string(), mode.name()]);
        command.current_dir(spill_dir.as_deref().unwrap_or(Path::new("/")));
        command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .process_group(0)
            .kill_on_drop(true);

        let mut process = command.spawn().map_err(|error| failed(&error))?;
        let (input, output) =
            process.stdin.take().zip(process.stdout.take()).ok_or_else(|| failed(&"it has no pipes"))?;
        let errors = process.stderr.take();
        Ok(EngineProcess {
            process,
            input: Mutex::new(input),
            output,
            errors,
            limits,
            mode,
            is_spent: false,
            has_started: false,
        })
    }

    pub(super) fn id(&self) -> Option<u32> {
        self.process.id()
    }

    /// After a query, returns false if it failed because the process could not start.
    pub(super) fn has_started(&self) -> bool {
        self.has_started
    }

    /// Returns whether the process runs, is not spent, and has never written to stderr, as it does when one of its threads panics.
    pub(super) fn is_reusable(&mut self) -> bool {
        let is_silent = self.errors.as_ref().is_some_and(|pipe| rustix::io::ioctl_fionread(pipe) == Ok(0));
        !self.is_spent && is_silent && matches!(self.process.try_wait(), Ok(None))
    }

    /// Runs a query and streams its result to `sink`. If this future is dropped, the process must not be reused.
    ///
    /// A query that runs out of memory or disk space before its first output runs once more, in a new process with
    /// another [`MemoryMode`]. It sees the same snapshots, because `tables` keeps them.
    pub(super) async fn run_query(
        &mut self,
        query: Query,
        tables: &QueryTables,
        cores: CpuAffinity<'_>,
        sink: &ResultSink<'_>,
    ) -> Result<(), QueryError> {
        let query = ToEngine::Query(query);
        let limits = self.limits;
        let new_attempt = || Attempt {
            query: &query,
            tables,
            sink,
            spill: SpillQuota::new(&tables.streams, limits),
            has_started: AtomicBool::new(false),
            has_output: AtomicBool::new(false),
        };

        let first = new_attempt();
        let result = self.execute(&first, cores.clone()).await;
        self.is_spent = first.spill.is_used();
        let Err(error) = result else { return Ok(()) };

        let can_retry = self.mode.spills() && !first.has_output.load(Ordering::Relaxed);
        let mode = match error.cause {
            QueryErrorKind::Memory if can_retry => MemoryMode::LowMemory,
            // Spilling begins well below the memory limit, so the query may still fit without it.
            QueryErrorKind::Disk if can_retry => MemoryMode::InMemory,
            _ => return Err(error),
        };

        let _has_ended = self.process.kill().await;
        self.has_started = false;
        *self = EngineProcess::start_in(mode, limits, &tables.streams).await?;
        self.is_spent = true;
        match self.execute(&new_attempt(), cores).await {
            Err(QueryError { cause: QueryErrorKind::Memory, .. }) => Err(error),
            result => result,
        }
    }

    async fn execute(&mut self, attempt: &Attempt<'_>, cores: CpuAffinity<'_>) -> Result<(), QueryError> {
        let EngineProcess { input, output, errors, process, .. } = self;
        let mut stderr_text = Vec::new();
        let outcome = tokio::select! {
            outcome = drive_query(input, output, attempt) => outcome,
            error = attempt.spill.revoked() => Ok(Err(error)),
            never = drain_stderr(errors, &mut stderr_text) => never,
            never = send_affinity_updates(input, cores) => never,
        };
        self.has_started |= attempt.has_started.load(Ordering::Relaxed);
        if let Ok(query_result) = outcome {
            if !stderr_text.is_empty() {
                *errors = None;
            }
            return query_result;
        }
        let _has_ended = process.start_kill();
        let signal = process.wait().await.ok().and_then(|status| status.signal());
        if let Some(pipe) = errors.take() {
            let _has_no_more = pipe.take(STDERR_BYTES_MAX).read_to_end(&mut stderr_text).await;
        }
        Err(crash_error(&String::from_utf8_lossy(&stderr_text), signal))
    }
}

/// Returns a command for this program, without the credentials in the server's environment.
pub(super) fn engine_command() -> io::Result<std::process::Command> {
    let mut command = std::process::Command::new(host::process_calls().own_program()?);
    command.arg0("loghold").env_clear().env("GLIBC_TUNABLES", HUGE_PAGES);
    command.envs(host::is_portable().then_some((host::PORTABLE_VARIABLE, "1")));
    command.envs(
        std::env::var_os(query_wire::ORACLE_VARIABLE).map(|value| (query_wire::ORACLE_VARIABLE, value)),
    );
    Ok(command)
}

/// Drains the engine's stderr, so that the engine never blocks on a full pipe. Never returns.
async fn drain_stderr<T>(errors: &mut Option<ChildStderr>, stderr_text: &mut Vec<u8>) -> T {
    if let Some(pipe) = errors {
        while (stderr_text.len() as u64) < STDERR_BYTES_MAX
            && pipe.read_buf(stderr_text).await.is_ok_and(|len| len > 0)
        {}
    }
    *errors = None;
    std::future::pending().await
}

/// Sends the engine each change of its CPU affinity. Never returns. Cancel-safe, because each message is short enough
/// to be written to the pipe atomically.
async fn send_affinity_updates<T>(input: &Mutex<ChildStdin>, mut cores: CpuAffinity<'_>) -> T {
    loop {
        let _noticed_by_reader = send(input, &ToEngine::Cores(cores.next_change().await), &[]).await;
    }
}

fn crash_error(stderr_text: &str, signal: Option<i32>) -> QueryError {
    if stderr_text.contains("memory allocation of") || stderr_text.contains("Cannot allocate memory") {
        QueryError::new(QueryErrorKind::Memory, "")
    } else if stderr_text.contains("overflowed its stack") {
        QueryError::new(QueryErrorKind::Query, "the query is nested too deeply")
            .hint("write a long chain of OR as IN (…)")
    } else if signal == Some(Signal::KILL.as_raw()) && stderr_text.is_empty() {
        QueryError::new(
            QueryErrorKind::Engine,
            "the query engine was killed, probably because the system ran out of memory",
        )
    } else {
        QueryError::new(
            QueryErrorKind::Engine,
            format!(
                "the query engine crashed during this query: {}",
                stderr_text.trim().lines().next().unwrap_or("no error output")
            ),
        )
    }
}

/// Sends the query, and serves the engine's requests until the query ends. The outer error is a broken pipe or a
/// protocol violation; the inner one is the query's own error.
async fn drive_query(
    input: &Mutex<ChildStdin>,
    output: &mut ChildStdout,
    attempt: &Attempt<'_>,
) -> io::Result<Result<(), QueryError>> {
    send(input, attempt.query, &[]).await?;

    let mut query_error = None;
    // It is dropped with the stream's state when the query has ended.
    let (running, ended) = watch::channel(());
    let requests =
        stream::try_unfold((output, &mut query_error, running), |(output, error, running)| async move {
            Ok(next_request(output, attempt, error).await?.map(|request| (request, (output, error, running))))
        });

    let reply = |(id, request)| {
        let mut ended = ended.clone();
        async move {
            let Attempt { tables, sink, spill, .. } = attempt;
            // What was read ahead for a finished query must not delay its end.
            let reply = tokio::select! {
                biased;
                _ = ended.changed() => Err(QueryError::new(QueryErrorKind::Engine, "the query has ended")),
                reply = tables.handle(request, spill, &sink.reads) => reply,
            };
            match reply {
                Ok(reply) => {
                    sink.totals.add_download(reply.downloaded_bytes);
                    send(input, &ToEngine::Reply(id, Ok(reply.downloaded_bytes)), &reply.bytes).await
                }
                Err(error) => send(input, &ToEngine::Reply(id, Err(error)), &[]).await,
            }
        }
    };

    requests.try_for_each_concurrent(ENGINE_REQUESTS_MAX, reply).await?;
    match query_error {
        Some(error) => Ok(Err(error)),
        None => Ok(Ok(())),
    }
}

/// Forwards result pieces to the sink until the engine sends a request. Returns `None` when the query has ended.
async fn next_request(
    output: &mut ChildStdout,
    attempt: &Attempt<'_>,
    query_error: &mut Option<QueryError>,
) -> io::Result<Option<(u64, EngineRequest)>> {
    let Attempt { tables, sink, has_started, has_output, .. } = attempt;
    loop {
        let FrameHeader(message, bytes) = output.read_u64_le().await?.to_le_bytes().into();
        if message.max(bytes) > PAYLOAD_BYTES_MAX {
            return Err(io::ErrorKind::InvalidData.into());
        }
        let mut buffer = vec![0; message + bytes];
        output.read_exact(&mut buffer).await?;
        let mut bytes = Bytes::from(buffer);
        match serde_json::from_slice(&bytes.split_to(message))? {
            FromEngine::Started => has_started.store(true, Ordering::Relaxed),
            FromEngine::Ask(id, request) => return Ok(Some((id, request))),
            FromEngine::Piece => {
                has_output.store(true, Ordering::Relaxed);
                let piece = with_reservation(bytes, Arc::clone(&sink.memory));
                sink.sender.send(Ok(Some(piece))).await.map_err(|_| io::ErrorKind::BrokenPipe)?;
            }
            FromEngine::Aggregates(key) => tables.cache_aggregates(&key, &bytes),
            FromEngine::End(error, counts) => {
                sink.totals.add_rows(counts);
                *query_error = error;
                return Ok(None);
            }
        }
    }
}

async fn send(input: &Mutex<ChildStdin>, message: &ToEngine, bytes: &[u8]) -> io::Result<()> {
    let mut input = input.lock().await;
    input.write_all(&encode_frame(message, bytes.len())).await?;
    input.write_all(bytes).await
}
