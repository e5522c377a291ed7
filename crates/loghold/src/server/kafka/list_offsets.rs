//! Handles `ListOffsets` and `OffsetForLeaderEpoch`.

use std::time::{Duration, UNIX_EPOCH};

use kafka_wire::{EpochEndOffset, ErrorCode, KafkaResult, ListedOffset, PerPartition};
use rtrans::TransId;
use sealer::Envelope;
use streams::{Error, Topic};

use crate::server::kafka::broker::{Caller, map_partitions, to_kafka_error};
use crate::server::kafka::scan::{batches_skipping_lost, to_kafka_record};

/// A search by timestamp assumes that no record's timestamp is more than this far ahead of its append time.
const TIMESTAMP_SKEW_MAX: Duration = Duration::from_hours(1);

/// The special timestamps of `ListOffsets` that request the latest and the earliest offset.
const LATEST: i64 = -1;
pub(super) const EARLIEST: i64 = -2;

/// The timestamp that is returned with the latest and the earliest offset.
const NO_TIMESTAMP: i64 = -1;

/// The result of an offset lookup, with the record id that corresponds to the offset.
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
    map_partitions(timestamps, |name, index, timestamp| {
        let (topic, partition) = resolve_partition(caller, name, index)?;
        let found = match *timestamp {
            LATEST => Some(OffsetMatch {
                timestamp: NO_TIMESTAMP,
                offset: topic.offsets(partition).end,
                id: topic.ids().end,
            }),
            EARLIEST => Some(OffsetMatch {
                timestamp: NO_TIMESTAMP,
                offset: topic.offsets(partition).start,
                id: topic.ids().start,
            }),
            ..EARLIEST => {
                return Err(ErrorCode::UnsupportedVersion
                    .with_message("only the beginning, the end and times can be looked up"));
            }
            timestamp => search_by_timestamp(&topic, partition, timestamp).map_err(to_kafka_error)?,
        };
        let Some(OffsetMatch { timestamp, offset, id }) = found else { return Ok(ListedOffset::NONE) };
        // Clients treat the returned leader epoch as that of the last record they consumed, so use the epoch of the
        // record before the returned offset.
        let leader_epoch = id.previous().map_or(0, |previous| topic.epochs().epoch_of(previous));
        Ok(ListedOffset { timestamp, offset: offset.cast_signed(), leader_epoch })
    })
}

fn search_by_timestamp(topic: &Topic, partition: u32, timestamp: i64) -> Result<Option<OffsetMatch>, Error> {
    let earliest_append = UNIX_EPOCH
        + Duration::from_millis(timestamp.min(Envelope::TIMES.end).unsigned_abs())
            .saturating_sub(TIMESTAMP_SKEW_MAX);
    let mut position = topic.entry_at(topic.log.seek_time(earliest_append)?.unwrap_or(topic.ids().end))?;
    for batch in batches_skipping_lost(&topic.log, position.id()..topic.ids().end) {
        for record in batch?.records() {
            let (record_partition, offset) = position.partition_and_offset(record);
            if record_partition == partition && to_kafka_record(record).timestamp >= timestamp {
                return Ok(Some(OffsetMatch {
                    timestamp: to_kafka_record(record).timestamp,
                    offset,
                    id: record.id,
                }));
            }
            position.advance_past(record.id, record_partition, offset);
        }
    }
    Ok(None)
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
