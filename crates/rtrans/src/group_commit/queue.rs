//! `Queue`: the write queue, and all other state that the callers of the group commit share. One mutex protects it.
//!
//! Callers add an [`Entry`] each to the *open round*. One of them, the *leader*, takes that round and the *store* (the
//! writer of the log's files) out of the queue, and writes it. A *reservation* takes the store out for other work, such
//! as a trim. A *ticket* is an asynchronous append, for which no thread has to wait. *Controls* are metadata, such as
//! consumer positions, that is written together with records.

use std::collections::VecDeque;
use std::sync::Arc;
use std::task::Waker;
use std::time::Duration;

use super::committed_positions::CommittedPositions;
use super::round::Round;
use super::unreported::UnreportedFailures;
use crate::append::Appended;
use crate::append_key::KeyedAppend;
use crate::control::{self, Control};
use crate::error::Error;
use crate::frame::{PendingBatch, UnframedRecord};
use crate::ids::TransId;
use crate::metrics::Metrics;
use crate::options::{Level, Options, WhenFull};
use crate::size_limit::{FileSpace, Quota};
use crate::store::Store;
use crate::sync::thread::{JoinHandle, Thread};
use crate::timelines::Fork;

/// The shared state of the group commit.
#[derive(Debug, Default)]
pub(crate) struct Queue {
    /// The full batches of the open round.
    pub(crate) full: VecDeque<PendingBatch>,
    /// The last batch of the open round, which is being filled.
    pub(crate) open: PendingBatch,
    pub(crate) round: Arc<Round>,
    /// The highest durability level that a caller in the open round has requested.
    pub(crate) level: Level,
    /// Threads that wait for the open round. Any of them may lead it.
    pub(crate) waiters: Vec<Thread>,
    /// The highest [`QueuedEntry::needed`] of the tickets in the open round; 0 if the round has no tickets.
    pub(crate) tickets_need: u64,
    pub(crate) unreported: UnreportedFailures,
    /// `None` while a leader or a reservation has taken the store out.
    pub(crate) store: Option<Store>,
    pub(crate) access: StoreAccess,
    pub(crate) delay: BatchDelay,
    /// The number of callers that wait for or have exclusive access to the store. They have priority over the next
    /// round.
    pub(crate) exclusive_waiters: usize,
    /// Bytes in all buffers, including those that are being written.
    pub(crate) bytes: usize,
    /// The `buffer` and `offsets` of written batches, kept for reuse.
    pub(crate) spare: Vec<(Vec<u8>, Vec<u32>)>,
    /// The fencing epoch: an entry with a lower one is rejected.
    pub(crate) epoch: u64,
    /// The first record that is not trimmed.
    pub(crate) first: u64,
    /// The space that is left in the last data file. `None` if the log has no size limit.
    pub(crate) quota: Option<Quota>,
    pub(crate) committed: CommittedPositions,
    /// The number of callers in `GroupCommit::hold_back`, whose positions are not in `committed` yet.
    pub(crate) holding_back: usize,
    /// All metrics except the latency histograms.
    pub(crate) metrics: Metrics,
    /// The reason for the log's shutdown. Once set, every entry is rejected.
    pub(crate) failure: Option<Error>,
    /// Futures that wait for admission.
    pub(crate) admission_wakers: Vec<Waker>,
    /// The log is being closed. It admits only entries that write nothing and need no fsync.
    pub(crate) is_closing: bool,
    /// Whether the commit thread is running or starting.
    pub(crate) has_thread: bool,
    /// The commit thread, once it has parked and may need to be woken.
    pub(crate) commit_thread: Option<Thread>,
    /// The join handle of the most recent commit thread, so that closing can wait for it.
    pub(crate) join_handle: Option<JoinHandle<()>>,
    /// Tells the commit thread to exit.
    pub(crate) must_thread_exit: bool,
}

/// What the store is reserved for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum StoreAccess {
    /// Not reserved. If the store is taken out, a round is in progress.
    #[default]
    Free,
    /// A leader waits for other callers to join its round.
    Gathering,
    /// Work that does not change the next id. The next round fills meanwhile.
    Reserved,
    /// Work that may change the next id: no append gets an id until it is done.
    Exclusive,
}

/// Whether an entry can be added to the queue now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Admission {
    Now,
    /// The queue is full, or the next id may change.
    Later,
    /// The size limit has to make this much space first.
    NeedsSpace(FileSpace),
}

/// A round that was taken out of the queue, to be written.
pub(crate) struct TakenRound {
    pub(crate) batches: VecDeque<PendingBatch>,
    pub(crate) round: Arc<Round>,
    /// The highest durability level that one of its callers has requested.
    pub(crate) level: Level,
    pub(crate) waiters: Vec<Thread>,
}

/// A round that fails without being written. Its waiters must still be woken.
pub(crate) struct FailedRound {
    pub(crate) round: Arc<Round>,
    pub(crate) waiters: Vec<Thread>,
    /// The error's id in [`UnreportedFailures`], if it has affected any ticket.
    pub(crate) failure_id: Option<u64>,
}

/// An entry that was added to a round, with its assigned ids.
#[derive(Clone, Debug)]
pub(crate) struct QueuedEntry {
    pub(crate) round: Arc<Round>,
    /// The first record, and the id after the last one.
    pub(crate) first: u64,
    pub(crate) next: u64,
    /// If the round fails partway, the entry has succeeded only if all records below this id were written.
    pub(crate) needed: u64,
}

impl QueuedEntry {
    /// Returns the id of its first record, if it has any.
    pub(crate) fn first_id(&self) -> Option<TransId> {
        TransId::new(self.first).filter(|_| self.first < self.next)
    }

    pub(crate) fn appended(&self, reached: Level) -> Appended {
        Appended { first: self.first_id(), count: self.next.saturating_sub(self.first), reached }
    }
}

/// One request to the group commit: records and controls, with their preconditions. An empty entry is a *barrier*,
/// which only waits for earlier entries.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Entry<'a> {
    pub(crate) records: &'a [UnframedRecord<'a>],
    pub(crate) controls: &'a [Control],
    pub(crate) level: Level,
    /// The record that the log has to end with; 0 if it must have no records.
    pub(crate) expect_last: Option<u64>,
    /// The writer's fencing epoch, which must not be lower than the log's.
    pub(crate) epoch: Option<u64>,
    /// A record that must be in the log or in the queue.
    pub(crate) expect_id: Option<TransId>,
}

impl Entry<'_> {
    fn bytes(&self) -> usize {
        self.records.iter().map(|record| PendingBatch::bytes_of(record.payload.len())).sum()
    }

    /// Returns the space that the entry takes in a data file, with the `overhead` of its batch.
    fn space(&self, overhead: u64) -> FileSpace {
        let bytes = self.bytes().saturating_add(control::len_of(self.controls)) as u64;
        FileSpace { bytes: bytes.saturating_add(overhead), records: self.records.len() as u64 }
    }

    fn is_barrier(&self) -> bool {
        self.records.is_empty() && self.controls.is_empty()
    }

    /// Whether the entry commits consumer positions without a precondition on their record. It need not wait for a
    /// rollback, because a position in removed records is moved back when it is written.
    fn has_only_positions(&self) -> bool {
        self.is_position_commit() && self.expect_id.is_none()
    }

    fn is_position_commit(&self) -> bool {
        let is_position = |control: &Control| matches!(control, Control::Position { .. });
        !self.controls.is_empty() && self.controls.iter().all(is_position)
    }

    /// Whether the entry only waits until earlier entries are visible.
    fn is_refresh(&self) -> bool {
        self.is_barrier() && self.level < Level::Disk
    }
}

impl Queue {
    /// Returns an empty queue that continues after the records of the store, without a thread yet.
    pub(crate) fn new(store: Store) -> Queue {
        Queue {
            open: PendingBatch::new(store.next(), Vec::new(), Vec::new()),
            level: Level::Os,
            epoch: store.state().epoch,
            first: store.state().first,
            committed: CommittedPositions::of(store.state()),
            store: Some(store),
            ..Queue::default()
        }
    }

    /// Returns whether the entry can be added now.
    ///
    /// # Errors
    /// If the log is shut down, if the queue is full and the policy is to reject, or if a precondition of the entry
    /// fails.
    pub(crate) fn admits(&self, entry: &Entry<'_>, options: &Options) -> Result<Admission, Error> {
        if let Some(failure) = &self.failure {
            return Err(failure.clone());
        }
        if self.is_closing && !entry.is_refresh() {
            return Err(Error::Closed);
        }
        if self.access == StoreAccess::Exclusive && !entry.has_only_positions() {
            return Ok(Admission::Later);
        }

        let bytes = entry.bytes();
        let bytes_max = options.in_flight_bytes_max;
        // An entry that is larger than the limit is accepted when nothing else is in flight.
        if bytes > 0 && self.bytes > 0 && self.bytes.saturating_add(bytes) > bytes_max {
            return match options.when_full {
                WhenFull::Wait => Ok(Admission::Later),
                WhenFull::Refuse => Err(Error::Full { in_flight_bytes_max: bytes_max as u64 }),
            };
        }

        if entry.epoch.is_some_and(|epoch| epoch < self.epoch) {
            return Err(Error::Fenced { epoch: self.epoch });
        }
        if let Some(id) = entry.expect_id.filter(|id| id.get() >= self.open.next()) {
            return Err(Error::BeyondEnd { id, last: TransId::new(self.open.next().saturating_sub(1)) });
        }
        if let Some(expected) = entry.expect_last {
            self.ensure_last(expected)?;
        }

        if let Some(quota) = &self.quota
            && !entry.is_position_commit()
            && !entry.is_barrier()
        {
            let needed_space = entry.space(quota.batch_overhead);
            if !quota.free.holds(needed_space) {
                return Ok(Admission::NeedsSpace(needed_space));
            }
        }
        Ok(Admission::Now)
    }

    /// Adds an admitted entry, and assigns ids to its records.
    pub(crate) fn push(&mut self, entry: &Entry<'_>, options: &Options) -> QueuedEntry {
        let len = entry.bytes();
        if self.open.pushed.saturating_add(len) > options.batch_bytes_max as usize {
            self.begin_batch();
        }
        if self.quota.is_some() {
            self.charge_quota(entry);
        }
        let first = self.open.next();
        for record in entry.records {
            self.open.push(record);
        }

        // The ids are known only now, so the controls that refer to them are completed here.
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
        // Controls without records precede record `next`, so only the write of that record proves that they were
        // written.
        let has_controls_only = entry.records.is_empty() && !entry.controls.is_empty();
        let needed = next.saturating_add(u64::from(has_controls_only));
        QueuedEntry { round: Arc::clone(&self.round), first, next, needed }
    }

    /// Takes the space of an entry from the quota.
    fn charge_quota(&mut self, entry: &Entry<'_>) {
        let Some(Quota { free, batch_overhead }) = self.quota.filter(|_| !entry.is_barrier()) else { return };
        if !free.holds(entry.space(batch_overhead)) && !self.open.has_only_positions() {
            // Only a position commit is admitted without space. It gets a batch of its own, so that it does not push
            // the records before it into a new file.
            self.begin_batch();
        }
        let overhead = if self.open.is_empty() { batch_overhead } else { 0 };
        self.quota = Some(Quota { free: free.minus(entry.space(overhead)), batch_overhead });
    }

    /// Sets the quota to that of the store, less the space of the queued batches.
    pub(crate) fn renew_quota(&mut self) {
        self.quota = self.store.as_ref().and_then(Store::quota);
        let Some(quota) = &mut self.quota else { return };
        for batch in self.full.iter().chain([&self.open]).filter(|batch| !batch.is_empty()) {
            let bytes = (batch.pushed + control::len_of(&batch.controls)) as u64 + quota.batch_overhead;
            quota.free = quota.free.minus(FileSpace { bytes, records: batch.count() });
        }
    }

    /// Starts a new batch, unless the open one is empty.
    fn begin_batch(&mut self) {
        if !self.open.is_empty() {
            let (buffer, offsets) = self.spare.pop().unwrap_or_default();
            let open = PendingBatch::new(self.open.next(), buffer, offsets);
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
            self.open = PendingBatch::new(self.open.first, Vec::new(), Vec::new());
        }
    }

    /// Takes the open round out, and opens the next one.
    pub(crate) fn take(&mut self) -> TakenRound {
        self.begin_batch();
        self.tickets_need = 0;
        let batches = std::mem::take(&mut self.full);
        let level = std::mem::replace(&mut self.level, Level::Os);
        let round = std::mem::take(&mut self.round);
        let waiters = std::mem::take(&mut self.waiters);
        TakenRound { batches, round, level, waiters }
    }

    /// Returns the number of records in the open round.
    fn records(&self) -> u64 {
        self.open.next().wrapping_sub(self.full.front().unwrap_or(&self.open).first)
    }

    /// Returns how long a leader waits for other callers; `None` when waiting is not worth it.
    pub(crate) fn delay_max(&self) -> Option<Duration> {
        let may_delay = self.level == Level::Disk && self.exclusive_waiters == 0;
        self.delay.wait_max(self.waiters.len()).filter(|_| may_delay)
    }

    /// Whether a leader is gathering, and all expected callers have arrived.
    pub(crate) fn is_gathered(&self) -> bool {
        self.access == StoreAccess::Gathering && self.delay.is_complete(self.waiters.len(), self.records())
    }

    /// Whether the store is in the queue, and not reserved.
    pub(crate) fn is_store_available(&self) -> bool {
        self.store.is_some() && self.access == StoreAccess::Free
    }

    /// Whether a caller may lead the open round now.
    pub(crate) fn is_free(&self) -> bool {
        self.is_store_available() && self.exclusive_waiters == 0
    }

    pub(crate) fn has_tickets(&self) -> bool {
        self.tickets_need > 0
    }

    /// Returns [`Error::Conflict`] unless the log ends with the record `expected`, which may be trimmed. 0 stands for
    /// a log without records, whether it is new or a trim has emptied it.
    fn ensure_last(&self, expected: u64) -> Result<(), Error> {
        let found = self.open.next().saturating_sub(1);
        if expected == found || expected == 0 && found < self.first {
            return Ok(());
        }
        Err(Error::Conflict { expected: TransId::new(expected), found: TransId::new(found) })
    }

    /// Handles the error of a round. The open round fails too, because its ids follow records that were not written.
    /// Takes that round out, and returns it.
    pub(crate) fn fail(&mut self, error: &Error, affects_tickets: bool) -> FailedRound {
        if error.is_fatal() {
            self.failure.get_or_insert_with(|| error.clone());
        }
        let failure_id = (affects_tickets || self.has_tickets()).then(|| self.unreported.add(error.clone()));
        let TakenRound { round, waiters, .. } = self.take();
        self.bytes = 0;
        FailedRound { round, waiters, failure_id }
    }

    /// Whether the open round has nothing to write, and nobody waits for it.
    pub(crate) fn is_idle(&self) -> bool {
        self.is_empty() && self.waiters.is_empty() && !self.has_tickets()
    }

    /// Realigns the next id with the store, as after a failure or a rollback. Does nothing while records are queued.
    pub(crate) fn renumber(&mut self) {
        let Some(next) = self.store.as_ref().map(Store::next) else { return };
        if self.full.is_empty() && self.open.count() == 0 {
            self.open.first = next;
        }
    }
}

/// The limit on the commit delay, as a percentage of the mean fsync latency.
const DELAY_PERCENT: u32 = 35;

/// The newest fsync has a weight of 1/`SMOOTHING_DIVISOR` in the moving average.
const SMOOTHING_DIVISOR: u32 = 8;

/// The adaptive commit delay: predicts from recent rounds whether waiting for more callers pays off.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct BatchDelay {
    /// The exponential moving average of the fsync latency.
    sync: Duration,
    /// The number of threads that waited for the last round.
    threads: usize,
    /// The number of records in each of the last two rounds, newest first.
    records: [u64; 2],
}

impl BatchDelay {
    /// Returns how long the next leader may wait at most, given that `threads` already wait for its round. Returns
    /// `None` if recent rounds suggest that no more callers will come.
    pub(crate) fn wait_max(&self, threads: usize) -> Option<Duration> {
        let limit = self.sync.saturating_mul(DELAY_PERCENT) / 100;
        let is_worth_it = if threads > 0 { self.threads > 1 } else { self.last_burst_records() > 1 };
        (is_worth_it && !limit.is_zero()).then_some(limit)
    }

    /// Whether the round is as large as the last one, so that the leader can stop waiting.
    ///
    /// While no thread waits, a producer is queueing a burst of tickets, so records are counted instead of threads. A
    /// waiting future is not counted as a thread, so the leader may then wait for the full delay.
    pub(crate) fn is_complete(&self, threads: usize, records: u64) -> bool {
        if threads > 0 { threads >= self.threads } else { records >= self.last_burst_records() }
    }

    /// Records a round: the number of threads that waited for it, its number of records, and its fsync latency.
    pub(crate) fn record(&mut self, threads: usize, records: u64, sync: Duration) {
        self.threads = threads;
        self.records = [records, self.records[0]];
        self.sync = if self.sync.is_zero() {
            sync
        } else {
            self.sync.saturating_mul(SMOOTHING_DIVISOR - 1).saturating_add(sync) / SMOOTHING_DIVISOR
        };
    }

    /// Returns the size of the last burst. Two group commits count, because the first record of a burst may have
    /// been committed before the others came.
    fn last_burst_records(&self) -> u64 {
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
            delay.record(threads, 1, SYNC);
            assert_eq!((delay.wait_max(1), delay.wait_max(0)), (None, None));
        }
    }

    #[test]
    fn as_many_threads_as_last_time_are_waited_for_a_share_of_a_sync() {
        let mut delay = BatchDelay::default();
        delay.record(8, 8, SYNC);
        assert_eq!(delay.wait_max(1), Some(Duration::from_micros(35)));
        assert!(!delay.is_complete(7, 100) && delay.is_complete(8, 8));
        delay.record(3, 3, Duration::from_micros(900));
        assert_eq!(delay.wait_max(1), Some(Duration::from_micros(70)));
        assert!(delay.is_complete(3, 3));
    }

    #[test]
    fn a_burst_of_records_is_waited_for_until_its_producer_waits() {
        let mut delay = BatchDelay::default();
        delay.record(0, 1, SYNC);
        delay.record(1, 1023, SYNC);
        delay.record(0, 1, SYNC);
        assert_eq!(delay.wait_max(0), Some(Duration::from_micros(35)));
        assert!(!delay.is_complete(0, 1022) && delay.is_complete(0, 1023));
        assert!(delay.is_complete(1, 2), "somebody waits for what there is");
        delay.record(0, 1, SYNC);
        assert_eq!(delay.wait_max(0), None, "there are no bursts any more");
    }
}
