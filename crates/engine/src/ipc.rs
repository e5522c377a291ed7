//! The engine's end of the pipes to the server. A dedicated thread reads stdin continuously, so the server's writes
//! never wait for a query.

use std::collections::HashMap;
use std::io::{self, Read, Write};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use query_wire::{
    AggregatesKey, EngineRequest, FrameHeader, FromEngine, PAYLOAD_BYTES_MAX, Query, QueryError,
    QueryErrorKind, ScanCounts, ToEngine, encode_frame,
};
use serde::de::DeserializeOwned;
use tokio::sync::oneshot;

use crate::affinity::ThreadAffinity;

/// The requests to the server that still await a response.
#[derive(Debug, Default)]
struct PendingRequests {
    last_id: u64,
    waiters: HashMap<u64, oneshot::Sender<Result<Reply, QueryError>>>,
}

#[derive(Debug)]
pub(crate) struct Reply {
    pub(crate) bytes: Bytes,
    /// What the server has downloaded from a bucket for it.
    pub(crate) downloaded_bytes: u64,
}

pub(crate) struct Pipes {
    pending: Arc<Mutex<PendingRequests>>,
}

/// One query's handle on the pipes to the server. Tasks may outlive their query, so all writes fail once the query has
/// ended.
#[derive(Clone, Debug)]
pub(crate) struct ServerLink {
    pending: Arc<Mutex<PendingRequests>>,
    /// Whether the query's `End` message was sent. This mutex is held while a frame is written to the server, so frames
    /// never interleave.
    has_ended: Arc<Mutex<bool>>,
    server_error: Arc<Mutex<Option<QueryError>>>,
    scan_counts: Arc<Mutex<ScanCounts>>,
}

pub(crate) fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Pipes {
    pub(crate) fn open(threads: Arc<ThreadAffinity>) -> io::Result<(Pipes, Receiver<Query>)> {
        let pending = Arc::<Mutex<PendingRequests>>::default();
        let (sender, queries) = sync_channel(1);
        let reader_pending = Arc::clone(&pending);
        std::thread::Builder::new().stack_size(256 << 10).spawn(move || {
            while receive_frame(&reader_pending, &sender, &threads).is_ok() {}
            // The server is gone, so exit instead of leaving an orphaned query running.
            std::process::exit(0)
        })?;
        Ok((Pipes { pending }, queries))
    }

    pub(crate) fn link(&self) -> ServerLink {
        ServerLink {
            pending: Arc::clone(&self.pending),
            has_ended: Arc::default(),
            server_error: Arc::default(),
            scan_counts: Arc::default(),
        }
    }
}

fn receive_frame(
    pending: &Mutex<PendingRequests>,
    queries: &SyncSender<Query>,
    threads: &ThreadAffinity,
) -> io::Result<()> {
    let mut input = io::stdin().lock();
    let mut header = [0; 8];
    input.read_exact(&mut header)?;
    let FrameHeader(message_len, payload_len) = header.into();
    let mut message = vec![0; message_len];
    let mut payload = vec![0; payload_len];
    input.read_exact(&mut message)?;
    input.read_exact(&mut payload)?;
    match serde_json::from_slice(&message)? {
        ToEngine::Query(query) => {
            threads.restrict_to(None);
            queries.send(query).map_err(io::Error::other)
        }
        ToEngine::Cores(cores) => {
            threads.restrict_to(cores.as_ref());
            Ok(())
        }
        ToEngine::Reply(id, result) => {
            let waiter = locked(pending).waiters.remove(&id);
            if let Some(waiter) = waiter {
                let response =
                    result.map(|downloaded_bytes| Reply { bytes: payload.into(), downloaded_bytes });
                let _may_be_cancelled = waiter.send(response);
            }
            Ok(())
        }
    }
}

impl ServerLink {
    pub(crate) async fn request(&self, request: EngineRequest) -> Result<Bytes, QueryError> {
        Ok(self.reply_to(request).await?.bytes)
    }

    pub(crate) async fn reply_to(&self, request: EngineRequest) -> Result<Reply, QueryError> {
        let (waiter, receiver) = oneshot::channel();
        let id = {
            let mut pending = locked(&self.pending);
            pending.last_id += 1;
            let id = pending.last_id;
            pending.waiters.insert(id, waiter);
            id
        };
        if self.write_frame(&FromEngine::Ask(id, request), &[]).is_err() {
            locked(&self.pending).waiters.remove(&id);
        }
        let response =
            receiver.await.map_err(|_| QueryError::new(QueryErrorKind::Engine, "the query has ended"))?;
        if let Err(error) = &response
            && error.cause != QueryErrorKind::NoTable
        {
            locked(&self.server_error).get_or_insert_with(|| error.clone());
        }
        response
    }

    pub(crate) async fn request_json<T: DeserializeOwned>(
        &self,
        request: EngineRequest,
    ) -> Result<T, QueryError> {
        let json = self.request(request).await?;
        serde_json::from_slice(&json)
            .map_err(|error| QueryError::new(QueryErrorKind::Engine, error.to_string()))
    }

    /// Takes the first error that the server returned for a request of this query. It is kept here because `DataFusion`
    /// wraps it in several errors of its own.
    pub(crate) fn server_error(&self) -> Option<QueryError> {
        locked(&self.server_error).take()
    }

    /// Sends the next bytes of the query result. Blocks while the client is not reading (backpressure).
    pub(crate) fn send_result(&self, bytes: &[u8]) -> io::Result<()> {
        bytes.chunks(PAYLOAD_BYTES_MAX).try_for_each(|payload| self.write_frame(&FromEngine::Piece, payload))
    }

    /// Offers partial aggregates to the server's cache.
    pub(crate) fn send_aggregates(&self, key: AggregatesKey, bytes: &[u8]) -> io::Result<()> {
        self.write_frame(&FromEngine::Aggregates(key), bytes)
    }

    /// Returns the counts of all scans of the query, which the server gets at its end.
    pub(crate) fn scan_counts(&self) -> MutexGuard<'_, ScanCounts> {
        locked(&self.scan_counts)
    }

    pub(crate) fn report_start(&self) -> io::Result<()> {
        self.write_frame(&FromEngine::Started, &[])
    }

    pub(crate) fn finish(&self, error: Option<QueryError>) -> io::Result<()> {
        let counts = *self.scan_counts();
        self.write_frame(&FromEngine::End(error, counts), &[])
    }

    fn write_frame(&self, message: &FromEngine, bytes: &[u8]) -> io::Result<()> {
        let mut has_ended = locked(&self.has_ended);
        if *has_ended {
            return Err(io::ErrorKind::BrokenPipe.into());
        }
        *has_ended = matches!(message, FromEngine::End(..));
        let mut output = io::stdout().lock();
        output.write_all(&encode_frame(message, bytes.len()))?;
        output.write_all(bytes)?;
        output.flush()
    }
}
