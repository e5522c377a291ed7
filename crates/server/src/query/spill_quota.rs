//! `SpillQuota`: grants disk space to the spill files of one query, within `--query-disk` and what appends can spare.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use quantity::show_bytes;
use query_wire::{QueryError, QueryErrorKind, SPILL_GRANT_BYTES};
use streams::Streams;
use tokio::time::sleep;

use crate::config::QueryLimits;

/// How often a query checks whether appends need its disk space.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

pub(super) struct SpillQuota<'s> {
    streams: &'s Streams,
    limits: QueryLimits,
    is_used: AtomicBool,
}

impl SpillQuota<'_> {
    pub(super) fn new(streams: &Streams, limits: QueryLimits) -> SpillQuota<'_> {
        SpillQuota { streams, limits, is_used: AtomicBool::new(false) }
    }

    /// Allows [`SPILL_GRANT_BYTES`] more to a query whose spill files have `used` bytes.
    pub(super) async fn grant(&self, used: u64) -> Result<(), QueryError> {
        self.is_used.store(true, Ordering::Relaxed);
        let QueryLimits { memory, disk, .. } = self.limits;
        if !self.allows_more(used) {
            let message = format!(
                "the query needs more than {} of memory and {} of disk space",
                show_bytes(memory),
                show_bytes(disk)
            );
            return Err(QueryError::new(QueryErrorKind::Disk, message)
                .hint("sort, group or join fewer rows or columns, or raise --query-disk"));
        }
        if self.reserve(SPILL_GRANT_BYTES).await { Ok(()) } else { Err(self.disk_full_error()) }
    }

    /// Like [`SpillQuota::grant`], for a file that may stay for long: it leaves others as much spare space as it has.
    pub(super) async fn try_grant_half(&self, used: u64) -> bool {
        // The next measurement of the disk releases the part that is not written.
        let bytes = usize::try_from(used).unwrap_or(usize::MAX).saturating_add(SPILL_GRANT_BYTES);
        let is_granted = self.allows_more(used) && self.reserve(bytes).await;
        self.is_used.fetch_or(is_granted, Ordering::Relaxed);
        is_granted
    }

    async fn reserve(&self, bytes: usize) -> bool {
        let streams = self.streams.clone();
        chunk_store::spawn_store_work(move || streams.reserve_spill_space(bytes)).await.unwrap_or(false)
    }

    /// Returns whether `--query-disk` allows another grant.
    fn allows_more(&self, used: u64) -> bool {
        used.saturating_add(SPILL_GRANT_BYTES as u64) <= self.limits.disk
    }

    /// Returns whether the query has tried to spill.
    pub(super) fn is_used(&self) -> bool {
        self.is_used.load(Ordering::Relaxed)
    }

    /// Waits until the query must end, because it has spilled and the disk is filling up.
    pub(super) async fn revoked(&self) -> QueryError {
        while !(self.is_used() && self.streams.needs_spill_space_back()) {
            sleep(POLL_INTERVAL).await;
        }
        self.disk_full_error()
    }

    fn disk_full_error(&self) -> QueryError {
        let message = format!(
            "the query needs more than {} of memory, and there is not enough disk space to spill",
            show_bytes(self.limits.memory)
        );
        QueryError::new(QueryErrorKind::Disk, message).hint(
            "free space on the data directory's disk, raise --query-memory, or sort, group or join fewer rows",
        )
    }
}
