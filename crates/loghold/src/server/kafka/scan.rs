//! Reads the log of one topic once, for all partitions that a consumer has asked for.

use std::ops::Range;
use std::sync::Arc;
use std::time::UNIX_EPOCH;

use budget::{Room, Share};
use chunk_store::is_given_up;
use kafka_wire::{BatchWriter, Record, Refusal};
use rtrans::{Error, Reader, RecordBatch, RecordRef, TransId};
use sealer::Envelope;
use streams::{Epochs, ErasedRecords, Mark, Topic};

use crate::server::kafka::broker::refusal;

/// The log reads about so many bytes at a time, or one longer record.
const RUN_BYTES: usize = 256 << 10;

/// A response that has records ends when so many bytes of other partitions have been passed over.
const PASSED_BYTES_MAX: usize = 32 << 20;

/// A response while it is made.
pub(super) struct Filling {
    room: Room,
    pub(super) share: Share,
    bytes_max: usize,
    pub(super) written: usize,
    passed: usize,
    /// The memory that it has asked for in vain. It ends there.
    pub(super) lacks: Option<usize>,
    /// Whether records were left out, so that waiting for more would be in vain.
    pub(super) is_cut: bool,
    is_full: bool,
}

/// What a response has of one partition.
pub(super) struct Part {
    pub(super) partition: u32,
    /// The offsets that the consumer has yet to get.
    pub(super) left: Range<u64>,
    /// None of their records comes before this place.
    pub(super) from: Arc<Mark>,
    bytes_max: usize,
    pub(super) writer: BatchWriter,
    pub(super) failure: Option<Refusal>,
    pub(super) is_open: bool,
}

impl Filling {
    pub(super) fn new(room: &Room, share: Share, bytes_max: usize) -> Filling {
        Filling {
            room: room.clone(),
            share,
            bytes_max,
            written: 0,
            passed: 0,
            lacks: None,
            is_cut: false,
            is_full: false,
        }
    }

    /// Takes what is needed to go on with a record of this length. The record is in memory three times, and the response twice.
    fn may_read(&mut self, len: usize) -> bool {
        let bytes = 2 * self.written + 3 * len.max(RUN_BYTES);
        self.is_full |= self.written > 0
            && (self.written + len > self.bytes_max + RUN_BYTES || self.passed > PASSED_BYTES_MAX);
        if !self.is_full && !self.room.try_grow(&mut self.share, bytes) {
            (self.lacks, self.is_full) = (Some(bytes), true);
        }
        self.is_cut |= self.is_full;
        !self.is_full
    }

    /// The first record of a response is sent however large it is, because its consumer could never get past it otherwise.
    fn add(&mut self, part: &mut Part, (offset, epoch): (u64, i32), record: RecordRef<'_>) -> bool {
        let before = part.writer.len();
        let own_max = before + self.bytes_max.saturating_sub(self.written);
        let bytes_max = if self.written == 0 { usize::MAX } else { own_max.min(part.bytes_max) };
        let is_same_epoch = part.writer.is_empty() || part.writer.epoch == epoch;
        if !(is_same_epoch && part.writer.push(offset.cast_signed(), &as_sent(record), bytes_max)) {
            (self.is_cut, self.is_full) =
                (true, self.is_full || (is_same_epoch && own_max <= part.bytes_max));
            return false;
        }
        (part.writer.epoch, part.left.start) = (epoch, offset + 1);
        self.written += part.writer.len() - before;
        true
    }

    /// Covers the offset of an erased record, as compaction does in Kafka, so that the consumer moves past it.
    fn skip(&mut self, part: &mut Part, offset: u64, epoch: i32, record: RecordRef<'_>) -> bool {
        let is_same_epoch = part.writer.is_empty() || part.writer.epoch == epoch;
        // A batch begins at a record if there is one, because some clients fail at an empty batch.
        let is_covered = !part.writer.is_empty() || offset + 1 == part.left.end;
        if is_covered && !(is_same_epoch && part.writer.skip(offset.cast_signed())) {
            self.is_cut = true;
            return false;
        }
        part.writer.epoch = epoch;
        part.left.start = offset + 1;
        // An empty batch does not end the wait of a fetch: KafkaJS ignores it, and would ask again without a pause.
        self.passed += record.bytes.len();
        true
    }
}

impl Part {
    pub(super) fn new(topic: &Topic, partition: u32, offset: u64, bytes_max: usize) -> Part {
        let left = offset..topic.offsets(partition).end;
        let (from, is_open) = (topic.before(partition, offset), !left.is_empty());
        Part { partition, left, from, bytes_max, writer: BatchWriter::default(), failure: None, is_open }
    }

    fn waits_at(&self, id: TransId) -> bool {
        self.is_open && self.from.id() <= id
    }
}

/// Fills the parts, and leaves each with the place where it has stopped. It blocks the thread.
pub(super) fn scan(topic: &Topic, erased: &ErasedRecords, parts: &mut [&mut Part], filling: &mut Filling) {
    let (epochs, mut places) = (topic.epochs(), vec![None; topic.partitions as usize]);
    for (place, part) in parts.iter_mut().enumerate() {
        // A partition that a request names twice gets its records once.
        part.is_open &=
            places.get_mut(part.partition as usize).is_some_and(|own| *own.get_or_insert(place) == place);
    }
    while let Some(from) =
        parts.iter().filter(|part| part.is_open).map(|part| &part.from).min_by_key(|from| from.id())
    {
        let mut mark = Mark::clone(from);
        let read = read_on(topic, erased, &mut mark, (parts, &places), &epochs, filling);
        let (mark, read) =
            (Arc::new(mark), read.map_err(|error| (is_passing(&error), refusal(error.into()))));
        for part in parts.iter_mut().filter(|part| part.waits_at(mark.id())) {
            (part.from, part.is_open) = (Arc::clone(&mark), false);
            match &read {
                Err((false, refused)) if part.writer.is_empty() => part.failure = Some(refused.clone()),
                // The next request gets the error, or shows whether the offset is still there.
                Err(_) => filling.is_cut = true,
                Ok(()) => {}
            }
        }
    }
}

/// Returns whether the log has only changed during the read.
fn is_passing(error: &Error) -> bool {
    matches!(error, Error::Trimmed { .. } | Error::RolledBack { .. } | Error::BeyondEnd { .. })
}

/// Reads for as long as a part needs the records after the mark.
fn read_on(
    topic: &Topic,
    erased: &ErasedRecords,
    mark: &mut Mark,
    (parts, places): (&mut [&mut Part], &[Option<usize>]),
    epochs: &Epochs,
    filling: &mut Filling,
) -> Result<(), Error> {
    let mut batches = without_given_up(&topic.log, mark.id()..topic.ids().end);
    while mark.id() < topic.ids().end && parts.iter().any(|part| part.waits_at(mark.id())) {
        let len = topic.log.peek(mark.id()).map_or(0, |record| record.len);
        let Some(batch) = filling.may_read(len).then(|| batches.next()).flatten() else { break };
        for record in batch?.records() {
            let (partition, offset) = mark.place_of(record);
            let part = places.get(partition as usize).and_then(|place| parts.get_mut((*place)?));
            if let Some(part) = part.filter(|part| part.is_open && part.left.contains(&offset)) {
                let epoch = epochs.of_record(record.id);
                let is_added = if erased.contains(record.id) {
                    filling.skip(part, offset, epoch, record)
                } else {
                    filling.add(part, (offset, epoch), record)
                };
                match (is_added, part.left.is_empty()) {
                    (true, false) => {}
                    (true, true) => {
                        (part.from, part.is_open) = (topic.before(partition, part.left.end), false);
                    }
                    (false, _) if filling.is_full => return Ok(()),
                    (false, _) => (part.from, part.is_open) = (Arc::new(mark.clone()), false),
                }
            } else {
                filling.passed += record.bytes.len();
            }
            mark.pass(record.id, (partition, offset));
        }
    }
    Ok(())
}

/// Passes over the damaged records that a person has given up. Clients take the missing offsets as those of a compacted topic.
pub(super) fn without_given_up(
    log: &Reader,
    ids: Range<TransId>,
) -> impl Iterator<Item = Result<RecordBatch, Error>> {
    let (end, mut batches) = (ids.end, log.batches(ids));
    std::iter::from_fn(move || {
        loop {
            let (first, batch) = (batches.position()?, batches.next()?);
            let last = batches.position().unwrap_or(end).min(end).previous().filter(|last| *last >= first);
            if batch.is_ok() || !last.is_some_and(|last| is_given_up(log, first..=last)) {
                return Some(batch);
            }
        }
    })
}

/// A record that has come by HTTP has only a value, and the time of its append.
pub(super) fn as_sent(record: RecordRef<'_>) -> Record<'_> {
    if let Some(Envelope { value, key, headers, sent_at_ms, .. }) =
        Envelope::read(record.type_no, record.bytes)
    {
        return Record { time: sent_at_ms.unwrap_or(-1), key, value, headers };
    }
    let since = record.appended_at.and_then(|time| time.duration_since(UNIX_EPOCH).ok());
    let time = since.map_or(-1, |since| quantity::milliseconds(since).cast_signed());
    Record { time, value: Some(record.bytes), ..Record::default() }
}
