//! Producers that number their records. A batch that such a producer sends again is in the log only once, and no batch
//! overtakes an earlier one.
//!
//! The log stores the numbers of a batch as its key, in the same write as its records. So they survive a crash exactly
//! if the records do.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

use budget::{Room, Share};
use futures_util::FutureExt;
use futures_util::future::{Shared, ready};
use rtrans::{AppendKey, Batch, KeyedAppend, Level, Log, TransId};
use tokio::sync::Mutex;

use crate::error::{Answer, Error};
use crate::log::append::Appended;
use crate::log::counting::Counting;

/// How many producers of one log this process remembers. The one that has been silent for longest is forgotten first.
const PRODUCERS_MAX: usize = 4096;

/// It remembers so many even if their room is full, and each takes so much memory.
const PRODUCERS_MIN: usize = 32;
const PRODUCER_BYTES: usize = 2 << 10;

/// How many batches of each are remembered. Kafka's clients have five under way at most.
const BATCHES_MAX: usize = 8;

/// Sequence numbers begin anew at this one.
const SEQUENCES: u64 = 1 << 31;

/// Says which batch of a producer an append is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sequence {
    /// The id of the producer.
    pub producer: u64,
    /// It grows when the producer begins to count anew.
    pub epoch: u16,
    /// The number of the batch's first record among those of the producer. It is below 2^31.
    pub first: u32,
}

/// The outcome of an append that is in the log's queue, or was there.
pub(crate) type Written = Shared<Answer<Appended>>;

/// The producers of one log, each with the turn in which it was last heard.
#[derive(Debug, Default)]
pub(crate) struct Producers {
    known: HashMap<u64, (Arc<Mutex<Producer>>, u64)>,
    turns: u64,
    memory: Share,
}

/// Locked while one of its batches is put into the log's queue.
#[derive(Debug, Default)]
pub(crate) struct Producer {
    epoch: u16,
    /// The number that its next batch must have. A producer that is not known may begin anywhere, because it may have
    /// been forgotten.
    next: Option<u32>,
    batches: VecDeque<Sent>,
}

#[derive(Debug)]
struct Sent {
    first: u32,
    count: u64,
    /// The id of its last record, unless it fails.
    last: Option<TransId>,
    written: Written,
}

impl Sequence {
    pub(super) fn key(self) -> AppendKey {
        let ([low, high], [a, b, c, d]) = (self.epoch.to_le_bytes(), self.first.to_le_bytes());
        AppendKey::in_series(self.producer, [low, high, a, b, c, d])
    }

    fn of(key: AppendKey) -> Option<Sequence> {
        let (producer, [low, high, first @ ..]) = key.series()?;
        Some(Sequence { producer, epoch: u16::from_le_bytes([low, high]), first: u32::from_le_bytes(first) })
    }
}

impl Producers {
    /// Returns the producers whose last batches are in the log. Records that were there when it was opened are durable.
    pub(crate) fn of_log(appends: &[KeyedAppend], room: &Room) -> Producers {
        let mut producers = Producers::default();
        for (sequence, append) in
            appends.iter().filter_map(|append| Some((Sequence::of(append.key)?, append)))
        {
            let appended = Appended {
                first: Some(append.first),
                records: append.count.into(),
                reached: Level::Disk,
                offset: None,
            };
            let producer = producers.get(sequence.producer, room);
            let mut producer = producer.try_lock().expect("nobody else has it yet");
            producer.note(sequence, appended.records, None, ready(Ok(appended)).boxed().shared());
        }
        producers
    }

    pub(crate) fn get(&mut self, id: u64, room: &Room) -> Arc<Mutex<Producer>> {
        let bytes = (self.known.len() + 1).saturating_sub(PRODUCERS_MIN) * PRODUCER_BYTES;
        let mut has_room = || self.known.len() < PRODUCERS_MAX && room.try_grow(&mut self.memory, bytes);
        if !self.known.contains_key(&id) && !has_room() {
            let oldest = self.known.iter().min_by_key(|(_, (_, turn))| *turn).map(|(id, _)| *id);
            self.known.retain(|id, _| Some(*id) != oldest);
        }
        self.turns += 1;
        let (producer, turn) = self.known.entry(id).or_default();
        *turn = self.turns;
        Arc::clone(producer)
    }
}

impl Producer {
    /// Puts a batch of so many records into the log's queue, unless it is there already.
    pub(crate) async fn enqueue(
        &mut self,
        log: &Log,
        batch: Batch<'_>,
        (sequence, count): (Sequence, u64),
        counting: Counting,
    ) -> Result<Written, Error> {
        let mut batch = batch.key(sequence.key());
        let ticket = loop {
            if let Some(written) = self.admit(sequence, count)? {
                return Ok(written);
            }
            let Some(before) = self.batches.back().filter(|before| before.written.peek().is_none()) else {
                break log.enqueue(&batch).await?;
            };
            // If the batch before fails for lack of room, this one must fail with it.
            let plain = batch.clone();
            match log.enqueue(&batch.expect_last(before.last)).await {
                // The records of another producer have come between, or that batch has failed already.
                Err(rtrans::Error::Conflict { .. }) => drop(before.written.clone().await),
                queued => break queued?,
            }
            batch = plain;
        };
        let last = ticket.id().and_then(|first| TransId::new(first.get() + count - 1));
        let written = counting.outcome_of(ticket).shared();
        self.note(sequence, count, last, written.clone());
        Ok(written)
    }

    /// Returns the outcome of a batch that was sent before, and `None` for the next one.
    pub(super) fn admit(&mut self, sequence: Sequence, count: u64) -> Result<Option<Written>, Error> {
        let has_failed = |sent: &Sent| matches!(sent.written.clone().now_or_never(), Some(Err(_)));
        if let Some(failed) = self.batches.iter().position(has_failed) {
            self.next = self.batches.drain(failed..).next().map(|sent| sent.first);
        }
        if sequence.epoch < self.epoch {
            return Err(Error::OldEpoch(self.epoch));
        }
        let Some(next) = self.next.map(|next| if sequence.epoch > self.epoch { 0 } else { next }) else {
            return Ok(None);
        };
        let is_same =
            |sent: &&Sent| (sequence.epoch, sequence.first, count) == (self.epoch, sent.first, sent.count);
        match self.batches.iter().find(is_same) {
            Some(sent) => Ok(Some(sent.written.clone())),
            None if sequence.first == next => Ok(None),
            None => Err(Error::OutOfSequence { expected: next, found: sequence.first }),
        }
    }

    pub(super) fn note(
        &mut self,
        Sequence { epoch, first, .. }: Sequence,
        count: u64,
        last: Option<TransId>,
        written: Written,
    ) {
        if std::mem::replace(&mut self.epoch, epoch) != epoch {
            self.batches.clear();
        }
        let is_full = self.batches.len() == BATCHES_MAX;
        self.batches.pop_front_if(|_| is_full);
        self.batches.push_back(Sent { first, count, last, written });
        self.next = u32::try_from((u64::from(first) + count) % SEQUENCES).ok();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(epoch: u16, first: u32) -> Sequence {
        Sequence { producer: 7, epoch, first }
    }

    /// Returns the first id of a batch that is known, 0 for the next batch, and the error for any other.
    fn admitted(producer: &mut Producer, sequence: Sequence) -> Result<u64, String> {
        let known = producer.admit(sequence, 2).map_err(|error| error.to_string())?;
        Ok(known.map_or(0, |written| written.now_or_never().unwrap().unwrap().first.unwrap().get()))
    }

    #[test]
    fn a_producer_continues_after_its_batches_in_the_log_also_where_its_numbers_begin_anew() {
        let stored =
            |first, id| KeyedAppend { key: at(1, first).key(), first: TransId::new(id).unwrap(), count: 2 };
        let room = Room::undivided(0);
        let other = KeyedAppend { key: AppendKey { digest: 5, ..at(1, 1).key() }, ..stored(0, 20) };
        let producer = Producers::of_log(&[stored((1 << 31) - 3, 5), stored((1 << 31) - 1, 9), other], &room)
            .get(7, &room);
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
        producer.note(at(0, 40), 2, None, ready(Err(Error::Interrupted)).boxed().shared());
        assert!(admitted(&mut producer, at(0, 42)).is_err());
        assert_eq!(admitted(&mut producer, at(0, 40)), Ok(0));
    }
}
