//! `Queue`: the state that callers share, with the records of the next round. One lock protects it.

use std::collections::VecDeque;
use std::sync::Arc;
use std::task::Waker;
use std::time::Duration;

use super::round::Round;
use super::settled::Settled;
use super::unclaimed::Unclaimed;
use crate::append::Appended;
use crate::append_key::KeyedAppend;
use crate::control::Control;
use crate::error::Error;
use crate::frame::{Outgoing, Unframed};
use crate::ids::TransId;
use crate::metrics::Metrics;
use crate::options::{Level, Options, WhenFull};
use crate::store::Store;
use crate::sync::thread::{JoinHandle, Thread};
use crate::timelines::Fork;

/// What callers share.
#[derive(Debug, Default)]
pub(crate) struct Queue {
    /// Records of the open round: full buffers, then the one that is filled.
    pub(crate) full: VecDeque<Outgoing>,
    pub(crate) open: Outgoing,
    pub(crate) round: Arc<Round>,
    /// The highest level that a caller in the open round asked for.
    pub(crate) level: Level,
    /// Threads that wait for the open round. Any of them may lead it.
    pub(crate) waiters: Vec<Thread>,
    /// The highest [`Queued::needed`] of the tickets in the open round, for which no thread has to wait; 0 if it has
    /// none.
    pub(crate) tickets_need: u64,
    pub(crate) unclaimed: Unclaimed,
    /// The store. A leader takes it out for its round.
    pub(crate) store: Option<Store>,
    pub(crate) turn: Turn,
    pub(crate) delay: BatchDelay,
    /// Callers that want the store for themselves, and wait until no round is under way. They come before the next round.
    pub(crate) exclusive_waiters: usize,
    /// Bytes in all buffers, including those that are being written.
    pub(crate) bytes: usize,
    pub(crate) spare: Vec<(Vec<u8>, Vec<u32>)>,
    pub(crate) epoch: u64,
    /// The first record that is not trimmed.
    pub(crate) first: u64,
    pub(crate) settled: Settled,
    /// How many callers wait for a position that makes trims keep more than the settled ones do.
    pub(crate) holding_back: usize,
    /// All counters but those of times.
    pub(crate) metrics: Metrics,
    /// Why the log accepts nothing any more.
    pub(crate) failure: Option<Error>,
    /// Futures that wait for room.
    pub(crate) room_wakers: Vec<Waker>,
    /// The log is being closed, so it accepts only entries that wait for earlier ones to be readable.
    pub(crate) is_closing: bool,
    /// The thread that leads when no caller waits runs, or is being started.
    pub(crate) has_thread: bool,
    /// That thread, once it has slept and may have to be woken.
    pub(crate) commit_thread: Option<Thread>,
    /// The one that was started last, so that closing can wait for it.
    pub(crate) started: Option<JoinHandle<()>>,
    /// That thread has to end.
    pub(crate) is_closed: bool,
}

/// What the store is reserved for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Turn {
    /// Nothing. A round is under way if the store is taken out.
    #[default]
    Free,
    /// A leader waits for other callers to join its round.
    Gathering,
    /// Work that leaves the ids as they are. The next round fills meanwhile.
    Reserved,
    /// Work that may change the next id: no append gets an id until it is done.
    Exclusive,
}

/// An entry that was put into a round.
#[derive(Clone, Debug)]
pub(crate) struct Queued {
    pub(crate) round: Arc<Round>,
    /// The first record, and the id after the last one.
    pub(crate) first: u64,
    pub(crate) next: u64,
    /// If the round fails in part, the entry was written if all records below this id were.
    pub(crate) needed: u64,
}

impl Queued {
    /// Returns the id of its first record, if it has any.
    pub(crate) fn first_id(&self) -> Option<TransId> {
        TransId::new(self.first).filter(|_| self.first < self.next)
    }

    pub(crate) fn appended(&self, reached: Level) -> Appended {
        Appended { first: self.first_id(), count: self.next.saturating_sub(self.first), reached }
    }
}

/// What is put into a round.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Entry<'a> {
    pub(crate) records: &'a [Unframed<'a>],
    pub(crate) controls: &'a [Control],
    pub(crate) level: Level,
    /// The record that the log has to end with; 0 if it must have no records.
    pub(crate) expect_last: Option<u64>,
    pub(crate) epoch: Option<u64>,
    /// A record that has to be in the log, or on its way there.
    pub(crate) expect_id: Option<TransId>,
}

impl Entry<'_> {
    fn bytes(&self) -> usize {
        self.records.iter().map(|record| Outgoing::bytes_of(record.payload.len())).sum()
    }

    /// Whether it has only positions of consumers. These are adjusted to a rollback when they are written.
    fn is_of_consumers(&self) -> bool {
        let is_position = |control: &Control| matches!(control, Control::Position { .. });
        !self.controls.is_empty() && self.controls.iter().all(is_position) && self.expect_id.is_none()
    }

    /// Whether it only waits until earlier entries are readable.
    fn is_refresh(&self) -> bool {
        self.records.is_empty() && self.controls.is_empty() && self.level < Level::Disk
    }
}

impl Queue {
    /// Returns an empty queue that continues after the records of the store, without a thread yet.
    pub(crate) fn new(store: Store) -> Queue {
        Queue {
            open: Outgoing::new(store.next(), Vec::new(), Vec::new()),
            level: Level::Os,
            epoch: store.state().epoch,
            first: store.state().first,
            settled: Settled::of(store.state()),
            store: Some(store),
            ..Queue::default()
        }
    }

    /// Whether an entry can be added now. Otherwise it has to wait.
    ///
    /// # Errors
    /// If the log has ended, if it is full and callers do not wait, and if a condition of the entry does not hold.
    pub(crate) fn admits(&self, entry: &Entry<'_>, options: &Options) -> Result<bool, Error> {
        if let Some(failure) = &self.failure {
            return Err(failure.clone());
        }
        if self.is_closing && !entry.is_refresh() {
            return Err(Error::Closed);
        }
        if self.turn == Turn::Exclusive && !entry.is_of_consumers() {
            return Ok(false);
        }
        let bytes = entry.bytes();
        let bytes_max = options.in_flight_bytes_max;
        // An entry that is larger than the limit is accepted when nothing else is in flight.
        if bytes > 0 && self.bytes > 0 && self.bytes.saturating_add(bytes) > bytes_max {
            return match options.when_full {
                WhenFull::Wait => Ok(false),
                WhenFull::Refuse => Err(Error::Full { in_flight_bytes_max: bytes_max as u64 }),
            };
        }
        if entry.epoch.is_some_and(|epoch| epoch < self.epoch) {
            return Err(Error::Fenced { epoch: self.epoch });
        }
        if let Some(id) = entry.expect_id.filter(|id| id.get() >= self.open.next()) {
            return Err(Error::BeyondEnd { id, last: TransId::new(self.open.next().saturating_sub(1)) });
        }
        entry.expect_last.map_or(Ok(()), |expected| self.expect_last(expected)).map(|()| true)
    }

    /// Adds an admitted entry.
    pub(crate) fn push(&mut self, entry: &Entry<'_>, options: &Options) -> Queued {
        let len = entry.bytes();
        if self.open.pushed.saturating_add(len) > options.batch_bytes_max as usize {
            self.begin_buffer();
        }
        let first = self.open.next();
        for record in entry.records {
            self.open.push(record);
        }
        let first_id = TransId::new(first);
        self.open.controls.extend(entry.controls.iter().map(|control| match (control, first_id) {
            (Control::Keyed(append), Some(first)) => Control::Keyed(KeyedAppend { first, ..*append }),
            (Control::Source(span), Some(first)) => Control::Source(span.in_batch_at(first)),
            (Control::Fork(fork), _) => Control::Fork(Fork { after: first.saturating_sub(1), ..*fork }),
            (control, _) => control.clone(),
        }));
        self.bytes += len;
        self.metrics.appends += 1;
        self.level = self.level.max(entry.level);
        let next = self.open.next();
        // Controls without records lie in front of record `next`, so they are known to be written only if that record is.
        let has_controls_only = entry.records.is_empty() && !entry.controls.is_empty();
        let needed = next.saturating_add(u64::from(has_controls_only));
        Queued { round: Arc::clone(&self.round), first, next, needed }
    }

    /// Continues in another buffer, unless this one is empty.
    fn begin_buffer(&mut self) {
        if !self.open.is_empty() {
            let (buffer, offsets) = self.spare.pop().unwrap_or_default();
            let open = Outgoing::new(self.open.next(), buffer, offsets);
            self.full.push_back(std::mem::replace(&mut self.open, open));
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.open.is_empty() && self.full.is_empty()
    }

    /// Frees the buffers that have no records.
    pub(crate) fn free_buffers(&mut self) {
        self.spare = Vec::new();
        if self.open.is_empty() {
            self.open = Outgoing::new(self.open.first, Vec::new(), Vec::new());
        }
    }

    /// Takes the open round out, and opens the next one.
    pub(crate) fn take(&mut self) -> (VecDeque<Outgoing>, Arc<Round>, Level, Vec<Thread>) {
        self.begin_buffer();
        self.tickets_need = 0;
        let batches = std::mem::take(&mut self.full);
        let level = std::mem::replace(&mut self.level, Level::Os);
        (batches, std::mem::take(&mut self.round), level, std::mem::take(&mut self.waiters))
    }

    /// Returns the number of records in the open round.
    fn records(&self) -> u64 {
        self.open.next().wrapping_sub(self.full.front().unwrap_or(&self.open).first)
    }

    /// Returns how long a leader waits for other callers; `None` when waiting is not worth it.
    pub(crate) fn delay_max(&self) -> Option<Duration> {
        let has_time = self.level == Level::Disk && self.exclusive_waiters == 0;
        self.delay.wait_max(self.waiters.len()).filter(|_| has_time)
    }

    /// Whether a leader is waiting for other callers, and all of them have come.
    pub(crate) fn is_gathered(&self) -> bool {
        self.turn == Turn::Gathering && self.delay.is_complete(self.waiters.len(), self.records())
    }

    /// Whether the store is there, and reserved for nothing.
    pub(crate) fn is_at_rest(&self) -> bool {
        self.store.is_some() && self.turn == Turn::Free
    }

    /// Whether a caller may lead the open round now.
    pub(crate) fn is_free(&self) -> bool {
        self.is_at_rest() && self.exclusive_waiters == 0
    }

    pub(crate) fn has_tickets(&self) -> bool {
        self.tickets_need > 0
    }

    /// Returns [`Error::Conflict`] unless the log ends with this record, which may be trimmed. 0 stands for a log
    /// without records, whether it is new or a trim has emptied it.
    fn expect_last(&self, expected: u64) -> Result<(), Error> {
        let found = self.open.next().saturating_sub(1);
        if expected == found || expected == 0 && found < self.first {
            return Ok(());
        }
        Err(Error::Conflict { expected: TransId::new(expected), found: TransId::new(found) })
    }

    /// Notes the error of a round, and takes the open round out. That has ids which follow records that do not exist
    /// now, so it fails too. Returns it with its waiters, and the number by which tickets claim the error.
    pub(crate) fn fail(
        &mut self,
        error: &Error,
        has_hit_tickets: bool,
    ) -> (Arc<Round>, Vec<Thread>, Option<u64>) {
        if error.ends_writing() {
            self.failure.get_or_insert_with(|| error.clone());
        }
        let claim = (has_hit_tickets || self.has_tickets()).then(|| self.unclaimed.add(error.clone()));
        let (_, round, _, waiters) = self.take();
        self.bytes = 0;
        (round, waiters, claim)
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.is_empty() && self.waiters.is_empty() && !self.has_tickets()
    }

    /// Continues the ids after the store's last record, if no record waits.
    pub(crate) fn renumber(&mut self) {
        let Some(next) = self.store.as_ref().map(Store::next) else { return };
        if self.full.is_empty() && self.open.count() == 0 {
            self.open.first = next;
        }
    }
}

/// The share of a sync that may be spent on waiting: 35 of 100.
const SHARE_PERCENT: u32 = 35;

/// The weight of the newest sync in the mean: an eighth.
const WEIGHT: u32 = 8;

/// What the last group commits were like.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct BatchDelay {
    /// The mean of the last syncs.
    sync: Duration,
    /// How many threads waited for the last one.
    threads: usize,
    /// How many records the last two had, the newest one first.
    records: [u64; 2],
}

impl BatchDelay {
    /// Returns how long the next leader may wait at most; `None` when waiting is not worth it.
    pub(crate) fn wait_max(&self, threads: usize) -> Option<Duration> {
        let limit = self.sync.saturating_mul(SHARE_PERCENT) / 100;
        let is_worth_it = if threads > 0 { self.threads > 1 } else { self.burst() > 1 };
        (is_worth_it && !limit.is_zero()).then_some(limit)
    }

    /// Whether as many callers have come as last time.
    ///
    /// If no thread waits yet, a producer is appending one record after another, and waits for one of them when
    /// it is done. A future does not show that it waits: then the leader may wait for the whole time.
    pub(crate) fn is_complete(&self, threads: usize, records: u64) -> bool {
        if threads > 0 { threads >= self.threads } else { records >= self.burst() }
    }

    /// Notes a group commit: how many threads waited for it, how many records it had, and how long its sync took.
    pub(crate) fn note(&mut self, threads: usize, records: u64, sync: Duration) {
        self.threads = threads;
        self.records = [records, self.records[0]];
        self.sync = if self.sync.is_zero() {
            sync
        } else {
            self.sync.saturating_mul(WEIGHT - 1).saturating_add(sync) / WEIGHT
        };
    }

    /// Returns the size of the last burst. Two group commits count, because the first record of a burst may have
    /// been committed before the others came.
    fn burst(&self) -> u64 {
        self.records[0].max(self.records[1])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SYNC: Duration = Duration::from_micros(100);

    #[test]
    fn a_lone_producer_never_waits() {
        let mut delay = BatchDelay::default();
        assert_eq!(delay.wait_max(1), None);
        for threads in [1, 0, 0] {
            delay.note(threads, 1, SYNC);
            assert_eq!((delay.wait_max(1), delay.wait_max(0)), (None, None));
        }
    }

    #[test]
    fn as_many_threads_as_last_time_are_waited_for_a_share_of_a_sync() {
        let mut delay = BatchDelay::default();
        delay.note(8, 8, SYNC);
        assert_eq!(delay.wait_max(1), Some(Duration::from_micros(35)));
        assert!(!delay.is_complete(7, 100) && delay.is_complete(8, 8));
        delay.note(3, 3, Duration::from_micros(900));
        assert_eq!(delay.wait_max(1), Some(Duration::from_micros(70)));
        assert!(delay.is_complete(3, 3));
    }

    #[test]
    fn a_burst_of_records_is_waited_for_until_its_producer_waits() {
        let mut delay = BatchDelay::default();
        delay.note(0, 1, SYNC);
        delay.note(1, 1023, SYNC);
        delay.note(0, 1, SYNC);
        assert_eq!(delay.wait_max(0), Some(Duration::from_micros(35)));
        assert!(!delay.is_complete(0, 1022) && delay.is_complete(0, 1023));
        assert!(delay.is_complete(1, 2), "somebody waits for what there is");
        delay.note(0, 1, SYNC);
        assert_eq!(delay.wait_max(0), None, "there are no bursts any more");
    }
}
