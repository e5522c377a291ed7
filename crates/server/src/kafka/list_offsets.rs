//! Handles `ListOffsets` and `OffsetForLeaderEpoch`.

use std::collections::{BTreeSet, HashMap};
use std::time::{Duration, UNIX_EPOCH};

use kafka_wire::{EpochEndOffset, ErrorCode, KafkaResult, ListedOffset, PerPartition};
use rtrans::TransId;
use sealer::Envelope;
use streams::{Error, IndexEntry, NamedStream, Topic};

use crate::kafka::broker::{Caller, map_partitions, to_kafka_error};
use crate::kafka::scan::{batches_skipping_lost, to_kafka_record};

/// A search by timestamp assumes that no record's timestamp is more than this far ahead of its append time.
const TIMESTAMP_SKEW_MAX: Duration = Duration::from_hours(1);

/// The special timestamps of `ListOffsets` that request the latest and the earliest offset.
const LATEST: i64 = -1;
pub(super) const EARLIEST: i64 = -2;

/// The timestamp that is returned with the latest and the earliest offset.
const NO_TIMESTAMP: i64 = -1;

const NO_EPOCH: i32 = -1;

/// The result of an offset lookup, with the record id that corresponds to the offset.
#[derive(Clone, Copy)]
struct OffsetMatch {
    timestamp: i64,
    offset: u64,
    id: TransId,
}

fn resolve_partition(caller: &Caller, name: &str, index: i32) -> KafkaResult<(Topic, u32)> {
    let stream = caller.readable_stream(name)?;
    let topic = stream.topic().map_err(to_kafka_error)?;
    let partition = caller.validate_partition(&stream, topic.partitions, index)?;
    Ok((topic, partition))
}

/// Handles `ListOffsets`: finds the first record at or after each partition's timestamp. Blocks the thread.
pub(super) fn list_offsets(
    caller: &Caller,
    timestamps: &PerPartition<i64>,
) -> PerPartition<KafkaResult<ListedOffset>> {
    timestamps.iter().map(|(name, requests)| (name.clone(), list_topic(caller, name, requests))).collect()
}

fn list_topic(caller: &Caller, name: &str, requests: &[(i32, i64)]) -> Vec<(i32, KafkaResult<ListedOffset>)> {
    let resolved =
        caller.readable_stream(name).and_then(|stream| Ok((stream.topic().map_err(to_kafka_error)?, stream)));
    let (topic, stream) = match resolved {
        Ok(resolved) => resolved,
        Err(error) => return requests.iter().map(|(index, _)| (*index, Err(error.clone()))).collect(),
    };

    let mut search = TimestampSearch::new(&topic, requests);
    let searched = search.run(&stream, &topic).map_err(to_kafka_error);

    let epochs = topic.epochs();
    let list = |index: i32, timestamp: i64| {
        let partition = caller.validate_partition(&stream, topic.partitions, index)?;
        let offsets = topic.offsets(partition);
        let ids = topic.ids();
        let found = match timestamp {
            LATEST => OffsetMatch { timestamp: NO_TIMESTAMP, offset: offsets.end, id: ids.end },
            EARLIEST => OffsetMatch { timestamp: NO_TIMESTAMP, offset: offsets.start, id: ids.start },
            ..EARLIEST => {
                return Err(ErrorCode::UnsupportedVersion.with_message(
                    "only the earliest offset, the latest offset and timestamps can be looked up",
                ));
            }
            timestamp => match search.found.get(&(partition, timestamp)) {
                Some(found) => *found,
                None => return searched.clone().map(|()| ListedOffset::NONE),
            },
        };
        // Clients treat the returned leader epoch as that of the last record they consumed, so use the epoch of the
        // record before the returned offset.
        let leader_epoch = match found.id.previous() {
            // The record at such a start offset is not known without a scan.
            _ if timestamp == EARLIEST && topic.has_deleted_records(partition) => NO_EPOCH,
            previous => previous.map_or(0, |previous| epochs.epoch_of(previous)),
        };
        Ok(ListedOffset { timestamp: found.timestamp, offset: found.offset.cast_signed(), leader_epoch })
    };

    requests.iter().map(|&(index, timestamp)| (index, list(index, timestamp))).collect()
}

/// The searches by timestamp in one topic. Its partitions share a log, so one pass resolves them all.
struct TimestampSearch {
    /// The timestamps that have no match yet, by partition.
    pending: Vec<BTreeSet<i64>>,
    /// The matches, by partition and requested timestamp.
    found: HashMap<(u32, i64), OffsetMatch>,
}

impl TimestampSearch {
    fn new(topic: &Topic, requests: &[(i32, i64)]) -> TimestampSearch {
        let mut pending = vec![BTreeSet::new(); topic.partitions as usize];
        for &(index, timestamp) in requests.iter().filter(|(_, timestamp)| *timestamp >= 0) {
            if let Some(timestamps) = usize::try_from(index).ok().and_then(|index| pending.get_mut(index)) {
                timestamps.insert(timestamp);
            }
        }
        TimestampSearch { pending, found: HashMap::new() }
    }

    fn run(&mut self, stream: &NamedStream, topic: &Topic) -> Result<(), Error> {
        let Some(&earliest) = self.pending.iter().filter_map(BTreeSet::first).min() else { return Ok(()) };
        let earliest_append = UNIX_EPOCH
            + Duration::from_millis(earliest.min(Envelope::TIMES.end).unsigned_abs())
                .saturating_sub(TIMESTAMP_SKEW_MAX);

        let unreadable = stream.unreadable_records()?;
        let mut position =
            topic.entry_at(topic.log.seek_time(earliest_append)?.unwrap_or(topic.ids().end))?;
        let mut batches = batches_skipping_lost(&topic.log, &unreadable, position.id()..topic.ids().end);

        while self.needs_records_after(&position, topic)
            && let Some(batch) = batches.next().transpose()?
        {
            topic.skip_lost(&mut position, batch.first())?;
            for record in batch.records() {
                let (partition, offset) = position.partition_and_offset(record);
                position.advance_past(record.id, partition, offset);
                let Some(pending) = self.pending.get_mut(partition as usize) else { continue };
                if pending.is_empty()
                    || unreadable.is_erased(record.id)
                    || offset < topic.offsets(partition).start
                {
                    continue;
                }
                let timestamp = to_kafka_record(record).timestamp;
                while let Some(&wanted) = pending.first().filter(|wanted| **wanted <= timestamp) {
                    pending.remove(&wanted);
                    self.found.insert((partition, wanted), OffsetMatch { timestamp, offset, id: record.id });
                }
            }
        }
        Ok(())
    }

    fn needs_records_after(&self, position: &IndexEntry, topic: &Topic) -> bool {
        (0..).zip(&self.pending).any(|(partition, pending)| {
            !pending.is_empty() && position.offset(partition) < topic.offsets(partition).end
        })
    }
}

/// Handles `OffsetForLeaderEpoch`: returns the end offset of each epoch. A consumer that has read beyond that offset
/// detects the truncation and rewinds. Blocks the thread.
pub(super) fn epoch_end_offsets(
    caller: &Caller,
    epochs: &PerPartition<i32>,
) -> PerPartition<KafkaResult<EpochEndOffset>> {
    map_partitions(epochs, |name, index, epoch| {
        let (topic, partition) = resolve_partition(caller, name, index)?;
        if *epoch < 0 {
            return Ok(EpochEndOffset::NONE);
        }
        let end_offset = topic.end_of_epoch(partition, *epoch).map_err(to_kafka_error)?.cast_signed();
        Ok(EpochEndOffset { leader_epoch: *epoch, end_offset })
    })
}
