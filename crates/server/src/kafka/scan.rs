//! Fills a Fetch response for all requested partitions of a topic in a single pass over its base and its log.

use std::ops::Range;
use std::sync::Arc;
use std::time::UNIX_EPOCH;

use budget::{MemoryPool, Reservation};
use kafka_wire::{BatchWriter, KafkaError, Record};
use rtrans::{Error, RecordBatch, RecordRef, TransId};
use sealer::Envelope;
use streams::{Base, IndexEntry, LeaderEpochs, Topic, UnreadableRecords};

use crate::kafka::broker::to_kafka_error;

/// The approximate size of one read from the log. A larger record is read whole.
const READ_BYTES: usize = 256 << 10;

/// Once a Fetch response has records, reading the log stops after skipping this many bytes of unrequested or erased
/// records.
const SKIPPED_BYTES_MAX: usize = 32 << 20;

/// Tracks the size and the memory of a Fetch response while it is being built.
pub(super) struct FetchProgress {
    pool: MemoryPool,
    pub(super) reservation: Reservation,
    bytes_max: usize,
    pub(super) written: usize,
    skipped: usize,
    /// The size of the memory reservation whose failure stopped reading the log for this Fetch response, if one failed.
    pub(super) memory_needed: Option<usize>,
    /// Whether available records were left out, in which case the fetch should not wait for more.
    pub(super) is_truncated: bool,
    is_full: bool,
}

/// The read position and the output of one partition in a Fetch response.
pub(super) struct PartitionCursor {
    pub(super) partition: u32,
    /// The offsets that remain to be read.
    pub(super) remaining: Range<u64>,
    /// The log position to read from. All remaining records of the partition are at or after it.
    pub(super) position: Arc<IndexEntry>,
    bytes_max: usize,
    pub(super) writer: BatchWriter,
    pub(super) error: Option<KafkaError>,
    pub(super) is_open: bool,
}

impl FetchProgress {
    pub(super) fn new(pool: &MemoryPool, reservation: Reservation, bytes_max: usize) -> FetchProgress {
        FetchProgress {
            pool: pool.clone(),
            reservation,
            bytes_max,
            written: 0,
            skipped: 0,
            memory_needed: None,
            is_truncated: false,
            is_full: false,
        }
    }

    /// Reserves the memory to read a record of `len` bytes: three copies of the record, and two of the response built
    /// so far. Returns false if the response is full or the memory is not available.
    fn try_reserve(&mut self, len: usize) -> bool {
        let bytes = 2 * self.written + 3 * len.max(READ_BYTES);
        self.is_full |= self.written > 0
            && (self.written + len > self.bytes_max + READ_BYTES || self.skipped > SKIPPED_BYTES_MAX);
        if !self.is_full && !self.pool.try_grow(&mut self.reservation, bytes) {
            self.memory_needed = Some(bytes);
            self.is_full = true;
        }
        self.is_truncated |= self.is_full;
        !self.is_full
    }

    /// Adds a record to a partition's batch. Returns false if it does not fit or has another leader epoch. The first
    /// record of a response ignores the size limits, because the consumer could otherwise never get past it.
    fn add_record(
        &mut self,
        cursor: &mut PartitionCursor,
        offset: u64,
        epoch: i32,
        record: RecordRef<'_>,
    ) -> bool {
        let previous_len = cursor.writer.len();
        let response_limit = previous_len + self.bytes_max.saturating_sub(self.written);
        let bytes_max = if self.written == 0 { usize::MAX } else { response_limit.min(cursor.bytes_max) };
        let is_same_epoch = cursor.writer.is_empty() || cursor.writer.leader_epoch == epoch;
        if !(is_same_epoch && cursor.writer.push(offset.cast_signed(), &to_kafka_record(record), bytes_max)) {
            self.is_truncated = true;
            self.is_full |= is_same_epoch && response_limit <= cursor.bytes_max;
            return false;
        }
        cursor.writer.leader_epoch = epoch;
        cursor.remaining.start = offset + 1;
        self.written += cursor.writer.len() - previous_len;
        true
    }

    /// Leaves an offset gap for an erased record, as Kafka's log compaction does, so that the consumer advances past
    /// it.
    fn skip_erased(
        &mut self,
        cursor: &mut PartitionCursor,
        offset: u64,
        epoch: i32,
        record: RecordRef<'_>,
    ) -> bool {
        let is_same_epoch = cursor.writer.is_empty() || cursor.writer.leader_epoch == epoch;
        // An erased record starts a new batch only if it is the partition's last remaining offset, because some clients
        // fail on batches without records.
        let is_covered = !cursor.writer.is_empty() || offset + 1 == cursor.remaining.end;
        if is_covered && !(is_same_epoch && cursor.writer.skip(offset.cast_signed())) {
            self.is_truncated = true;
            return false;
        }
        cursor.writer.leader_epoch = epoch;
        cursor.remaining.start = offset + 1;
        // Erased records do not count as written bytes, so they do not end a long poll. KafkaJS ignores empty batches,
        // and would fetch again in a busy loop.
        self.skipped += record.bytes.len();
        true
    }
}

impl PartitionCursor {
    pub(super) fn new(topic: &Topic, partition: u32, offset: u64, bytes_max: usize) -> PartitionCursor {
        let left = offset..topic.offsets(partition).end;
        let from = topic.floor_entry(partition, offset);
        let is_open = !left.is_empty();
        PartitionCursor {
            partition,
            remaining: left,
            position: from,
            bytes_max,
            writer: BatchWriter::default(),
            error: None,
            is_open,
        }
    }

    fn is_in(&self, base: &Base) -> bool {
        self.is_open && self.remaining.start < base.offsets(self.partition).end
    }

    /// Moves the cursor from the last record that `base` has of its partition to the log. If that is the partition's end,
    /// the batch covers the offsets in between. Returns false if that has to wait for the next fetch.
    fn leave(&mut self, base: &Base, topic: &Topic, epochs: &LeaderEpochs) -> bool {
        self.remaining.start = base.offsets(self.partition).end.min(self.remaining.end);
        self.position = topic.floor_entry(self.partition, self.remaining.start);
        self.is_open = !self.remaining.is_empty();
        if self.writer.is_empty() {
            self.writer.leader_epoch = base.end().previous().map_or(0, |last| epochs.epoch_of(last));
        }
        self.is_open || self.writer.skip((self.remaining.end - 1).cast_signed())
    }

    fn needs_record(&self, id: TransId) -> bool {
        self.is_open && self.position.id() <= id
    }

    /// Closes the cursor if all its remaining offsets are before `position`, and so belong to lost records. The batch then
    /// covers them, so that the consumer reaches the end of the partition. Returns false if that has to wait for the next
    /// fetch.
    fn skip_lost_tail(&mut self, position: &IndexEntry, epochs: &LeaderEpochs) -> bool {
        if !self.needs_record(position.id()) || position.offset(self.partition) < self.remaining.end {
            return true;
        }
        self.is_open = false;
        let epoch = position.id().previous().map_or(0, |last| epochs.epoch_of(last));
        let is_same_epoch = self.writer.is_empty() || self.writer.leader_epoch == epoch;
        let is_covered = is_same_epoch && self.writer.skip((self.remaining.end - 1).cast_signed());
        if is_covered {
            self.writer.leader_epoch = epoch;
            self.position = Arc::new(position.clone());
        }
        is_covered
    }
}

/// Reads records from the topic into each partition's `PartitionCursor`, and leaves each cursor at the position
/// where reading stopped. Blocks the thread.
pub(super) fn scan(
    topic: &Topic,
    unreadable: &UnreadableRecords,
    cursors: &mut [&mut PartitionCursor],
    progress: &mut FetchProgress,
) {
    let epochs = topic.epochs();
    let mut cursor_by_partition = vec![None; topic.partitions as usize];
    for (index, cursor) in cursors.iter_mut().enumerate() {
        // If a request lists a partition twice, only the first entry gets records.
        cursor.is_open &= cursor_by_partition
            .get_mut(cursor.partition as usize)
            .is_some_and(|first| *first.get_or_insert(index) == index);
    }

    if let Some(base) = &topic.base {
        let result = read_base(topic, base, unreadable, cursors, &cursor_by_partition, &epochs, progress);
        for cursor in cursors.iter_mut().filter(|cursor| cursor.is_in(base)) {
            cursor.is_open = false;
            cursor.error = result.clone().err().filter(|_| cursor.writer.is_empty()).map(to_kafka_error);
            progress.is_truncated = true;
        }
    }

    while let Some(from) = cursors
        .iter()
        .filter(|cursor| cursor.is_open)
        .map(|cursor| &cursor.position)
        .min_by_key(|from| from.id())
    {
        let mut position = IndexEntry::clone(from);
        let result =
            read_from(topic, unreadable, &mut position, cursors, &cursor_by_partition, &epochs, progress);
        let position = Arc::new(position);
        let is_transient = result.as_ref().is_err_and(is_concurrent_change);
        let result = result.map_err(|error| to_kafka_error(error.into()));
        for cursor in cursors.iter_mut().filter(|cursor| cursor.needs_record(position.id())) {
            cursor.position = Arc::clone(&position);
            cursor.is_open = false;
            match &result {
                Err(error) if !is_transient && cursor.writer.is_empty() => {
                    cursor.error = Some(error.clone());
                }
                // Return the records that were read before the error. The next fetch hits the error again or, after a
                // concurrent trim or rollback, checks whether its offset still exists.
                Err(_) => progress.is_truncated = true,
                Ok(()) => {}
            }
        }
    }
}

/// Reads the segments that have records for a cursor, until the response is full. Moves the cursors that have got all
/// of theirs to the log.
fn read_base(
    topic: &Topic,
    base: &Base,
    unreadable: &UnreadableRecords,
    cursors: &mut [&mut PartitionCursor],
    cursor_by_partition: &[Option<usize>],
    epochs: &LeaderEpochs,
    progress: &mut FetchProgress,
) -> Result<(), streams::Error> {
    for segment in base.segments() {
        let is_wanted = |cursor: &&mut PartitionCursor| {
            cursor.is_in(base) && cursor.remaining.start < segment.offsets(cursor.partition).end
        };
        if !cursors.iter().any(is_wanted) {
            continue;
        }
        if !progress.try_reserve(usize::try_from(segment.bytes).unwrap_or(usize::MAX / 4)) {
            return Ok(());
        }

        for kept in base.read(segment)?.iter() {
            let index = cursor_by_partition.get(kept.partition as usize).copied().flatten();
            let cursor = index.and_then(|index| cursors.get_mut(index));
            match cursor.filter(|cursor| cursor.is_open && cursor.remaining.contains(&kept.offset)) {
                Some(cursor) if !unreadable.hides(kept.record.id, kept.record.type_no) => {
                    let epoch = epochs.epoch_of(kept.record.id);
                    let is_added = progress.add_record(cursor, kept.offset, epoch, kept.record);
                    cursor.is_open = is_added && !cursor.remaining.is_empty();
                    if cursor.remaining.is_empty() {
                        cursor.position = topic.floor_entry(kept.partition, cursor.remaining.end);
                    }
                }
                _ => progress.skipped += kept.record.bytes.len(),
            }
            if progress.is_full {
                return Ok(());
            }
        }
    }

    for cursor in cursors.iter_mut().filter(|cursor| cursor.is_in(base)) {
        progress.is_truncated |= !cursor.leave(base, topic, epochs);
    }
    Ok(())
}

/// Returns whether a read failed only because the log was trimmed or rolled back concurrently.
fn is_concurrent_change(error: &Error) -> bool {
    matches!(error, Error::Trimmed { .. } | Error::RolledBack { .. } | Error::BeyondEnd { .. })
}

/// Reads the log sequentially from `position`, for as long as a requested partition that can take more records needs
/// the next one.
fn read_from(
    topic: &Topic,
    unreadable: &UnreadableRecords,
    position: &mut IndexEntry,
    cursors: &mut [&mut PartitionCursor],
    cursor_by_partition: &[Option<usize>],
    epochs: &LeaderEpochs,
    progress: &mut FetchProgress,
) -> Result<(), Error> {
    let mut batches = topic.batches(unreadable, position.id()..topic.ids().end);
    while position.id() < topic.ids().end && cursors.iter().any(|cursor| cursor.needs_record(position.id())) {
        let len = topic.log.peek(position.id()).map_or(0, |record| record.len);
        if !progress.try_reserve(len) {
            break;
        }

        let batch = batches.next().transpose()?;
        if topic.skip_lost(position, batch.as_ref().map_or(topic.ids().end, RecordBatch::first))? {
            for cursor in cursors.iter_mut() {
                progress.is_truncated |= !cursor.skip_lost_tail(position, epochs);
            }
        }
        let Some(batch) = batch else { break };

        for record in batch.records() {
            let (partition, offset) = position.partition_and_offset(record);
            if let Some(&Some(index)) = cursor_by_partition.get(partition as usize)
                && let Some(cursor) = cursors.get_mut(index)
                && cursor.is_open
                && cursor.remaining.contains(&offset)
            {
                let epoch = epochs.epoch_of(record.id);
                let is_added = if unreadable.hides(record.id, record.type_no) {
                    progress.skip_erased(cursor, offset, epoch, record)
                } else {
                    progress.add_record(cursor, offset, epoch, record)
                };
                if !is_added {
                    if progress.is_full {
                        return Ok(());
                    }
                    cursor.position = Arc::new(position.clone());
                    cursor.is_open = false;
                } else if cursor.remaining.is_empty() {
                    cursor.position = topic.floor_entry(partition, cursor.remaining.end);
                    cursor.is_open = false;
                }
            } else {
                progress.skipped += record.bytes.len();
            }

            position.advance_past(record.id, partition, offset);
        }
    }

    Ok(())
}

/// Converts a log record to a Kafka record. A record without an envelope, such as one appended over HTTP, has only a
/// value, and its append time as its timestamp.
pub(super) fn to_kafka_record(record: RecordRef<'_>) -> Record<'_> {
    if let Some(Envelope { value, key, headers, sent_at_ms, .. }) =
        Envelope::read(record.type_no, record.bytes)
    {
        return Record { timestamp: sent_at_ms.unwrap_or(-1), key, value, headers };
    }
    let since_epoch = record.appended_at.and_then(|time| time.duration_since(UNIX_EPOCH).ok());
    let time = since_epoch.map_or(-1, |since_epoch| quantity::milliseconds(since_epoch).cast_signed());
    Record { timestamp: time, value: Some(record.bytes), ..Record::default() }
}
