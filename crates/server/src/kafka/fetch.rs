//! Handles Fetch requests. The log exposes only durable records, so a consumer never sees a record that a crash could
//! lose.

use std::sync::Arc;
use std::time::Duration;

use budget::Reservation;
use kafka_wire::{
    ErrorCode, FetchPartition, FetchRequest, FetchTopic, FetchedPartition, FetchedTopic, KafkaError,
    KafkaResult,
};
use streams::{ClientKey, IndexEntry, NamedStream, Topic};
use tokio::time::{Instant, sleep_until};

use crate::kafka::broker::{Caller, to_kafka_error};
use crate::kafka::fetch_cache::FetchCache;
use crate::kafka::groups::client_info;
use crate::kafka::scan::{FetchProgress, PartitionCursor, scan};

/// The size limit of a Fetch response. Only its first record may exceed it.
const RESPONSE_BYTES_MAX: usize = 2 << 20;

/// The upper limit on a request's `max_wait_ms`.
const WAIT_MAX: Duration = Duration::from_secs(30);

/// The minimum interval between rereads while a fetch has some records, but fewer than `min_bytes`.
const REREAD_INTERVAL: Duration = Duration::from_millis(20);

/// One topic of a Fetch request, resolved to its stream.
struct TopicFetch {
    stream: KafkaResult<NamedStream>,
    partitions: Vec<(i32, FetchPartition)>,
}

/// The results for the partitions of one topic, and for all topics of a request.
type PartitionResults = Vec<(i32, KafkaResult<FetchedPartition>)>;
type TopicResponses = Vec<Arc<FetchedTopic>>;

/// Returns the key of the client that sent a request. Id and host have the form in which groups describe their members.
pub(super) fn client_key(caller: &Caller) -> ClientKey {
    let client = client_info(caller);
    ClientKey::new(&client.id, &client.host)
}

fn to_usize(count: i32) -> usize {
    count.try_into().unwrap_or(0)
}

/// Long-polls until `min_bytes` of records are available or `max_wait_ms` has passed. On return, `reservation` covers
/// the memory of the records.
pub(super) async fn fetch(
    caller: &Caller,
    cache: &mut FetchCache,
    request: FetchRequest,
    reservation: &mut Reservation,
) -> TopicResponses {
    let FetchRequest { max_wait_ms: wait_ms, min_bytes: bytes_min, max_bytes: bytes_max, topics } = request;
    let deadline = Instant::now() + Duration::from_millis(wait_ms.try_into().unwrap_or(0)).min(WAIT_MAX);
    let pool = &caller.broker.server.budget.responses;
    cache.clear_if_stale(&caller.sender.permissions);

    let responses = loop {
        let progress = FetchProgress::new(
            pool,
            std::mem::take(reservation),
            to_usize(bytes_max).min(RESPONSE_BYTES_MAX),
        );
        let (responses, progress) = read_topics(caller, cache, &topics, progress).await;
        let written = progress.written;
        let has_failed = responses.iter().flat_map(|topic| &topic.1).any(|(_, result)| result.is_err());
        if written == 0
            && let Some(needed) = progress.memory_needed
        {
            drop(progress);
            // Wait until the fetch's memory reservation can grow to fit the records. If it cannot, respond without
            // records, and the consumer fetches again.
            match pool.grow(reservation, needed).await {
                Ok(()) => continue,
                Err(_) => break responses,
            }
        }

        if written >= to_usize(bytes_min) || progress.is_truncated || has_failed || Instant::now() >= deadline
        {
            *reservation = progress.reservation;
            break responses;
        }
        drop(responses);
        drop(progress);
        if written > 0 {
            sleep_until(deadline.min(Instant::now() + REREAD_INTERVAL)).await;
        }
        tokio::select! {
            () = cache.wait_for_change() => {}
            () = sleep_until(deadline) => {}
        }
    };

    cache.clear_if_stale(&caller.sender.permissions);
    responses
}

/// Reads all topics of a fetch once. Only topics that need the log to be read use a blocking thread.
async fn read_topics(
    caller: &Caller,
    cache: &mut FetchCache,
    topics: &[FetchTopic],
    mut progress: FetchProgress,
) -> (TopicResponses, FetchProgress) {
    let mut responses: TopicResponses = Vec::with_capacity(topics.len());
    let mut unread = Vec::new();
    for (index, request) in topics.iter().enumerate() {
        if let Some(cached) = cache.get(request) {
            responses.push(cached);
            continue;
        }
        let name = request.topic();
        let stream = caller.readable_stream(name);
        if let Ok(stream) = &stream {
            cache.subscribe(name, stream);
        }
        let fetch = TopicFetch { stream, partitions: request.partitions() };
        if let Some(results) = fetch.try_without_reading(caller) {
            let response = Arc::new((name.to_owned(), results));
            cache.insert(request, &response);
            responses.push(response);
        } else {
            unread.push((index, name.to_owned(), fetch));
            // A placeholder response that keeps the topics in request order. It is replaced once the topic's log has
            // been read.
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
    caller.run_blocking(read).await
}

impl TopicFetch {
    /// Serves the fetch of one topic without blocking. Returns `None` if the topic's log has to be read.
    fn try_without_reading(&self, caller: &Caller) -> Option<PartitionResults> {
        let stream = match &self.stream {
            Ok(stream) => stream,
            Err(error) => return Some(self.fail_all(error)),
        };
        let topic = stream.cached_topic()?;
        let cursors = self.open_cursors(caller, stream, &topic);
        cursors.iter().flatten().all(|cursor| !cursor.is_open).then(|| self.finish(caller, &topic, cursors))
    }

    fn fail_all(&self, error: &KafkaError) -> PartitionResults {
        self.partitions.iter().map(|(index, _)| (*index, Err(error.clone()))).collect()
    }

    /// Reads the requested partitions from the log. Blocks the thread.
    fn read(&self, caller: &Caller, progress: &mut FetchProgress) -> PartitionResults {
        let stream = match &self.stream {
            Ok(stream) => stream,
            Err(error) => return self.fail_all(error),
        };
        let topic = match stream.topic() {
            Ok(topic) => topic,
            Err(error) => return self.fail_all(&caller.log_error(to_kafka_error(error))),
        };
        let unreadable = match stream.unreadable_records() {
            Ok(unreadable) => unreadable,
            Err(error) => return self.fail_all(&caller.log_error(to_kafka_error(error))),
        };
        let mut cursors = self.open_cursors(caller, stream, &topic);
        let mut open: Vec<_> = cursors.iter_mut().flatten().filter(|cursor| cursor.is_open).collect();
        scan(&topic, &unreadable, &mut open, progress);
        if let Some(furthest) = open.iter().map(|cursor| cursor.position.id()).max() {
            stream.record_delivered(&topic, furthest);
        }
        if topic.partitions > 1 {
            open.dedup_by_key(|cursor| cursor.position.id());
            stream.cache_cursors(
                &topic,
                open.iter().map(|cursor| IndexEntry::clone(&cursor.position)).collect(),
            );
        }
        self.finish(caller, &topic, cursors)
    }

    fn open_cursors(
        &self,
        caller: &Caller,
        stream: &NamedStream,
        topic: &Topic,
    ) -> Vec<KafkaResult<PartitionCursor>> {
        let client = client_key(caller);
        let open_cursor = |(index, request): &(i32, FetchPartition)| {
            let partition = caller.validate_partition(stream, topic.partitions, *index)?;
            // On `FencedLeaderEpoch`, the client sends `OffsetForLeaderEpoch`, and so detects whether records that it
            // has read were truncated.
            if request.current_leader_epoch.is_some_and(|epoch| epoch < topic.first_epoch) {
                return Err(ErrorCode::FencedLeaderEpoch.with_message("the topic has a newer leader epoch"));
            }
            let offsets = topic.offsets(partition);
            let offset = match u64::try_from(request.fetch_offset) {
                Ok(offset) if (offsets.start..=offsets.end).contains(&offset) => offset,
                Ok(offset)
                    if stream
                        .has_nothing_up_to_start(topic, partition, offset)
                        .map_err(to_kafka_error)? =>
                {
                    offsets.start
                }
                _ => return Err(ErrorCode::OffsetOutOfRange.with_message("the partition has no such offset")),
            };
            let mut cursor = PartitionCursor::new(topic, partition, offset, to_usize(request.max_bytes));
            // A batch without records takes the client past the erased ones, so that it sees the partition's end.
            if offsets.is_empty() && request.fetch_offset < offset.cast_signed() {
                cursor.writer.skip(offset.cast_signed() - 1);
                cursor.writer.leader_epoch = topic.epochs().epoch_of(topic.ids().start);
            }
            stream.record_fetch_position(&caller.alive, client, partition, offset, cursor.position.id());
            Ok(cursor)
        };
        self.partitions.iter().map(open_cursor).collect()
    }

    fn finish(
        &self,
        caller: &Caller,
        topic: &Topic,
        cursors: Vec<KafkaResult<PartitionCursor>>,
    ) -> PartitionResults {
        let finish = |cursor: PartitionCursor| {
            if let Some(error) = cursor.error {
                return Err(caller.log_error(error));
            }
            let offsets = topic.offsets(cursor.partition);
            Ok(FetchedPartition {
                log_start_offset: offsets.start.cast_signed(),
                high_watermark: offsets.end.cast_signed(),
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
