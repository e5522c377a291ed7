//! The engine's end of the pipes to the server. A dedicated thread reads stdin continuously, so the server's writes
//! never wait for a query.

use std::collections::HashMap;
use std::io::{self, Read, Write};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use query_wire::{Ask, Cause, Fault, FromEngine, Lengths, PIECE_BYTES_MAX, Query, ToEngine, frame};
use serde::de::DeserializeOwned;
use tokio::sync::oneshot;

use crate::threads::Threads;

/// The requests to the server that still await a response.
#[derive(Debug, Default)]
struct PendingRequests {
    last_id: u64,
    waiters: HashMap<u64, oneshot::Sender<Result<Bytes, Fault>>>,
}

pub(crate) struct Pipes {
    pending: Arc<Mutex<PendingRequests>>,
}

/// One query's handle on the pipes. Tasks may outlive their query, so all writes fail once the query has ended.
#[derive(Clone, Debug)]
pub(crate) struct Link {
    pending: Arc<Mutex<PendingRequests>>,
    /// Whether the query's `End` message was sent. The lock is held while a frame is written, so frames never
    /// interleave.
    has_ended: Arc<Mutex<bool>>,
    refusal: Arc<Mutex<Option<Fault>>>,
}

pub(crate) fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Pipes {
    pub(crate) fn open(threads: Arc<Threads>) -> io::Result<(Pipes, Receiver<Query>)> {
        let pending = Arc::<Mutex<PendingRequests>>::default();
        let (sender, queries) = sync_channel(1);
        let reader_pending = Arc::clone(&pending);
        std::thread::Builder::new().stack_size(256 << 10).spawn(move || {
            while listen(&reader_pending, &sender, &threads).is_ok() {}
            // The server is gone, so exit instead of leaving an orphaned query running.
            std::process::exit(0)
        })?;
        Ok((Pipes { pending }, queries))
    }

    pub(crate) fn link(&self) -> Link {
        Link { pending: Arc::clone(&self.pending), has_ended: Arc::default(), refusal: Arc::default() }
    }
}

fn listen(
    pending: &Mutex<PendingRequests>,
    queries: &SyncSender<Query>,
    threads: &Threads,
) -> io::Result<()> {
    let mut input = io::stdin().lock();
    let mut header = [0; 8];
    input.read_exact(&mut header)?;
    let Lengths(message_len, payload_len) = header.into();
    let mut message = vec![0; message_len];
    let mut payload = vec![0; payload_len];
    input.read_exact(&mut message)?;
    input.read_exact(&mut payload)?;
    match serde_json::from_slice(&message)? {
        ToEngine::Query(query) => {
            threads.keep_to(None);
            queries.send(query).map_err(io::Error::other)
        }
        ToEngine::Cores(cores) => {
            threads.keep_to(cores.as_ref());
            Ok(())
        }
        ToEngine::Reply(id, error) => {
            let waiter = locked(pending).waiters.remove(&id);
            if let Some(waiter) = waiter {
                let response = match error {
                    Some(error) => Err(error),
                    None => Ok(payload.into()),
                };
                let _may_be_cancelled = waiter.send(response);
            }
            Ok(())
        }
    }
}

impl Link {
    pub(crate) async fn ask(&self, request: Ask) -> Result<Bytes, Fault> {
        let (waiter, receiver) = oneshot::channel();
        let id = {
            let mut pending = locked(&self.pending);
            pending.last_id += 1;
            let id = pending.last_id;
            pending.waiters.insert(id, waiter);
            id
        };
        if self.write(&FromEngine::Ask(id, request), &[]).is_err() {
            locked(&self.pending).waiters.remove(&id);
        }
        let response = receiver.await.map_err(|_| Fault::new(Cause::Engine, "the query has ended"))?;
        if let Err(error) = &response
            && error.cause != Cause::NoTable
        {
            locked(&self.refusal).get_or_insert_with(|| error.clone());
        }
        response
    }

    pub(crate) async fn ask_for<T: DeserializeOwned>(&self, request: Ask) -> Result<T, Fault> {
        let json = self.ask(request).await?;
        serde_json::from_slice(&json).map_err(|error| Fault::new(Cause::Engine, error.to_string()))
    }

    /// Takes the first error that the server returned for a request of this query. It is kept here because `DataFusion`
    /// wraps it in several errors of its own.
    pub(crate) fn refusal(&self) -> Option<Fault> {
        locked(&self.refusal).take()
    }

    /// Sends the next bytes of the query result. Blocks while the client is not reading (backpressure).
    pub(crate) fn send(&self, bytes: &[u8]) -> io::Result<()> {
        bytes.chunks(PIECE_BYTES_MAX).try_for_each(|payload| self.write(&FromEngine::Piece, payload))
    }

    pub(crate) fn end(&self, error: Option<Fault>) -> io::Result<()> {
        self.write(&FromEngine::End(error), &[])
    }

    fn write(&self, message: &FromEngine, bytes: &[u8]) -> io::Result<()> {
        let mut has_ended = locked(&self.has_ended);
        if *has_ended {
            return Err(io::ErrorKind::BrokenPipe.into());
        }
        *has_ended = matches!(message, FromEngine::End(_));
        let mut output = io::stdout().lock();
        output.write_all(&frame(message, bytes.len()))?;
        output.write_all(bytes)?;
        output.flush()
    }
}
