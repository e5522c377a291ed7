//! Handles `ListOffsets` and `OffsetForLeaderEpoch`.

use std::collections::{BTreeSet, HashMap};
use std::ops::ControlFlow;

use kafka_wire::{EpochEndOffset, ErrorCode, KafkaResult, ListedOffset, PerPartition};
use rtrans::TransId;
use streams::{Error, NamedStream, Topic, TopicRecord};

use crate::kafka::broker::{Caller, map_partitions, to_kafka_error};
use crate::kafka::scan::to_kafka_record;

/// The special timestamps of `ListOffsets` that request the latest and the earliest offset, and the first record with the
/// greatest timestamp.
const LATEST: i64 = -1;
pub(super) const EARLIEST: i64 = -2;
const MAX_TIMESTAMP: i64 = -3;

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
            ..MAX_TIMESTAMP => {
                return Err(ErrorCode::UnsupportedVersion.with_message(
                    "only the earliest offset, the latest offset and timestamps can be looked up",
                ));
            }
            MAX_TIMESTAMP if searched.is_err() => return searched.clone().map(|()| ListedOffset::NONE),
            timestamp => match search.found.get(&(partition, timestamp)) {
                Some(found) => *found,
                None => return searched.clone().map(|()| ListedOffset::NONE),
            },
        };
        // Clients treat the returned leader epoch as that of the last record they consumed, so use the epoch of the
        // record before the returned offset.
        let leader_epoch = match found.id.previous() {
            // The record at such a start offset is not known without a scan.
            _ if timestamp == EARLIEST && !topic.starts_with_log(partition) => NO_EPOCH,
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
    /// The partitions whose greatest timestamp is wanted.
    wants_greatest: BTreeSet<u32>,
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
        let greatest = requests.iter().filter(|(_, timestamp)| *timestamp == MAX_TIMESTAMP);
        let wants_greatest = greatest.filter_map(|(index, _)| u32::try_from(*index).ok()).collect();
        TimestampSearch { pending, wants_greatest, found: HashMap::new() }
    }

    fn run(&mut self, stream: &NamedStream, topic: &Topic) -> Result<(), Error> {
        if self.earliest_wanted().is_none() {
            return Ok(());
        }
        let unreadable = stream.unreadable_records()?;

        if let Some(base) = &topic.base {
            for segment in base.segments() {
                if self.earliest_wanted().is_some_and(|wanted| wanted <= segment.timestamp_max) {
                    for kept in base
                        .read(segment)?
                        .iter()
                        .filter(|kept| !unreadable.hides(kept.record.id, kept.record.type_no))
                    {
                        self.visit(topic, kept);
                    }
                }
            }
        }

        let Some(earliest) = self.earliest_wanted() else { return Ok(()) };
        let first = stream.seek_timestamp(topic, earliest)?;
        let end = topic.ids().end;
        let position = topic.entry_at(first)?;
        for partition in 0..topic.partitions {
            if position.offset(partition) >= topic.offsets(partition).end {
                self.end_search_in(partition);
            }
        }

        let mut is_done = self.earliest_wanted().is_none();
        topic.visit_log(&unreadable, first..end, &mut |next| {
            if is_done {
                return Ok(ControlFlow::Break(()));
            }
            let is_last = next.offset + 1 >= topic.offsets(next.partition).end;
            let has_matched =
                !unreadable.hides(next.record.id, next.record.type_no) && self.visit(topic, next);
            if is_last {
                self.end_search_in(next.partition);
            }
            is_done = (is_last || has_matched) && self.earliest_wanted().is_none();
            Ok(ControlFlow::Continue(()))
        })?;
        Ok(())
    }

    /// Returns the lowest timestamp that a record needs to matter, or `None` if the search is over.
    fn earliest_wanted(&self) -> Option<i64> {
        if self.wants_greatest.is_empty() {
            self.pending.iter().filter_map(BTreeSet::first).min().copied()
        } else {
            Some(0)
        }
    }

    fn end_search_in(&mut self, partition: u32) {
        self.wants_greatest.remove(&partition);
        if let Some(pending) = self.pending.get_mut(partition as usize) {
            pending.clear();
        }
    }

    /// Returns whether the record is the match for a timestamp.
    fn visit(&mut self, topic: &Topic, next: TopicRecord<'_>) -> bool {
        let TopicRecord { record, partition, offset, .. } = next;
        let Some(pending) = self.pending.get_mut(partition as usize) else { return false };
        let wants_greatest = self.wants_greatest.contains(&partition);
        if (pending.is_empty() && !wants_greatest) || offset < topic.offsets(partition).start {
            return false;
        }

        let found = OffsetMatch { timestamp: to_kafka_record(record).timestamp, offset, id: record.id };
        if wants_greatest {
            let greatest = self.found.entry((partition, MAX_TIMESTAMP)).or_insert(found);
            if found.timestamp > greatest.timestamp {
                *greatest = found;
            }
        }
        let count = pending.len();
        while let Some(&wanted) = pending.first().filter(|wanted| **wanted <= found.timestamp) {
            pending.remove(&wanted);
            self.found.insert((partition, wanted), found);
        }
        pending.len() < count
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
