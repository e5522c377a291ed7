//! Handles `ListOffsets` and `OffsetForLeaderEpoch`.

use std::time::{Duration, UNIX_EPOCH};

use kafka_wire::{Code, EpochEndOffset, ListedOffset, Outcome, Topics};
use rtrans::TransId;
use sealer::Envelope;
use streams::{Error, Topic};

use crate::server::kafka::broker::{Caller, each, refusal};
use crate::server::kafka::scan::{as_sent, without_given_up};

/// A search by timestamp assumes that no record's timestamp is more than this far ahead of its append time.
const AHEAD_MAX: Duration = Duration::from_hours(1);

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

fn topic_of(caller: &Caller, name: &str, index: i32) -> Outcome<(Topic, u32)> {
    let stream = caller.stream_to_read(name)?;
    let topic = stream.topic().map_err(refusal)?;
    let partition = caller.partition_among(&stream, topic.partitions, index)?;
    Ok((topic, partition))
}

/// Handles `ListOffsets`: finds the first record at or after each partition's timestamp. Blocks the thread.
pub(super) fn at_times(caller: &Caller, timestamps: &Topics<i64>) -> Topics<Outcome<ListedOffset>> {
    each(timestamps, |name, index, timestamp| {
        let (topic, partition) = topic_of(caller, name, index)?;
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
                return Err(Code::UnsupportedVersion
                    .because("only the beginning, the end and times can be looked up"));
            }
            timestamp => search(&topic, partition, timestamp).map_err(refusal)?,
        };
        let Some(OffsetMatch { timestamp, offset, id }) = found else { return Ok(ListedOffset::NONE) };
        // Clients treat this epoch as that of the last record they consumed, so return the previous record's epoch.
        let leader_epoch = id.previous().map_or(0, |previous| topic.epochs().of_record(previous));
        Ok(ListedOffset { timestamp, offset: offset.cast_signed(), leader_epoch })
    })
}

fn search(topic: &Topic, partition: u32, timestamp: i64) -> Result<Option<OffsetMatch>, Error> {
    let earliest_append = UNIX_EPOCH
        + Duration::from_millis(timestamp.min(Envelope::TIMES.end).unsigned_abs()).saturating_sub(AHEAD_MAX);
    let mut position = topic.at(topic.log.seek_time(earliest_append)?.unwrap_or(topic.ids().end))?;
    for batch in without_given_up(&topic.log, position.id()..topic.ids().end) {
        for record in batch?.records() {
            let (record_partition, offset) = position.place_of(record);
            if record_partition == partition && as_sent(record).time >= timestamp {
                return Ok(Some(OffsetMatch { timestamp: as_sent(record).time, offset, id: record.id }));
            }
            position.pass(record.id, (record_partition, offset));
        }
    }
    Ok(None)
}

/// Handles `OffsetForLeaderEpoch`: returns the end offset of each epoch. A consumer that has read beyond that offset
/// detects the truncation and rewinds. Blocks the thread.
pub(super) fn ends_of_epochs(caller: &Caller, epochs: &Topics<i32>) -> Topics<Outcome<EpochEndOffset>> {
    each(epochs, |name, index, epoch| {
        let (topic, partition) = topic_of(caller, name, index)?;
        if *epoch < 0 {
            return Ok(EpochEndOffset::NONE);
        }
        let end_offset = topic.end_of_epoch(partition, *epoch).map_err(refusal)?.cast_signed();
        Ok(EpochEndOffset { leader_epoch: *epoch, end_offset })
    })
}
