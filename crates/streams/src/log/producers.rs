//! Deduplication and ordering for idempotent producers, as in Kafka. A retried batch is stored only once, and no batch
//! overtakes an earlier one.
//!
//! The log stores a batch's producer id, epoch and sequence number as its append key, in the same write as the records.
//! The deduplication state therefore survives a crash exactly if the records do.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

use budget::{MemoryPool, Reservation};
use futures_util::FutureExt;
use futures_util::future::{Shared, ready};
use rtrans::{AppendKey, Batch, KeyedAppend, Level, Log, TransId};
use tokio::sync::Mutex;

use crate::error::{Completion, Error};
use crate::log::append::Appended;
use crate::log::append_meter::AppendMeter;

/// The maximum number of producers tracked per log. Eviction is LRU.
const PRODUCERS_MAX: usize = 4096;

/// The number of producers tracked per log even if the memory pool is exhausted.
const PRODUCERS_MIN: usize = 32;
/// The memory reserved for each producer that a log tracks beyond `PRODUCERS_MIN`.
const PRODUCER_BYTES: usize = 2 << 10;

/// How many recent batches are tracked per producer. Kafka clients have at most five in flight.
const BATCHES_MAX: usize = 8;

/// Sequence numbers wrap around to 0 at this value.
const SEQUENCE_MODULUS: u64 = 1 << 31;

/// Identifies a batch of an idempotent producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchSequence {
    /// The id of the producer.
    pub producer: u64,
    /// The producer epoch, which increases when the producer restarts its sequence numbers.
    pub epoch: u16,
    /// The sequence number of the batch's first record, below 2^31.
    pub first: u32,
}

/// The future result of a queued or finished append, which retries of that append share.
pub(crate) type SharedCompletion = Shared<Completion<Appended>>;

/// The idempotent producers of one log, by producer id.
#[derive(Debug, Default)]
pub(crate) struct Producers {
    entries: HashMap<u64, ProducerEntry>,
    /// Counts lookups, as the logical clock for LRU eviction.
    lookups: u64,
    reservation: Reservation,
}

#[derive(Debug, Default)]
struct ProducerEntry {
    producer: Arc<Mutex<Producer>>,
    last_used: u64,
}

/// The sequence state of one producer. Locked while one of its batches is being enqueued.
#[derive(Debug, Default)]
pub(crate) struct Producer {
    epoch: u16,
    /// The sequence number that the next batch must have. An unknown producer may start at any number, because it may
    /// have been evicted.
    next_sequence: Option<u32>,
    batches: VecDeque<RecentBatch>,
}

#[derive(Debug)]
struct RecentBatch {
    first_sequence: u32,
    count: u64,
    /// The id that the batch's last record gets if the append succeeds.
    last_id: Option<TransId>,
    completion: SharedCompletion,
}

impl BatchSequence {
    pub(crate) fn to_key(self) -> AppendKey {
        let [low, high] = self.epoch.to_le_bytes();
        let [a, b, c, d] = self.first.to_le_bytes();
        AppendKey::in_series(self.producer, [low, high, a, b, c, d])
    }

    /// Returns the batch that follows this one's first `count` records.
    pub(crate) fn after(self, count: u64) -> BatchSequence {
        let first = (u64::from(self.first) + count) % SEQUENCE_MODULUS;
        BatchSequence { first: u32::try_from(first).unwrap_or(0), ..self }
    }

    /// Returns whether the producer sent this batch before `other`.
    pub(crate) fn is_before(self, other: BatchSequence) -> bool {
        let distance = u64::from(other.first.wrapping_sub(self.first)) % SEQUENCE_MODULUS;
        self.epoch < other.epoch
            || (self.epoch == other.epoch && (1..SEQUENCE_MODULUS / 2).contains(&distance))
    }

    pub(crate) fn from_key(key: AppendKey) -> Option<BatchSequence> {
        let (producer, [low, high, first @ ..]) = key.series()?;
        Some(BatchSequence {
            producer,
            epoch: u16::from_le_bytes([low, high]),
            first: u32::from_le_bytes(first),
        })
    }
}

impl Producers {
    /// Rebuilds the producer state from the keyed appends in the log. Records that were there when the log was opened
    /// are durable.
    pub(crate) fn from_log(appends: &[KeyedAppend], pool: &MemoryPool) -> Producers {
        let mut producers = Producers::default();
        for append in appends {
            let Some(sequence) = BatchSequence::from_key(append.key) else { continue };
            let appended = Appended {
                first: Some(append.first),
                records: append.count.into(),
                durability: Level::Disk,
                offset: None,
            };
            let producer = producers.get_or_insert(sequence.producer, pool);
            let mut producer = producer.try_lock().expect("the producer is not shared yet");
            producer.record_batch(sequence, appended.records, None, ready(Ok(appended)).boxed().shared());
        }
        producers
    }

    pub(crate) fn get_or_insert(&mut self, id: u64, pool: &MemoryPool) -> Arc<Mutex<Producer>> {
        let bytes = (self.entries.len() + 1).saturating_sub(PRODUCERS_MIN) * PRODUCER_BYTES;
        if !self.entries.contains_key(&id) {
            let has_capacity =
                self.entries.len() < PRODUCERS_MAX && pool.try_grow(&mut self.reservation, bytes);
            if !has_capacity
                && let Some((&oldest, _)) = self.entries.iter().min_by_key(|(_, entry)| entry.last_used)
            {
                self.entries.remove(&oldest);
            }
        }
        self.lookups += 1;
        let entry = self.entries.entry(id).or_default();
        entry.last_used = self.lookups;
        Arc::clone(&entry.producer)
    }
}

impl Producer {
    /// Enqueues a batch of `count` records. For a retry, returns the future result of the original batch's append
    /// instead.
    pub(crate) async fn enqueue(
        &mut self,
        log: &Log,
        batch: Batch<'_>,
        sequence: BatchSequence,
        count: u64,
        meter: AppendMeter,
    ) -> Result<SharedCompletion, Error> {
        let mut batch = batch.key(sequence.to_key());
        let ticket = loop {
            if let Some(completion) = self.check_sequence(sequence, count)? {
                return Ok(completion);
            }
            let Some(previous) = self.batches.back().filter(|previous| previous.completion.peek().is_none())
            else {
                break log.enqueue(&batch).await?;
            };
            // The producer's previous batch is still in flight. If it fails, for example on a full disk, this one must
            // fail too, or the sequence would have a gap. So the append is conditional on directly following that
            // batch.
            let unconditional = batch.clone();
            match log.enqueue(&batch.expect_last(previous.last_id)).await {
                // This batch would not directly follow the producer's previous one, which has either failed or been
                // followed by another producer's records. Wait for the previous batch to finish, and retry.
                Err(rtrans::Error::Conflict { .. }) => drop(previous.completion.clone().await),
                queued => break queued?,
            }
            batch = unconditional;
        };
        let last = ticket.id().and_then(|first| TransId::new(first.get() + count - 1));
        let completion = meter.track(ticket).shared();
        self.record_batch(sequence, count, last, completion.clone());
        Ok(completion)
    }

    /// Checks a batch's sequence number. For a duplicate, returns the future result of the original batch's append. For
    /// the expected next batch, returns `None`.
    pub(super) fn check_sequence(
        &mut self,
        sequence: BatchSequence,
        count: u64,
    ) -> Result<Option<SharedCompletion>, Error> {
        let has_failed = |sent: &RecentBatch| matches!(sent.completion.clone().now_or_never(), Some(Err(_)));
        if let Some(failed) = self.batches.iter().position(has_failed) {
            self.next_sequence = self.batches.drain(failed..).next().map(|sent| sent.first_sequence);
        }
        if sequence.epoch < self.epoch {
            return Err(Error::StaleEpoch(self.epoch));
        }
        let Some(next) = self.next_sequence.map(|next| if sequence.epoch > self.epoch { 0 } else { next })
        else {
            return Ok(None);
        };
        let is_same = |sent: &&RecentBatch| {
            (sequence.epoch, sequence.first, count) == (self.epoch, sent.first_sequence, sent.count)
        };
        match self.batches.iter().find(is_same) {
            Some(sent) => Ok(Some(sent.completion.clone())),
            None if sequence.first == next => Ok(None),
            None => Err(Error::OutOfSequence { expected: next, actual: sequence.first }),
        }
    }

    pub(super) fn record_batch(
        &mut self,
        BatchSequence { epoch, first, .. }: BatchSequence,
        count: u64,
        last: Option<TransId>,
        written: SharedCompletion,
    ) {
        if self.epoch != epoch {
            self.epoch = epoch;
            self.batches.clear();
        }
        if self.batches.len() == BATCHES_MAX {
            self.batches.pop_front();
        }
        self.batches.push_back(RecentBatch {
            first_sequence: first,
            count,
            last_id: last,
            completion: written,
        });
        self.next_sequence = u32::try_from((u64::from(first) + count) % SEQUENCE_MODULUS).ok();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(epoch: u16, first: u32) -> BatchSequence {
        BatchSequence { producer: 7, epoch, first }
    }

    /// Returns the first record id for a duplicate batch, 0 for the expected next batch, and the error for any other.
    fn admitted(producer: &mut Producer, sequence: BatchSequence) -> Result<u64, String> {
        let duplicate = producer.check_sequence(sequence, 2).map_err(|error| error.to_string())?;
        Ok(duplicate.map_or(0, |written| written.now_or_never().unwrap().unwrap().first.unwrap().get()))
    }

    #[test]
    fn a_producer_continues_after_its_batches_in_the_log_also_where_its_numbers_begin_anew() {
        let stored = |first, id| KeyedAppend {
            key: at(1, first).to_key(),
            first: TransId::new(id).unwrap(),
            count: 2,
        };
        let pool = MemoryPool::undivided(0);
        let other = KeyedAppend { key: AppendKey { digest: 5, ..at(1, 1).to_key() }, ..stored(0, 20) };
        let producer =
            Producers::from_log(&[stored((1 << 31) - 3, 5), stored((1 << 31) - 1, 9), other], &pool)
                .get_or_insert(7, &pool);
        let producer = &mut producer.try_lock().unwrap();
        let outcomes = [at(1, (1 << 31) - 3), at(1, (1 << 31) - 1), at(1, 1), at(2, 0)]
            .map(|sent| admitted(producer, sent));
        assert_eq!(outcomes, [Ok(5), Ok(9), Ok(0), Ok(0)]);
        for wrong in [at(1, 3), at(2, 1), at(0, 1)] {
            assert!(admitted(producer, wrong).is_err(), "{wrong:?}");
        }
    }

    #[test]
    fn no_batch_overtakes_one_that_has_failed() {
        let mut producer = Producer::default();
        assert_eq!(admitted(&mut producer, at(0, 40)), Ok(0), "a producer that is not known begins anywhere");
        producer.record_batch(at(0, 40), 2, None, ready(Err(Error::Interrupted)).boxed().shared());
        assert!(admitted(&mut producer, at(0, 42)).is_err());
        assert_eq!(admitted(&mut producer, at(0, 40)), Ok(0));
    }
}
