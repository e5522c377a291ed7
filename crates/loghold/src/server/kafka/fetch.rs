//! Reads records and offsets for a consumer. A log shows only durable records, so no consumer gets one that a crash could take.

use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use budget::{Room, Share};
use chunk_store::is_given_up;
use futures_util::future::select_all;
use kafka_wire::{BatchWriter, Code, Fetched, Fetching, Outcome, Record, Topics};
use rtrans::{Reader, RecordBatch, RecordRef, TransId};
use sealer::Envelope;
use tokio::time::{Instant, sleep_until};

use crate::server::kafka::broker::{Caller, each, refusal};
use crate::server::rights::Scope;

/// The most bytes of one response, unless its first record has more.
const RESPONSE_BYTES_MAX: usize = 2 << 20;

/// The log reads about so many bytes at a time, or one longer record.
const RUN_BYTES: usize = 256 << 10;

/// The longest wait for records.
const WAIT_MAX: Duration = Duration::from_secs(30);

/// A consumer that wants more bytes than there are gets them read again at most this often.
const READ_AGAIN_AFTER: Duration = Duration::from_millis(20);

/// A search by time takes it for granted that no record was stamped more than this after it was appended.
const AHEAD_MAX: Duration = Duration::from_hours(1);

/// These times stand for the end and for the beginning of a partition.
const LATEST: i64 = -1;
pub(super) const EARLIEST: i64 = -2;

/// The memory of a response while it is made.
struct Memory {
    room: Room,
    share: Share,
    /// The bytes of the partitions that are finished.
    written: usize,
    /// What it has asked for in vain. The response ends there.
    lacks: Option<usize>,
}

impl Memory {
    /// Takes what is needed to go on with a record of this length, when the present partition has so many bytes. The record is in
    /// memory three times, and the whole response twice.
    fn take(&mut self, in_partition: usize, record: usize) -> bool {
        let bytes = 2 * (self.written + in_partition) + 3 * record.max(RUN_BYTES);
        if self.lacks.is_none() && !self.room.try_grow(&mut self.share, bytes) {
            self.lacks = Some(bytes);
        }
        self.lacks.is_none()
    }
}

/// Returns records as soon as there are enough, or when the wait is over. `share` gets the memory that they take.
pub(super) async fn fetch(
    caller: &Caller,
    fetching: Fetching,
    share: &mut Share,
) -> Topics<Outcome<Fetched>> {
    let wait = Duration::from_millis(fetching.wait_ms.try_into().unwrap_or(0)).min(WAIT_MAX);
    let (until, fetching) = (Instant::now() + wait, Arc::new(fetching));
    let streams = fetching.topics.iter().filter_map(|(topic, _)| caller.broker.streams.find(topic).ok());
    let mut changes: Vec<_> = streams.map(|stream| stream.changes()).collect();
    loop {
        changes.iter_mut().for_each(tokio::sync::watch::Receiver::mark_unchanged);
        let (room, own) = (&caller.broker.daemon.budget.answers, Arc::clone(&fetching));
        let mut memory = Memory { room: room.clone(), share: std::mem::take(share), written: 0, lacks: None };
        let (found, memory) =
            caller.in_thread(move |caller| (read_all(caller, &own, &mut memory), memory)).await;
        let parts = || found.iter().flat_map(|(_, parts)| parts).map(|(_, part)| part);
        let bytes: usize = parts().flatten().map(|part| part.records.len()).sum();
        let is_enough = bytes >= usize::try_from(fetching.bytes_min).unwrap_or(0).min(RESPONSE_BYTES_MAX / 2);
        if let Some(lacking) = memory.lacks.filter(|_| bytes == 0) {
            drop(memory);
            // A consumer that gets no records asks again.
            match room.grow(share, lacking).await {
                Ok(()) => continue,
                Err(_) => return found,
            }
        }
        if is_enough || memory.lacks.is_some() || Instant::now() >= until || parts().any(Result::is_err) {
            *share = memory.share;
            return found;
        }
        drop((found, memory));
        sleep_until(until.min(Instant::now() + if bytes > 0 { READ_AGAIN_AFTER } else { Duration::ZERO }))
            .await;
        let any_change = async {
            // A stream that was removed has no more changes.
            if changes.is_empty()
                || select_all(changes.iter_mut().map(|one| Box::pin(one.changed()))).await.0.is_err()
            {
                std::future::pending::<()>().await;
            }
        };
        tokio::select! {
            () = any_change => {}
            () = sleep_until(until) => {}
        }
    }
}

fn read_all(caller: &Caller, fetching: &Fetching, memory: &mut Memory) -> Topics<Outcome<Fetched>> {
    let bytes = |count: i32| usize::try_from(count).unwrap_or(0);
    let (mut left, mut is_first) = (bytes(fetching.bytes_max).min(RESPONSE_BYTES_MAX), true);
    each(&fetching.topics, |topic, number, (offset, bytes_max)| {
        let found =
            read(&log_of(caller, topic, number)?, *offset, (bytes(*bytes_max).min(left), is_first), memory);
        let found = found.map_err(|refused| {
            if refused.code == Code::OffsetOutOfRange { refused } else { caller.told(refused) }
        })?;
        (left, is_first) = (left.saturating_sub(found.records.len()), is_first && found.records.is_empty());
        memory.written += found.records.len();
        Ok(found)
    })
}

fn log_of(caller: &Caller, topic: &str, number: i32) -> Outcome<Reader> {
    caller.expect_for(Scope::Read, topic)?;
    let stream = caller.partition(topic, number)?;
    stream.expect_numbered().and_then(|()| stream.reader()).map_err(refusal)
}

fn offset_of(id: TransId) -> i64 {
    id.get().cast_signed() - 1
}

/// The first record of a whole response is sent however large it is, because its consumer could never get past it otherwise.
fn read(
    log: &Reader,
    offset: i64,
    (bytes_max, is_first): (usize, bool),
    memory: &mut Memory,
) -> Outcome<Fetched> {
    let (first, next) = (log.first_id(), log.next_id());
    let from = u64::try_from(offset)
        .ok()
        .and_then(|offset| TransId::new(offset + 1))
        .filter(|from| (first..=next).contains(from));
    let from = from.ok_or_else(|| Code::OffsetOutOfRange.because("the log has no such offset"))?;
    let (mut writer, mut position) = (BatchWriter::default(), from);
    let mut batches = without_given_up(log, from..next);
    'batches: while position < next {
        let len = log.peek(position).map_or(0, |record| record.len);
        let may_fit = (is_first && writer.is_empty()) || writer.len() + len <= bytes_max + RUN_BYTES;
        let Some(batch) = (may_fit && memory.take(writer.len(), len)).then(|| batches.next()).flatten()
        else {
            break;
        };
        let batch = match batch {
            Ok(batch) => batch,
            // The next request gets the error.
            Err(_) if !writer.is_empty() => break,
            Err(error) => return Err(refusal(error.into())),
        };
        for record in batch.records() {
            position = record.id.next();
            let bytes_max = if is_first && writer.is_empty() { usize::MAX } else { bytes_max };
            if !writer.push(offset_of(record.id), &as_sent(record), bytes_max) {
                break 'batches;
            }
        }
    }
    Ok(Fetched { start: offset_of(first), end: offset_of(next), records: writer.finish() })
}

/// Passes over the damaged records that a person has given up. Clients take the missing offsets as those of a compacted topic.
fn without_given_up(
    log: &Reader,
    ids: Range<TransId>,
) -> impl Iterator<Item = Result<RecordBatch, rtrans::Error>> {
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
fn as_sent(record: RecordRef<'_>) -> Record<'_> {
    if let Some(Envelope { value, key, headers, sent_at_ms, .. }) =
        Envelope::read(record.type_no, record.bytes)
    {
        return Record { time: sent_at_ms.unwrap_or(-1), key, value, headers };
    }
    let since = record.appended_at.and_then(|time| time.duration_since(UNIX_EPOCH).ok());
    let time = since.map_or(-1, |since| quantity::milliseconds(since).cast_signed());
    Record { time, value: Some(record.bytes), ..Record::default() }
}

/// Returns the time and the offset of the first record at or after each time. It blocks the thread.
pub(super) fn offsets(caller: &Caller, times: &Topics<i64>) -> Topics<Outcome<(i64, i64)>> {
    each(times, |topic, number, time| {
        let log = log_of(caller, topic, number)?;
        match *time {
            LATEST => Ok((-1, offset_of(log.next_id()))),
            EARLIEST => Ok((-1, offset_of(log.first_id()))),
            ..EARLIEST => {
                Err(Code::UnsupportedVersion
                    .because("only the beginning, the end and times can be looked up"))
            }
            time => search(&log, time).map_err(|error| refusal(error.into())),
        }
    })
}

fn search(log: &Reader, time: i64) -> Result<(i64, i64), rtrans::Error> {
    let appended = UNIX_EPOCH
        + Duration::from_millis(time.min(Envelope::TIMES.end).unsigned_abs()).saturating_sub(AHEAD_MAX);
    let next = log.next_id();
    for batch in without_given_up(log, log.seek_time(appended)?.unwrap_or(next).min(next)..next) {
        let found = batch?
            .records()
            .map(|record| (as_sent(record).time, offset_of(record.id)))
            .find(|(own, _)| *own >= time);
        if let Some(found) = found {
            return Ok(found);
        }
    }
    Ok((-1, -1))
}
