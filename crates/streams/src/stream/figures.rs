//! `Figures`: what people and monitors want to know about a named stream.

use std::time::Duration;

use host::locked;
use rtrans::{Reader, TransId};

use crate::log::state::ConsumerState;
use crate::site::name::SEALER;
use crate::stream::Stream;

/// The figures name at most this many consumers.
const CONSUMERS_MAX: usize = 10;

/// The figures of a stream.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Figures {
    /// How many rows its table has. `None` while the store was not read, and while the log cannot be read.
    pub rows: Option<u64>,
    /// The records a second in the last minute.
    pub rate: f64,
    /// The records of each minute of the last hour, as far as this process has appended them. The oldest comes first.
    pub last_hour: Vec<u64>,
    /// How many records this process has appended.
    pub appended: u64,
    /// How many records are not sealed.
    pub unsealed: u64,
    /// How long the first of them has waited.
    pub waits: Option<Duration>,
    /// The size of its chunks.
    pub bytes: u64,
    /// The size of the replaced and expired files that wait for deletion. `None` if the store is a bucket.
    pub dead_bytes: Option<u64>,
    /// How many chunks it has.
    pub chunks: usize,
    /// How many values are in no column.
    pub misfits: u64,
    /// How many consumers it has, besides its sealer.
    pub consumers: usize,
    /// The consumers for which the most records wait, with the slowest first.
    pub slowest: Vec<ConsumerState>,
}

impl Stream {
    /// Returns its figures. May wait for the disk, unless that is known to hang, but not for the store.
    pub fn figures(&self) -> Figures {
        let (stream, now) = (self, self.log().clock.monotonic());
        let mut figures = {
            let flow = locked(self.log().flow());
            Figures {
                rate: flow.rate(now),
                last_hour: flow.last_hour(now),
                appended: flow.records,
                dead_bytes: self.named().and_then(|named| named.dead_files.bytes()),
                ..Figures::default()
            }
        };
        let Some(log) = (!stream.is_disk_silent()).then(|| stream.reader().ok()).flatten() else {
            return figures;
        };
        if let Some(backlog) = stream.backlogs().pop().filter(|backlog| backlog.records > 0) {
            (figures.unsealed, figures.waits) = (backlog.records, Some(backlog.waits));
        }
        if let Some(outlook) = self.own().ok().and_then(|own| own.output.outlook()) {
            let (table, first) = (&outlook.dataset, outlook.first_unsealed);
            let sealed: u64 =
                table.chunks().iter().flat_map(|chunk| chunk.files.values()).map(|file| file.rows).sum();
            figures.rows = Some(sealed + first.map_or(0, |first| records_from(&log, first)));
            (figures.bytes, figures.chunks) = (table.sealed_bytes(), table.chunks().len());
            figures.misfits = table.shape().map_or(0, sealer::Shape::misfits);
        }
        let mut consumers = log.consumers().unwrap_or_default();
        consumers.retain(|consumer| consumer.name != SEALER);
        consumers.sort_by_key(|consumer| std::cmp::Reverse(consumer.lag));
        figures.consumers = consumers.len();
        figures.slowest = stream.state_with(&log, consumers.into_iter().take(CONSUMERS_MAX)).consumers;
        figures
    }
}

/// Counts the records from one on, without those that were given up.
fn records_from(log: &Reader, first: TransId) -> u64 {
    let mut gaps = log.gaps().unwrap_or_default();
    gaps.sort_unstable();
    let (mut next, mut records) = (first, 0);
    for (from, last) in gaps {
        records += from.get().saturating_sub(next.get());
        next = next.max(last.next());
    }
    records + log.next_id().get().saturating_sub(next.get())
}
