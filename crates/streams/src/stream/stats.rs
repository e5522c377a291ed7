//! `StreamStats`: the statistics of a named stream, for users and monitoring.

use std::time::Duration;

use host::locked;
use rtrans::{Reader, TransId};

use crate::log::state::ConsumerState;
use crate::metadata::name::SEALER;
use crate::stream::NamedStream;

/// The maximum number of consumers listed in the statistics.
const CONSUMERS_MAX: usize = 10;

/// The statistics of a stream.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct StreamStats {
    /// The number of rows in the table. `None` until the store has been read, and while the log is unreadable.
    pub rows: Option<u64>,
    /// The average number of records per second over the last minute.
    pub rate: f64,
    /// The records that this process appended in each minute of the last hour, oldest first.
    pub last_hour: Vec<u64>,
    /// How many records this process has appended.
    pub appended: u64,
    /// How many records are not sealed.
    pub unsealed: u64,
    /// The age of the oldest unsealed record.
    pub unsealed_age: Option<Duration>,
    /// The total size of the table's chunks.
    pub bytes: u64,
    /// The size of the replaced and expired files that wait for deletion. `None` if the store is a bucket.
    pub dead_bytes: Option<u64>,
    /// The number of chunks in the table.
    pub chunks: usize,
    /// The number of misfits: values whose type fits no column of the table.
    pub misfits: u64,
    /// The number of consumers, not counting the sealer.
    pub consumers: usize,
    /// The consumers with the largest lag, slowest first.
    pub slowest: Vec<ConsumerState>,
}

impl NamedStream {
    /// Returns the stream's statistics. May block on the disk, unless the disk is known to hang. Never contacts the
    /// store.
    pub fn stats(&self) -> StreamStats {
        let now = self.log().clock.monotonic();
        let mut stats = {
            let ingest = locked(self.log().ingest_rate());
            StreamStats {
                rate: ingest.rate(now),
                last_hour: ingest.last_hour(now),
                appended: ingest.records,
                dead_bytes: self.state.dead_files.bytes(),
                ..StreamStats::default()
            }
        };
        if self.is_disk_hung() {
            return stats;
        }

        let Ok(log) = self.reader() else { return stats };
        if let Some(backlog) = self.backlogs().pop()
            && backlog.records > 0
        {
            stats.unsealed = backlog.records;
            stats.unsealed_age = Some(backlog.age);
        }

        if let Some(table_status) = self.output.table_status() {
            let table = &table_status.dataset;
            let sealed: u64 = table
                .shared_chunks()
                .iter()
                .flat_map(|chunk| chunk.files.values())
                .map(|file| file.rows)
                .sum();
            stats.rows =
                Some(sealed + table_status.first_unsealed.map_or(0, |first| records_from(&log, first)));
            stats.bytes = table.sealed_bytes();
            stats.chunks = table.shared_chunks().len();
            stats.misfits = table.shape().map_or(0, sealer::Shape::misfits);
        }

        let _retried = self.restore_group_consumers();
        let mut consumers = log.consumers().unwrap_or_default();
        consumers.retain(|consumer| consumer.name != SEALER);
        self.correct_lag(&mut consumers);
        consumers.sort_by_key(|consumer| std::cmp::Reverse(consumer.lag));
        stats.consumers = consumers.len();
        stats.slowest = self.state_with(&log, consumers.into_iter().take(CONSUMERS_MAX)).consumers;
        stats
    }
}

/// Counts the records from `first` on, excluding gaps (damaged records whose loss was accepted).
fn records_from(log: &Reader, first: TransId) -> u64 {
    let mut gaps = log.gaps().unwrap_or_default();
    gaps.sort_unstable();
    let mut next = first;
    let mut records = 0;
    for (from, last) in gaps {
        records += from.get().saturating_sub(next.get());
        next = next.max(last.next());
    }
    records + log.next_id().get().saturating_sub(next.get())
}
