//! Buffers the rest of a result whose client reads it in parts, so that its query finishes and frees its engine.
//!
//! The buffer is a queue: its oldest bytes are in memory, and the others in an unnamed spill file. While it is full,
//! the query waits for the client. As with any result, a client that stalls loses its query if others are waiting.

use std::collections::VecDeque;
use std::future::pending;
use std::io;
use std::path::PathBuf;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use budget::{MemoryPool, Reservation};
use bytes::Bytes;
use host::{Disk, File};
use query_wire::{QueryError, QueryErrorKind, SPILL_GRANT_BYTES};
use streams::Streams;
use tokio::sync::mpsc::{Receiver, Sender, channel};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::config::QueryLimits;
use crate::limits::reserved_bytes::with_reservation;
use crate::query::delivery::stalled;
use crate::query::engine_process::ResultPiece;
use crate::query::spill_quota::SpillQuota;

/// How much of one result is buffered in memory.
const MEMORY_BYTES_MAX: usize = 1 << 20;

/// The size limit of a buffered piece.
const PIECE_BYTES_MAX: usize = 64 << 10;

/// The size limit of a piece that bypasses the buffer, and so has no reservation.
const UNBUFFERED_BYTES_MAX: usize = 8 << 10;

/// How soon a full buffer requests disk space again. Each rejected request measures the disk.
const GRANT_RETRY_DELAY: Duration = Duration::from_secs(1);

const HINT: &str = "read the result in one piece, without a fetch size or a cursor";

struct Spool<'s> {
    streams: &'s Streams,
    quota: &'s SpillQuota<'s>,
    /// Returns whether other queries are waiting for an engine, or for the memory that a running query holds.
    has_waiters: &'s (dyn Fn() -> bool + Sync),
    pool: &'s MemoryPool,
    in_memory: VecDeque<Bytes>,
    memory_bytes: usize,
    file: Option<Arc<SpillFile>>,
    /// The file is a ring buffer of `granted_bytes`. Its unread bytes are those between these offsets, modulo that size.
    read_offset: u64,
    write_offset: u64,
    granted_bytes: u64,
    next_grant_at: Instant,
}

struct SpillFile {
    file: File,
    /// Covers the piece that is on its way from the file to the client.
    _memory: Reservation,
}

/// Returns a receiver of `first` and then `pieces`, which are read as fast as they arrive and fit. If the
/// client stalls, the query is cancelled, and an error follows the buffered pieces. Dropping the receiver frees everything.
pub(super) fn start(
    first: Bytes,
    pieces: Receiver<ResultPiece>,
    is_fetching: watch::Receiver<bool>,
    has_waiters: impl Fn() -> bool + Send + Sync + 'static,
    streams: Streams,
    limits: QueryLimits,
    pool: MemoryPool,
) -> Receiver<ResultPiece> {
    let (client, receiver) = channel(1);
    tokio::spawn(async move {
        let quota = SpillQuota::new(&streams, limits);
        let spool = Spool {
            streams: &streams,
            quota: &quota,
            has_waiters: &has_waiters,
            pool: &pool,
            in_memory: VecDeque::new(),
            memory_bytes: 0,
            file: None,
            read_offset: 0,
            write_offset: 0,
            granted_bytes: 0,
            next_grant_at: Instant::now(),
        };
        let last = tokio::select! {
            last = spool.run(first, pieces, is_fetching, &client) => last,
            _ = quota.revoked() => Some(Err(disk_full_error())),
            () = client.closed() => None,
        };
        if let Some(last) = last {
            let _has_left = client.send(last).await;
        }
    });
    receiver
}

impl Spool<'_> {
    /// Sends all pieces but the last, which it returns. Returns `None` if the query or the client is gone.
    async fn run(
        mut self,
        first: Bytes,
        pieces: Receiver<ResultPiece>,
        is_fetching: watch::Receiver<bool>,
        client: &Sender<ResultPiece>,
    ) -> Option<ResultPiece> {
        let last = self.fill(first, pieces, is_fetching, client).await?;
        while !self.is_empty() {
            let slot = client.reserve().await.ok()?;
            match self.pop().await {
                Ok(piece) => slot.send(Ok(Some(piece))),
                Err(error) => return Some(Err(error)),
            }
        }
        Some(last)
    }

    /// Buffers pieces until the query ends or must give way, and meanwhile serves the client.
    async fn fill(
        &mut self,
        mut piece: Bytes,
        mut pieces: Receiver<ResultPiece>,
        is_fetching: watch::Receiver<bool>,
        client: &Sender<ResultPiece>,
    ) -> Option<ResultPiece> {
        let has_waiters = self.has_waiters;
        let mut idle = pin!(stalled_between_fetches(is_fetching, &has_waiters));

        loop {
            if let Err(error) = self.push(&mut piece).await {
                return Some(Err(error));
            }
            let is_full = !piece.is_empty();
            tokio::select! {
                biased;
                error = &mut idle => return Some(Err(error.hint(HINT))),
                slot = client.reserve(), if is_full || !self.is_empty() => {
                    let oldest = if self.is_empty() {
                        Ok(split_copy(&mut piece, UNBUFFERED_BYTES_MAX))
                    } else {
                        self.pop().await
                    };
                    match oldest {
                        Ok(oldest) => slot.ok()?.send(Ok(Some(oldest))),
                        Err(error) => return Some(Err(error)),
                    }
                }
                // Fetches of a few rows must not keep a query waiting for long.
                error = stalled(&has_waiters), if is_full => return Some(Err(error.hint(HINT))),
                next = pieces.recv(), if !is_full => match next? {
                    Ok(Some(next)) => piece = next,
                    last => return Some(last),
                },
            }
        }
    }

    fn is_empty(&self) -> bool {
        self.in_memory.is_empty() && self.write_offset == 0
    }

    /// Moves as much of `piece` into the buffer as fits.
    async fn push(&mut self, piece: &mut Bytes) -> Result<(), QueryError> {
        while !piece.is_empty() && (self.push_to_memory(piece) || self.push_to_file(piece).await?) {}
        Ok(())
    }

    /// Moves the start of `piece` to memory. Returns false if it does not fit.
    fn push_to_memory(&mut self, piece: &mut Bytes) -> bool {
        let len = piece.len().min(PIECE_BYTES_MAX);
        let mut memory = Reservation::default();
        // Half of the pool is left for what cannot spill.
        let fits = self.write_offset == 0
            && self.memory_bytes + len <= MEMORY_BYTES_MAX
            && self.pool.reserved_bytes() < self.pool.capacity_bytes() / 2
            && self.pool.try_grow(&mut memory, len);
        if fits {
            self.memory_bytes += len;
            self.in_memory.push_back(with_reservation(split_copy(piece, len), memory));
        }
        fits
    }

    /// Moves the start of `piece` to the file. Returns false if nothing fits.
    async fn push_to_file(&mut self, piece: &mut Bytes) -> Result<bool, QueryError> {
        // The ring can grow only before it wraps around.
        if self.write_offset == self.granted_bytes && Instant::now() >= self.next_grant_at {
            self.grow_file().await?;
        }
        let Some(spill) = self.file.clone() else { return Ok(false) };
        let free_bytes = self.granted_bytes - (self.write_offset - self.read_offset);
        if free_bytes == 0 {
            return Ok(false);
        }
        let (position, len) = self.extent(self.write_offset, free_bytes);
        let part = piece.split_to(len.min(piece.len()));
        let end = self.write_offset + part.len() as u64;
        run_blocking(move || spill.file.write_all_at(&part, position)).await?;
        self.write_offset = end;
        Ok(true)
    }

    /// Returns the position in the file of a piece that starts at `offset`, and the size that it may have.
    fn extent(&self, offset: u64, bytes_max: u64) -> (u64, usize) {
        let position = offset % self.granted_bytes;
        let len = usize::try_from(bytes_max.min(self.granted_bytes - position)).unwrap_or(usize::MAX);
        (position, len.min(PIECE_BYTES_MAX))
    }

    /// Removes the oldest piece. After a failure the spool is empty, so that no later piece follows the gap.
    async fn pop(&mut self) -> Result<Bytes, QueryError> {
        if let Some(piece) = self.in_memory.pop_front() {
            self.memory_bytes -= piece.len();
            return Ok(piece);
        }
        let spill = self.file.clone().expect("what is not in memory is in the file");
        let (position, len) = self.extent(self.read_offset, self.write_offset - self.read_offset);
        let read = move || {
            let mut piece = vec![0; len];
            spill.file.read_exact_at(&mut piece, position).map(|()| Bytes::from(piece))
        };
        let result = run_blocking(read).await;
        self.read_offset += len as u64;
        if result.is_err() || self.read_offset == self.write_offset {
            self.read_offset = 0;
            self.write_offset = 0;
        }
        result
    }

    /// Creates or extends the file, unless there is no disk space or memory for that.
    async fn grow_file(&mut self) -> Result<(), QueryError> {
        let mut memory = Reservation::default();
        // An eighth of the pool is left for the rows that connections have taken from their spools.
        let has_memory = self.file.is_some()
            || (self.pool.reserved_bytes() < self.pool.capacity_bytes() / 8 * 7
                && self.pool.try_grow(&mut memory, PIECE_BYTES_MAX));
        if !(has_memory && self.quota.try_grant_half(self.granted_bytes).await) {
            self.next_grant_at = Instant::now() + GRANT_RETRY_DELAY;
            return Ok(());
        }
        if self.file.is_none() {
            let streams = self.streams.clone();
            let file = run_blocking(move || create_unnamed_file(&streams)).await?;
            self.file = Some(Arc::new(SpillFile { file, _memory: memory }));
        }
        self.granted_bytes += SPILL_GRANT_BYTES as u64;
        Ok(())
    }
}

/// Waits until the client has paused between two fetches for so long that it must give way.
async fn stalled_between_fetches(
    mut is_fetching: watch::Receiver<bool>,
    has_waiters: &impl Fn() -> bool,
) -> QueryError {
    loop {
        let is_paused = !*is_fetching.borrow_and_update();
        tokio::select! {
            biased;
            Ok(()) = is_fetching.changed() => {}
            error = stalled(has_waiters), if is_paused => return error,
            else => return pending().await,
        }
    }
}

/// Removes up to `len` bytes from the start of `piece`, and returns a copy. A slice would keep its query's whole
/// reservation alive.
fn split_copy(piece: &mut Bytes, len: usize) -> Bytes {
    Bytes::copy_from_slice(&piece.split_to(len.min(piece.len())))
}

/// A crash before the name is removed leaves an empty file, which the next start removes.
fn create_unnamed_file(streams: &Streams) -> io::Result<File> {
    static FILES: AtomicU64 = AtomicU64::new(0);
    let dir = Disk::open(&streams.spill_dir().map_err(io::Error::other)?)?;
    let number = FILES.fetch_add(1, Ordering::Relaxed);
    let name = PathBuf::from(format!("query-{}-{number}", std::process::id()));
    let file = dir.create_file(&name)?;
    dir.remove_file(&name)?;
    Ok(file)
}

async fn run_blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> Result<T, QueryError> {
    tokio::task::spawn_blocking(work).await.unwrap_or_else(|error| Err(error.into())).map_err(|error| {
        let message = format!("the unread rows of this result cannot be buffered on disk: {error}");
        QueryError::new(QueryErrorKind::Disk, message).hint(HINT)
    })
}

fn disk_full_error() -> QueryError {
    QueryError::new(QueryErrorKind::Disk, "there is not enough disk space for the unread rows of this result")
        .hint(format!("{HINT}, or free space on the data directory's disk"))
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_a_pause_between_fetches_is_a_stall() {
        let (is_fetching, watched) = watch::channel(false);
        let started_at = Instant::now();
        let client = async {
            for (state, seconds) in [(false, 4), (true, 0), (false, 4), (true, 60), (false, 60)] {
                is_fetching.send_replace(state);
                sleep(Duration::from_secs(seconds)).await;
            }
        };
        let stall = async {
            stalled_between_fetches(watched, &|| true).await;
            started_at.elapsed().as_secs()
        };
        assert_eq!(tokio::join!(client, stall).1, 4 + 4 + 60 + 5);
    }
}
