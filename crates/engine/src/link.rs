//! The pipes to the daemon. A thread reads all that comes, so the daemon never waits for this process to listen.

use std::collections::HashMap;
use std::io::{self, Read, Write};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use query_wire::{Ask, Cause, Fault, FromEngine, Lengths, PIECE_BYTES_MAX, Query, ToEngine, frame};
use serde::de::DeserializeOwned;
use tokio::sync::oneshot;

use crate::threads::Threads;

/// The last number that was given to a question, and the questions without a reply.
type Asked = Mutex<(u64, HashMap<u64, oneshot::Sender<Result<Bytes, Fault>>>)>;

pub(crate) struct Pipes(Arc<Asked>);

/// The pipes for one query. Tasks may outlive their query, and can send nothing then.
#[derive(Clone, Debug)]
pub(crate) struct Link {
    asked: Arc<Asked>,
    /// Locked while a frame is written.
    has_ended: Arc<Mutex<bool>>,
    refusal: Arc<Mutex<Option<Fault>>>,
}

pub(crate) fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Pipes {
    pub(crate) fn open(threads: Arc<Threads>) -> io::Result<(Pipes, Receiver<Query>)> {
        let (asked, (sender, queries)) = (Arc::<Asked>::default(), sync_channel(1));
        let own = Arc::clone(&asked);
        std::thread::Builder::new().stack_size(256 << 10).spawn(move || {
            while listen(&own, &sender, &threads).is_ok() {}
            // The daemon is gone, and a query must not run on without it.
            std::process::exit(0)
        })?;
        Ok((Pipes(asked), queries))
    }

    pub(crate) fn link(&self) -> Link {
        Link { asked: Arc::clone(&self.0), has_ended: Arc::default(), refusal: Arc::default() }
    }
}

fn listen(asked: &Asked, queries: &SyncSender<Query>, threads: &Threads) -> io::Result<()> {
    let (mut input, mut start) = (io::stdin().lock(), [0; 8]);
    input.read_exact(&mut start)?;
    let Lengths(message, bytes) = start.into();
    let (mut message, mut bytes) = (vec![0; message], vec![0; bytes]);
    input.read_exact(&mut message)?;
    input.read_exact(&mut bytes)?;
    match serde_json::from_slice(&message)? {
        ToEngine::Query(query) => {
            threads.keep_to(None);
            queries.send(query).map_err(io::Error::other)
        }
        ToEngine::Cores(numbers) => {
            threads.keep_to(numbers.as_ref());
            Ok(())
        }
        ToEngine::Reply(number, fault) => {
            let waiter = locked(asked).1.remove(&number);
            let _has_left = waiter.map(|waiter| waiter.send(fault.map_or(Ok(bytes.into()), Err)));
            Ok(())
        }
    }
}

impl Link {
    pub(crate) async fn ask(&self, ask: Ask) -> Result<Bytes, Fault> {
        let (waiter, reply) = oneshot::channel();
        let gone = || Fault::new(Cause::Engine, "the query has ended");
        let number = {
            let (last, open) = &mut *locked(&self.asked);
            *last += 1;
            open.insert(*last, waiter);
            *last
        };
        if self.write(&FromEngine::Ask(number, ask), &[]).is_err() {
            locked(&self.asked).1.remove(&number);
        }
        reply.await.map_err(|_| gone())?.inspect_err(|fault| {
            if fault.cause != Cause::NoTable {
                locked(&self.refusal).get_or_insert_with(|| fault.clone());
            }
        })
    }

    pub(crate) async fn ask_for<T: DeserializeOwned>(&self, ask: Ask) -> Result<T, Fault> {
        serde_json::from_slice(&self.ask(ask).await?)
            .map_err(|error| Fault::new(Cause::Engine, error.to_string()))
    }

    /// Returns why the daemon could not give something. `DataFusion` would wrap that into several errors of its own.
    pub(crate) fn refusal(&self) -> Option<Fault> {
        locked(&self.refusal).take()
    }

    /// Continues the answer. It blocks while the client does not read.
    pub(crate) fn send(&self, bytes: &[u8]) -> io::Result<()> {
        bytes.chunks(PIECE_BYTES_MAX).try_for_each(|piece| self.write(&FromEngine::Piece, piece))
    }

    pub(crate) fn end(&self, fault: Option<Fault>) -> io::Result<()> {
        self.write(&FromEngine::End(fault), &[])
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
