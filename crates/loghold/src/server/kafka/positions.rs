//! Finds the offsets of a partition: at its ends, at a time, and where an epoch has ended.

use std::time::{Duration, UNIX_EPOCH};

use kafka_wire::{Code, Outcome, Topics};
use rtrans::TransId;
use sealer::Envelope;
use streams::{Error, Topic};

use crate::server::kafka::broker::{Caller, each, refusal};
use crate::server::kafka::scan::{as_sent, without_given_up};

/// A search by time takes it for granted that no record was stamped more than this after it was appended.
const AHEAD_MAX: Duration = Duration::from_hours(1);

/// These times stand for the end and for the beginning of a partition.
const LATEST: i64 = -1;
pub(super) const EARLIEST: i64 = -2;

/// It stands for a time, an offset or an epoch that there is not.
const NONE: i32 = -1;

fn topic_of(caller: &Caller, name: &str, number: i32) -> Outcome<(Topic, u32)> {
    let stream = caller.stream_to_read(name)?;
    let topic = stream.topic().map_err(refusal)?;
    caller.partition_among(&stream, topic.partitions, number).map(|partition| (topic, partition))
}

/// Returns the time, the offset and the epoch of the first record at or after each time. It blocks the thread.
pub(super) fn at_times(caller: &Caller, times: &Topics<i64>) -> Topics<Outcome<(i64, i64, i32)>> {
    each(times, |name, number, time| {
        let (topic, partition) = topic_of(caller, name, number)?;
        let found = match *time {
            LATEST => Some((NONE.into(), topic.offsets(partition).end, topic.ids().end)),
            EARLIEST => Some((NONE.into(), topic.offsets(partition).start, topic.ids().start)),
            ..EARLIEST => {
                return Err(Code::UnsupportedVersion
                    .because("only the beginning, the end and times can be looked up"));
            }
            time => search(&topic, partition, time).map_err(refusal)?,
        };
        // A client takes this epoch for that of the last record that it has read.
        let epoch_before = |id: TransId| id.previous().map_or(0, |last| topic.epochs().of_record(last));
        Ok(found.map_or((NONE.into(), NONE.into(), NONE), |(time, offset, id)| {
            (time, offset.cast_signed(), epoch_before(id))
        }))
    })
}

fn search(topic: &Topic, partition: u32, time: i64) -> Result<Option<(i64, u64, TransId)>, Error> {
    let appended = UNIX_EPOCH
        + Duration::from_millis(time.min(Envelope::TIMES.end).unsigned_abs()).saturating_sub(AHEAD_MAX);
    let mut mark = topic.at(topic.log.seek_time(appended)?.unwrap_or(topic.ids().end))?;
    for batch in without_given_up(&topic.log, mark.id()..topic.ids().end) {
        for record in batch?.records() {
            let (own, offset) = mark.place_of(record);
            if own == partition && as_sent(record).time >= time {
                return Ok(Some((as_sent(record).time, offset, record.id)));
            }
            mark.pass(record.id, (own, offset));
        }
    }
    Ok(None)
}

/// Returns the offset at which each epoch has ended. A reader who has come further goes back there. It blocks the thread.
pub(super) fn ends_of_epochs(caller: &Caller, epochs: &Topics<i32>) -> Topics<Outcome<(i32, i64)>> {
    each(epochs, |name, number, epoch| {
        let (topic, partition) = topic_of(caller, name, number)?;
        if *epoch < 0 {
            return Ok((NONE, NONE.into()));
        }
        Ok((*epoch, topic.end_of_epoch(partition, *epoch).map_err(refusal)?.cast_signed()))
    })
}
