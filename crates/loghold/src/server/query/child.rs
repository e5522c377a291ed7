//! `Child`: one process of the engine. Dropping it kills the process.

use std::io;
use std::os::unix::process::ExitStatusExt;
use std::process::Stdio;
use std::sync::Arc;

use budget::Share;
use bytes::Bytes;
use futures_util::{TryStreamExt, stream};
use query_wire::{Ask, COMMAND, Cause, Fault, FromEngine, Lengths, PIECE_BYTES_MAX, Query, ToEngine, frame};
use rustix::process::Signal;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::process::{ChildStderr, ChildStdin, ChildStdout, Command};
use tokio::sync::{Mutex, mpsc};

use crate::server::held::holding;
use crate::server::query::cores::Cores;
use crate::server::query::tables::Tables;

/// How many questions of an engine are answered at a time.
pub(super) const ASKS_MAX: usize = 6;

/// How much is kept of what the engine says when it dies.
const LAST_WORDS_BYTES: u64 = 4096;

/// A piece of an answer. The last one is `Ok(None)` or a fault.
pub(in crate::server) type Piece = Result<Option<Bytes>, Fault>;

/// Where an answer goes. Each piece keeps the query's memory, so a client that does not read is held to account.
pub(super) struct Pieces<'s> {
    pub(super) sender: &'s mpsc::Sender<Piece>,
    pub(super) memory: Arc<Share>,
}

#[derive(Debug)]
pub(super) struct Child {
    process: tokio::process::Child,
    input: Mutex<ChildStdin>,
    output: ChildStdout,
    /// Closed when it has said much there, which it only does when it is in trouble.
    errors: Option<ChildStderr>,
}

impl Child {
    pub(super) fn start(memory: u64) -> Result<Child, Fault> {
        // This path leads to the running program, also after an update has replaced its file.
        let mut command = Command::new("/proc/self/exe");
        command.arg0("loghold").args([COMMAND, &memory.to_string()]).env_clear().current_dir("/");
        command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .process_group(0)
            .kill_on_drop(true);
        let failed = |why: &dyn std::fmt::Display| {
            Fault::new(Cause::Busy, format!("the engine cannot be started: {why}"))
        };
        let mut process = command.spawn().map_err(|error| failed(&error))?;
        let (input, output) =
            process.stdin.take().zip(process.stdout.take()).ok_or_else(|| failed(&"it has no pipes"))?;
        Ok(Child { errors: process.stderr.take(), process, input: Mutex::new(input), output })
    }

    pub(super) fn is_ready(&mut self) -> bool {
        self.errors.is_some() && matches!(self.process.try_wait(), Ok(None))
    }

    /// Passes on the pieces of an answer. If this future is dropped, the child is of no more use.
    pub(super) async fn answer(
        &mut self,
        query: Query,
        (tables, cores): (&Tables, Cores<'_>),
        pieces: &Pieces<'_>,
    ) -> Result<(), Fault> {
        let Child { input, output, errors, process } = self;
        let mut said = Vec::new();
        let ended = tokio::select! {
            ended = converse((input, output), query, tables, pieces) => ended,
            never = listen(errors, &mut said) => never,
            never = share(input, cores) => never,
        };
        if let Ok(end) = ended {
            return end.map_or(Ok(()), Err);
        }
        let _has_ended = process.start_kill();
        let signal = process.wait().await.ok().and_then(|status| status.signal());
        if let Some(rest) = errors.take() {
            let _has_no_more = rest.take(LAST_WORDS_BYTES).read_to_end(&mut said).await;
        }
        Err(cause_of_death(&String::from_utf8_lossy(&said), signal))
    }
}

/// Keeps the engine from waiting for a full pipe. It never ends.
async fn listen<T>(errors: &mut Option<ChildStderr>, said: &mut Vec<u8>) -> T {
    if let Some(pipe) = errors {
        while (said.len() as u64) < LAST_WORDS_BYTES && pipe.read_buf(said).await.is_ok_and(|len| len > 0) {}
    }
    *errors = None;
    std::future::pending().await
}

/// Tells the engine which cores it has. It never ends, and may be dropped at any time, because a pipe takes so short a frame whole.
async fn share<T>(input: &Mutex<ChildStdin>, mut cores: Cores<'_>) -> T {
    loop {
        let _noticed_by_reader = send(input, &ToEngine::Cores(cores.next().await), &[]).await;
    }
}

fn cause_of_death(said: &str, signal: Option<i32>) -> Fault {
    if said.contains("memory allocation of") || said.contains("Cannot allocate memory") {
        Fault::new(Cause::Memory, "")
    } else if said.contains("overflowed its stack") {
        Fault::new(Cause::Query, "the query is nested too deeply").hint("write a long chain of OR as IN (…)")
    } else if signal == Some(Signal::KILL.as_raw()) && said.is_empty() {
        Fault::new(Cause::Engine, "the engine was killed, which the system does when it lacks memory")
    } else {
        Fault::new(
            Cause::Engine,
            format!(
                "the engine has died at this query: {}",
                said.trim().lines().next().unwrap_or("it said nothing")
            ),
        )
    }
}

/// Returns how the engine has ended the query, once all its questions are answered.
async fn converse(
    (input, output): (&Mutex<ChildStdin>, &mut ChildStdout),
    query: Query,
    tables: &Tables,
    pieces: &Pieces<'_>,
) -> io::Result<Option<Fault>> {
    send(input, &ToEngine::Query(query), &[]).await?;
    let mut end = None;
    let asks = stream::try_unfold((output, &mut end), |(output, end)| async move {
        Ok(next_ask(output, pieces, end).await?.map(|ask| (ask, (output, end))))
    });
    let reply = |(number, ask)| async move {
        match tables.answer(ask).await {
            Ok(bytes) => send(input, &ToEngine::Reply(number, None), &bytes).await,
            Err(fault) => send(input, &ToEngine::Reply(number, Some(fault)), &[]).await,
        }
    };
    asks.try_for_each_concurrent(ASKS_MAX, reply).await?;
    Ok(end)
}

/// Passes on pieces until a question comes, or the end.
async fn next_ask(
    output: &mut ChildStdout,
    pieces: &Pieces<'_>,
    end: &mut Option<Fault>,
) -> io::Result<Option<(u64, Ask)>> {
    loop {
        let Lengths(message, bytes) = output.read_u64_le().await?.to_le_bytes().into();
        if message.max(bytes) > PIECE_BYTES_MAX {
            return Err(io::ErrorKind::InvalidData.into());
        }
        let mut both = vec![0; message + bytes];
        output.read_exact(&mut both).await?;
        let mut bytes = Bytes::from(both);
        match serde_json::from_slice(&bytes.split_to(message))? {
            FromEngine::Ask(number, ask) => return Ok(Some((number, ask))),
            FromEngine::Piece => pieces
                .sender
                .send(Ok(Some(holding(bytes, Arc::clone(&pieces.memory)))))
                .await
                .map_err(|_| io::ErrorKind::BrokenPipe)?,
            FromEngine::End(fault) => {
                *end = fault;
                return Ok(None);
            }
        }
    }
}

async fn send(input: &Mutex<ChildStdin>, message: &ToEngine, bytes: &[u8]) -> io::Result<()> {
    let mut input = input.lock().await;
    input.write_all(&frame(message, bytes.len())).await?;
    input.write_all(bytes).await
}
