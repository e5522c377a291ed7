//! `FileReads`: serves an engine's reads of table files, many at a time and within the memory budget.
//!
//! A query has reserved the memory for a few reads, so it always makes progress. It borrows more from the pool while that
//! is free, because a bucket's latency would otherwise limit the throughput.

use std::ops::Range;
use std::sync::Arc;

use budget::{MemoryPool, Reservation};
use bytes::Bytes;
use futures_util::future::try_join_all;
use object_cache::Immutable;
use object_store::{GetOptions, GetRange};
use query_wire::PAYLOAD_BYTES_MAX;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::limits::reserved_bytes::with_reservation;
use crate::s3::FileLocation;

/// How many reads fit in the memory that each query reserves.
pub(super) const RESERVED_READS: usize = 6;

/// The cache downloads whole blocks, so even a small read takes this much memory.
const READ_BYTES_MIN: usize = 64 << 10;

/// A query borrows at most this share of the pool, which also has the responses to all other clients.
const POOL_SHARE: usize = 8;

/// The most requests to a bucket that a query has in flight. Each needs a connection.
const REQUESTS_MAX: usize = 256;

#[derive(Debug)]
pub(super) struct FileReads {
    pool: MemoryPool,
    /// A permit for each [`READ_BYTES_MIN`] that may be in flight.
    window: Arc<Semaphore>,
    reserved: Arc<Semaphore>,
    requests: Semaphore,
}

/// The bytes of a read, and how many were downloaded for it.
pub(super) struct Reply {
    pub(super) bytes: Bytes,
    pub(super) downloaded_bytes: u64,
}

/// The memory of one read.
struct ReadMemory {
    _window: Option<OwnedSemaphorePermit>,
    _borrowed: Reservation,
    _reserved: Option<OwnedSemaphorePermit>,
}

impl FileReads {
    pub(super) fn new(pool: &MemoryPool) -> FileReads {
        let window_bytes = (pool.capacity_bytes() / POOL_SHARE).max(RESERVED_READS * PAYLOAD_BYTES_MAX);
        FileReads {
            pool: pool.clone(),
            window: Arc::new(Semaphore::new(window_bytes / READ_BYTES_MIN)),
            reserved: Arc::new(Semaphore::new(RESERVED_READS)),
            requests: Semaphore::new(REQUESTS_MAX.min(host::spare_handles()).max(RESERVED_READS)),
        }
    }

    /// Waits for a share of the reserved memory, for another kind of request.
    pub(super) async fn reserved_share(&self) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.reserved).acquire_owned().await.ok()
    }

    /// Reads ranges of at most [`PAYLOAD_BYTES_MAX`] in all.
    pub(super) async fn read(
        &self,
        file: &FileLocation<'_>,
        ranges: &[Range<u64>],
    ) -> object_store::Result<Reply> {
        let memory = self.reserve(ranges).await;
        let immutable = Immutable::default();
        let read_range = async |range: &Range<u64>| {
            let _request = self.requests.acquire().await;
            let mut options =
                GetOptions { range: Some(GetRange::Bounded(range.clone())), ..GetOptions::default() };
            if file.immutable_in.is_some() {
                options.extensions.insert(immutable.clone());
            }
            file.store.get_opts(&file.path, options).await?.bytes().await
        };
        let parts = try_join_all(ranges.iter().map(read_range)).await?;
        let bytes = match parts.as_slice() {
            [only] => only.clone(),
            several => several.concat().into(),
        };
        Ok(Reply { bytes: with_reservation(bytes, memory), downloaded_bytes: immutable.downloaded_bytes() })
    }

    async fn reserve(&self, ranges: &[Range<u64>]) -> ReadMemory {
        let permits_of = |range: &Range<u64>| (range.end - range.start).div_ceil(READ_BYTES_MIN as u64);
        let permits = u32::try_from(ranges.iter().map(permits_of).sum::<u64>()).unwrap_or(u32::MAX);
        let window = Arc::clone(&self.window).acquire_many_owned(permits).await.ok();
        let mut borrowed = Reservation::default();
        let has_borrowed = self.pool.try_grow(&mut borrowed, permits as usize * READ_BYTES_MIN);
        let reserved = if has_borrowed { None } else { self.reserved_share().await };
        ReadMemory { _window: window, _borrowed: borrowed, _reserved: reserved }
    }
}

impl From<Bytes> for Reply {
    fn from(bytes: Bytes) -> Reply {
        Reply { bytes, downloaded_bytes: 0 }
    }
}
