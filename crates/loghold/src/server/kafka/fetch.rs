//! Handles Fetch requests. The log exposes only durable records, so a consumer never sees a record that a crash could
//! lose.

use std::sync::Arc;
use std::time::Duration;

use budget::Share;
use kafka_wire::{Code, Fetched, FetchedTopic, Fetching, Outcome, Question, Refusal, Wanted};
use streams::{Mark, Stream, Topic};
use tokio::time::{Instant, sleep_until};

use crate::server::kafka::broker::{Caller, refusal};
use crate::server::kafka::scan::{Filling, Part, scan};
use crate::server::kafka::watch::Watch;

/// The size limit of a Fetch response. Only its first record may exceed it.
const RESPONSE_BYTES_MAX: usize = 2 << 20;

/// The upper limit on a request's `max_wait_ms`.
const WAIT_MAX: Duration = Duration::from_secs(30);

/// The minimum interval between rereads while a fetch has some records, but fewer than `min_bytes`.
const READ_AGAIN_AFTER: Duration = Duration::from_millis(20);

/// One topic of a Fetch request, resolved to its stream.
struct Asked {
    stream: Outcome<Stream>,
    partitions: Vec<(i32, Wanted)>,
}

/// The results for the partitions of one topic, and for all topics of a request.
type Answers = Vec<(i32, Outcome<Fetched>)>;
type Found = Vec<Arc<FetchedTopic>>;

fn bytes(count: i32) -> usize {
    count.try_into().unwrap_or(0)
}

/// Long-polls until `min_bytes` of records are available or `max_wait_ms` has passed. On return, `reservation` covers
/// the memory of the records.
pub(super) async fn fetch(
    caller: &Caller,
    cache: &mut Watch,
    request: Fetching,
    reservation: &mut Share,
) -> Found {
    let Fetching { wait_ms, bytes_min, bytes_max, topics } = request;
    let deadline = Instant::now() + Duration::from_millis(wait_ms.try_into().unwrap_or(0)).min(WAIT_MAX);
    let pool = &caller.broker.daemon.budget.answers;
    cache.tidy(&caller.sender.rights);
    let responses = loop {
        let progress =
            Filling::new(pool, std::mem::take(reservation), bytes(bytes_max).min(RESPONSE_BYTES_MAX));
        let (responses, progress) = read_all(caller, cache, &topics, progress).await;
        let written = progress.written;
        let has_failed = responses.iter().flat_map(|topic| &topic.1).any(|(_, result)| result.is_err());
        if written == 0
            && let Some(needed) = progress.lacks
        {
            drop(progress);
            // Wait for memory. If none becomes available, respond without records, and the consumer fetches again.
            match pool.grow(reservation, needed).await {
                Ok(()) => continue,
                Err(_) => break responses,
            }
        }
        if written >= bytes(bytes_min) || progress.is_cut || has_failed || Instant::now() >= deadline {
            *reservation = progress.share;
            break responses;
        }
        drop(responses);
        drop(progress);
        if written > 0 {
            sleep_until(deadline.min(Instant::now() + READ_AGAIN_AFTER)).await;
        }
        tokio::select! {
            () = cache.any_change() => {}
            () = sleep_until(deadline) => {}
        }
    };
    cache.tidy(&caller.sender.rights);
    responses
}

/// Reads all topics of a fetch once. Only topics that need the log to be read use a blocking thread.
async fn read_all(
    caller: &Caller,
    cache: &mut Watch,
    topics: &[Question],
    mut progress: Filling,
) -> (Found, Filling) {
    let mut responses: Found = Vec::with_capacity(topics.len());
    let mut unread = Vec::new();
    for (index, request) in topics.iter().enumerate() {
        if let Some(cached) = cache.quiet(request) {
            responses.push(cached);
            continue;
        }
        let name = request.topic();
        let stream = caller.stream_to_read(name);
        if let Ok(stream) = &stream {
            cache.begin(name, stream);
        }
        let fetch = Asked { stream, partitions: request.partitions() };
        if let Some(results) = fetch.at_once(caller) {
            let response = Arc::new((name.to_owned(), results));
            cache.keep(request, &response);
            responses.push(response);
        } else {
            unread.push((index, name.to_owned(), fetch));
            // A placeholder that is replaced below.
            responses.push(Arc::default());
        }
    }
    if unread.is_empty() {
        return (responses, progress);
    }
    let read = move |caller: &Caller| {
        for (index, name, fetch) in unread {
            if let Some(response) = responses.get_mut(index) {
                *response = Arc::new((name, fetch.read(caller, &mut progress)));
            }
        }
        (responses, progress)
    };
    caller.in_thread(read).await
}

impl Asked {
    /// The non-blocking fast path. Returns `None` if the log has to be read.
    fn at_once(&self, caller: &Caller) -> Option<Answers> {
        let stream = match &self.stream {
            Ok(stream) => stream,
            Err(error) => return Some(self.fail_all(error)),
        };
        let topic = stream.topic_at_once()?;
        let cursors = self.parts(caller, stream, &topic);
        cursors.iter().flatten().all(|cursor| !cursor.is_open).then(|| self.answers(caller, &topic, cursors))
    }

    fn fail_all(&self, error: &Refusal) -> Answers {
        self.partitions.iter().map(|(index, _)| (*index, Err(error.clone()))).collect()
    }

    /// Reads the requested partitions from the log. Blocks the thread.
    fn read(&self, caller: &Caller, progress: &mut Filling) -> Answers {
        let stream = match &self.stream {
            Ok(stream) => stream,
            Err(error) => return self.fail_all(error),
        };
        let topic = match stream.topic() {
            Ok(topic) => topic,
            Err(error) => return self.fail_all(&caller.told(refusal(error))),
        };
        let erased = match stream.erased_records() {
            Ok(erased) => erased,
            Err(error) => return self.fail_all(&caller.told(refusal(error))),
        };
        let mut cursors = self.parts(caller, stream, &topic);
        let mut open: Vec<_> = cursors.iter_mut().flatten().filter(|cursor| cursor.is_open).collect();
        scan(&topic, &erased, &mut open, progress);
        if let Some(furthest) = open.iter().map(|cursor| cursor.from.id()).max() {
            stream.note_got(&topic, furthest);
        }
        if topic.partitions > 1 {
            open.dedup_by_key(|cursor| cursor.from.id());
            stream.remember(&topic, open.iter().map(|cursor| Mark::clone(&cursor.from)).collect());
        }
        self.answers(caller, &topic, cursors)
    }

    fn parts(&self, caller: &Caller, stream: &Stream, topic: &Topic) -> Vec<Outcome<Part>> {
        let open_cursor = |(index, request): &(i32, Wanted)| {
            let partition = caller.partition_among(stream, topic.partitions, *index)?;
            // On this error, the client sends `OffsetForLeaderEpoch`, and so detects whether records that it has read
            // were truncated.
            if request.epoch.is_some_and(|epoch| epoch < topic.first_epoch) {
                return Err(Code::FencedLeaderEpoch.because("the topic has a later epoch"));
            }
            let offsets = topic.offsets(partition);
            let offset = u64::try_from(request.offset)
                .ok()
                .filter(|offset| (offsets.start..=offsets.end).contains(offset));
            let offset =
                offset.ok_or_else(|| Code::OffsetOutOfRange.because("the partition has no such offset"))?;
            let cursor = Part::new(topic, partition, offset, bytes(request.bytes_max));
            stream.note_reading(&caller.alive, partition, cursor.from.id());
            Ok(cursor)
        };
        self.partitions.iter().map(open_cursor).collect()
    }

    fn answers(&self, caller: &Caller, topic: &Topic, cursors: Vec<Outcome<Part>>) -> Answers {
        let finish = |cursor: Part| {
            if let Some(error) = cursor.failure {
                return Err(caller.told(error));
            }
            let offsets = topic.offsets(cursor.partition);
            Ok(Fetched {
                start: offsets.start.cast_signed(),
                end: offsets.end.cast_signed(),
                records: cursor.writer.finish(),
            })
        };
        self.partitions
            .iter()
            .zip(cursors)
            .map(|((index, _), cursor)| (*index, cursor.and_then(finish)))
            .collect()
    }
}
