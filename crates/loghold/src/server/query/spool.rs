//! Buffers the rest of a result whose client reads it in parts, so that its query finishes and frees its engine.
//!
//! The buffer is a queue: its oldest bytes are in memory, and the others in an unnamed spill file.

use std::collections::VecDeque;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use budget::{MemoryPool, Reservation};
use bytes::Bytes;
use host::{Disk, File};
use quantity::show_bytes;
use query_wire::{QueryError, QueryErrorKind, SPILL_GRANT_BYTES};
use streams::Streams;
use tokio::sync::mpsc::{Receiver, Sender, channel};

use crate::server::config::QueryLimits;
use crate::server::limits::reserved_bytes::with_reservation;
use crate::server::query::engine_process::ResultPiece;
use crate::server::query::spill_quota::SpillQuota;

/// How much of one result is buffered in memory.
const MEMORY_BYTES_MAX: usize = 1 << 20;

/// The size limit of a buffered piece.
const PIECE_BYTES_MAX: usize = 64 << 10;

const HINT: &str = "read the result in one piece, without a fetch size or a cursor";

struct Spool<'s> {
    streams: &'s Streams,
    quota: &'s SpillQuota<'s>,
    disk_bytes_max: u64,
    pool: &'s MemoryPool,
    in_memory: VecDeque<Bytes>,
    memory_bytes: usize,
    file: Option<Arc<SpillFile>>,
    /// The file's unread bytes are those between these offsets.
    read_offset: u64,
    write_offset: u64,
    granted_bytes: u64,
}

struct SpillFile {
    file: File,
    /// Covers the piece that is on its way from the file to the client.
    _memory: Reservation,
}

/// Returns a receiver of `first` and then `pieces`, which are read as fast as they arrive. If they do not fit, the
/// query is cancelled, and an error follows those that did. Dropping the receiver frees everything.
pub(super) fn start(
    first: Bytes,
    pieces: Receiver<ResultPiece>,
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
            disk_bytes_max: limits.disk,
            pool: &pool,
            in_memory: VecDeque::new(),
            memory_bytes: 0,
            file: None,
            read_offset: 0,
            write_offset: 0,
            granted_bytes: 0,
        };
        let last = tokio::select! {
            last = spool.run(first, pieces, &client) => last,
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
        client: &Sender<ResultPiece>,
    ) -> Option<ResultPiece> {
        let last = self.fill(first, pieces, client).await?;
        while !self.is_empty() {
            let slot = client.reserve().await.ok()?;
            match self.pop().await {
                Ok(piece) => slot.send(Ok(Some(piece))),
                Err(error) => return Some(Err(error)),
            }
        }
        Some(last)
    }

    /// Buffers pieces until the query ends or one does not fit, and meanwhile serves the client.
    async fn fill(
        &mut self,
        mut piece: Bytes,
        mut pieces: Receiver<ResultPiece>,
        client: &Sender<ResultPiece>,
    ) -> Option<ResultPiece> {
        loop {
            while !piece.is_empty() {
                if let Err(error) = self.push(piece.split_to(piece.len().min(PIECE_BYTES_MAX))).await {
                    return Some(Err(error));
                }
            }
            tokio::select! {
                biased;
                slot = client.reserve(), if !self.is_empty() => match self.pop().await {
                    Ok(oldest) => slot.ok()?.send(Ok(Some(oldest))),
                    Err(error) => return Some(Err(error)),
                },
                next = pieces.recv() => match next? {
                    Ok(Some(next)) => piece = next,
                    last => return Some(last),
                },
            }
        }
    }

    fn is_empty(&self) -> bool {
        self.in_memory.is_empty() && self.write_offset == 0
    }

    async fn push(&mut self, piece: Bytes) -> Result<(), QueryError> {
        // Half of the pool is left for what cannot spill.
        let fits_in_memory = self.write_offset == 0
            && self.memory_bytes + piece.len() <= MEMORY_BYTES_MAX
            && self.pool.reserved_bytes() < self.pool.capacity_bytes() / 2;
        let mut memory = Reservation::default();
        if fits_in_memory && self.pool.try_grow(&mut memory, piece.len()) {
            self.memory_bytes += piece.len();
            // The original would keep its query's whole reservation alive.
            self.in_memory.push_back(with_reservation(Bytes::copy_from_slice(&piece), memory));
            return Ok(());
        }
        let (offset, end) = (self.write_offset, self.write_offset + piece.len() as u64);
        if end > self.granted_bytes {
            self.grant().await?;
        }
        let spill = self.file().await?;
        run_blocking(move || spill.file.write_all_at(&piece, offset)).await?;
        self.write_offset = end;
        Ok(())
    }

    /// Removes the oldest piece. After a failure the spool is empty, so that no later piece follows the gap.
    async fn pop(&mut self) -> Result<Bytes, QueryError> {
        if let Some(piece) = self.in_memory.pop_front() {
            self.memory_bytes -= piece.len();
            return Ok(piece);
        }
        let (spill, offset) = (self.file().await?, self.read_offset);
        let len = usize::try_from(self.write_offset - offset).unwrap_or(usize::MAX).min(PIECE_BYTES_MAX);
        let read = move || {
            let mut piece = vec![0; len];
            spill.file.read_exact_at(&mut piece, offset).map(|()| Bytes::from(piece))
        };
        let result = run_blocking(read).await;
        self.read_offset += len as u64;
        if result.is_err() || self.read_offset == self.write_offset {
            (self.read_offset, self.write_offset) = (0, 0);
        }
        result
    }

    async fn grant(&mut self) -> Result<(), QueryError> {
        if !self.quota.allows_more(self.granted_bytes) {
            let disk = show_bytes(self.disk_bytes_max);
            let message = format!("the unread rows of this result need more than {disk} of disk space");
            let hint = format!("{HINT}, or raise --query-disk");
            return Err(QueryError::new(QueryErrorKind::Disk, message).hint(hint));
        }
        self.quota.grant(self.granted_bytes).await.map_err(|_| disk_full_error())?;
        self.granted_bytes += SPILL_GRANT_BYTES as u64;
        Ok(())
    }

    /// Returns the spill file, which the first call creates.
    async fn file(&mut self) -> Result<Arc<SpillFile>, QueryError> {
        if let Some(file) = &self.file {
            return Ok(Arc::clone(file));
        }
        let mut memory = Reservation::default();
        if !self.pool.try_grow(&mut memory, PIECE_BYTES_MAX) {
            let message = "other half-read results and prepared statements take all memory for this result";
            return Err(QueryError::new(QueryErrorKind::Memory, message).hint(HINT));
        }
        let streams = self.streams.clone();
        let file = run_blocking(move || create_unnamed_file(&streams)).await?;
        Ok(Arc::clone(self.file.insert(Arc::new(SpillFile { file, _memory: memory }))))
    }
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
    QueryError::new(QueryErrorKind::Disk, "the disk has no space to spare for the unread rows of this result")
        .hint(format!("{HINT}, or free space on the data directory's disk"))
}
