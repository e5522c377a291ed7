//! Handles Produce requests: converts record batches into appends to streams.

use std::sync::Arc;

use budget::Reservation;
use bytes::Bytes;
use futures_util::FutureExt;
use kafka_wire::{
    Batch, ErrorCode, KafkaError, KafkaResult, PerPartition, ProducerSequence, Records, RequestHeader,
    Response,
};
use sealer::{Envelope, Stamp};
use streams::{Append, Appended, BatchSequence, BodyFormat, Error, NamedStream, Target};

use crate::auth::permissions::Scope;
use crate::kafka::broker::{Caller, busy_error, to_kafka_error};
use crate::kafka::decoding::{self, BatchSchemas, Decoder};
use crate::kafka::session::{EncodedResponse, PendingResponse};

/// The maximum uncompressed size of a record batch.
pub(super) const BATCH_BYTES_MAX: usize = 16 << 20;

/// The uncompressed size of a batch is not known in advance. Decompression is tried with each of these limits in turn,
/// so that small batches reserve little memory.
const DECOMPRESSION_LIMITS: [usize; 3] = [128 << 10, 2 << 20, BATCH_BYTES_MAX];

/// Record batches above this size are processed on a blocking thread, because they would stall an async worker for more
/// than a few milliseconds.
const INLINE_BYTES_MAX: usize = 1 << 20;

/// The most bytes that an envelope (the log's format for a Kafka record) adds to a record, not counting headers.
const ENVELOPE_BYTES: usize = 20 + Stamp::BYTES;

/// The JSON of a batch is not known in advance either. Its limit begins at this multiple of the batch, and grows by it.
const JSON_GROWTH: usize = 8;

/// The most JSON that the decoded keys and values of one batch can have, if the memory budget is 16 times as large.
const JSON_BYTES_MAX: usize = 64 << 20;

/// The bookkeeping memory per record until the record is written.
const RECORD_OVERHEAD: usize = 64;

/// Records are in memory three times: in the request, as envelopes, and in the log's write buffer.
pub(super) const MEMORY_COPIES: usize = 3;

/// Kafka's sequence numbers are per partition, but a stream deduplicates per producer id. This odd multiplier derives a
/// distinct producer id for each partition, and leaves the id unchanged for partition 0.
const PRODUCER_ID_MULTIPLIER: u64 = 0x9e37_79b9_7f4a_7c15;

/// The memory of a Produce request. All of its batches use one reservation, because with separate ones the request
/// could deadlock waiting for memory that it holds itself.
struct RequestMemory {
    reservation: Reservation,
    /// The part of the memory reservation that is used by the Produce request itself and by its batches that are
    /// already queued.
    used: usize,
}

impl RequestMemory {
    /// Grows the Produce request's memory reservation to cover `bytes` for the current batch.
    async fn reserve(&mut self, caller: &Caller, bytes: usize) -> KafkaResult<()> {
        caller
            .broker
            .server
            .budget
            .bodies
            .grow(&mut self.reservation, self.used + bytes)
            .await
            .map_err(busy_error)
    }
}

/// Queues the request's batches in their logs. Returns the pending response, and whether the connection must close
/// after it.
pub(super) async fn produce(
    caller: &Caller,
    header: &RequestHeader,
    acks: i16,
    batches: PerPartition<Bytes>,
    reservation: Reservation,
    request_len: usize,
) -> (PendingResponse, bool) {
    let mut queued = Vec::new();
    let mut is_last = false;
    let mut memory = RequestMemory { reservation, used: request_len };
    for (topic, partitions) in batches {
        let mut appends = Vec::new();
        for (index, batch) in partitions {
            let append = async {
                let (stream, partition) = validate(caller, acks, &topic, index, batch.len())?;
                let completion = enqueue(caller, &stream, partition, &batch, &mut memory).await?;
                Ok::<_, KafkaError>((stream, partition, completion))
            }
            .await;

            // After a retriable error the client resends the batch. Close the connection, so that later batches that
            // are already in flight cannot overtake it.
            if let Err(error) = &append
                && matches!(error.code, ErrorCode::KafkaStorageError | ErrorCode::CorruptMessage)
            {
                is_last = true;
            }
            appends.push((index, append));
        }
        queued.push((topic, appends));
    }

    let caller = caller.clone();
    let correlation_id = header.correlation_id;
    let version = header.version;
    let reply = async move {
        let mut topics = Vec::new();
        let mut has_failed = false;
        for (topic, appends) in queued {
            let mut results = Vec::new();
            for (index, append) in appends {
                let result: KafkaResult<i64> = async {
                    let (stream, partition, completion) = append?;
                    let appended =
                        completion.await.map_err(|error| caller.log_error(to_kafka_error(error)))?;
                    Ok(base_offset(&caller, stream, partition, appended).await.map_or(-1, u64::cast_signed))
                }
                .await;
                if let Err(error) = &result {
                    caller.count_rejection(&topic, error);
                    has_failed = true;
                }
                results.push((index, result));
            }
            topics.push((topic, results));
        }
        drop(memory);

        // With `acks=0` there is no response, so closing the connection is the only way to signal an error.
        let bytes =
            if acks == 0 { Vec::new() } else { Response::Produce(topics).encode(correlation_id, version) };
        EncodedResponse { bytes, is_last: acks == 0 && has_failed, reservation: Reservation::default() }
    };
    (reply.boxed(), is_last)
}

/// Returns the base offset of an appended batch. It has to be looked up in the log for a duplicate of a batch from
/// before a restart, or if partitions were added during the append.
async fn base_offset(
    caller: &Caller,
    stream: NamedStream,
    partition: u32,
    appended: Appended,
) -> Option<u64> {
    let first = appended.first?;
    if appended.offset.is_some() || stream.partitions() == 1 {
        return appended.offset.or(Some(first.get() - 1));
    }
    let look_up = move |_: &Caller| {
        let topic = stream.topic_of_log().ok().filter(|topic| topic.ids().contains(&first))?;
        Some(topic.entry_at(first).ok()?.offset(partition))
    };
    caller.run_blocking(look_up).await
}

/// Checks authorization, `acks`, the batch size and the partition index.
fn validate(
    caller: &Caller,
    acks: i16,
    topic: &str,
    index: i32,
    batch_len: usize,
) -> KafkaResult<(NamedStream, u32)> {
    caller.authorize_topic(Scope::Append, topic)?;
    if !(-1..=1).contains(&acks) {
        return Err(caller.log_error(ErrorCode::InvalidRequiredAcks.with_message("acks must be 0, 1 or all")));
    }
    let stream = caller.broker.streams.find(topic).map_err(to_kafka_error)?;
    if let Some(limit) = stream.settings().batch_bytes_max
        && batch_len as u64 > limit
    {
        let message = format!("a batch for {topic} must not exceed {limit} bytes (max.message.bytes)");
        return Err(caller.log_error(ErrorCode::MessageTooLarge.with_message(message)));
    }
    let partition = caller.validate_partition(&stream, stream.partitions(), index)?;
    Ok((stream, partition))
}

/// Decodes a batch and starts its append. The returned future completes when the append is acknowledged.
async fn enqueue(
    caller: &Caller,
    stream: &NamedStream,
    partition: u32,
    bytes: &Bytes,
    memory: &mut RequestMemory,
) -> KafkaResult<impl Future<Output = Result<Appended, Error>> + use<>> {
    let topic = stream.name();
    // Only the records of multi-partition topics carry a stamp with their partition and offset.
    let stamp = (stream.partitions() > 1).then(Stamp::default);
    let queued = async {
        let batch = Batch::decode(bytes)?;
        let records = decompress(caller, &batch, memory).await?;
        let count = batch.count;
        let size = records.size() + count * ENVELOPE_BYTES;

        let body = if let Some(schemas) = BatchSchemas::find(caller, stream, &records).await? {
            let batch = BatchToDecode { records, count, size, stamp, schemas };
            Box::pin(decode(caller, stream, Arc::new(batch), memory)).await?
        } else {
            memory.reserve(caller, (MEMORY_COPIES - 1) * size + count * RECORD_OVERHEAD).await?;
            if size > INLINE_BYTES_MAX * 2 {
                caller.run_blocking(move |_| encode_envelopes(&records, stamp, size, None)).await?
            } else {
                encode_envelopes(&records, stamp, size, None)?
            }
        };

        let bytes = (MEMORY_COPIES - 1) * body.len() + count * RECORD_OVERHEAD;
        memory.reserve(caller, bytes).await?;
        memory.used += bytes;

        let sequence = batch.producer.map(|ProducerSequence { id, epoch, sequence }| BatchSequence {
            producer: id ^ PRODUCER_ID_MULTIPLIER.wrapping_mul(partition.into()),
            epoch,
            first: sequence,
        });
        let (type_no, partition) = if stamp.is_some() {
            (Envelope::STAMPED_TYPE.0, Some(partition))
        } else {
            (Envelope::TYPE.0, None)
        };
        let append =
            Append { type_no, format: BodyFormat::Envelopes, sequence, partition, ..Append::new(body) };
        caller.broker.streams.begin(Target::Name(topic), append).await.map_err(|error| match error {
            // The topic is known to exist.
            Error::Invalid(reason) => ErrorCode::InvalidRecord.with_message(reason),
            error => to_kafka_error(error),
        })
    };
    queued
        .await
        .map_err(|error| caller.log_error(error.code.with_message(format!("records for {topic}: {error}"))))
}

async fn decompress(caller: &Caller, batch: &Batch, memory: &mut RequestMemory) -> KafkaResult<Records> {
    let too_large = || {
        ErrorCode::MessageTooLarge.with_message(format!(
            "a batch must not exceed {} MiB after decompression",
            BATCH_BYTES_MAX >> 20
        ))
    };
    if !batch.is_compressed() {
        return batch.decompress(BATCH_BYTES_MAX)?.ok_or_else(too_large);
    }
    for bytes_max in DECOMPRESSION_LIMITS {
        memory.reserve(caller, bytes_max).await?;
        let batch = batch.clone();
        let decompressed = if bytes_max > INLINE_BYTES_MAX {
            caller.run_blocking(move |_| batch.decompress(bytes_max)).await
        } else {
            batch.decompress(bytes_max)
        };
        if let Some(records) = decompressed? {
            return Ok(records);
        }
    }
    Err(too_large())
}

/// A batch in which some keys or values name a schema.
struct BatchToDecode {
    records: Records,
    count: usize,
    /// The size of its envelopes without their JSON.
    size: usize,
    stamp: Option<Stamp>,
    schemas: BatchSchemas,
}

/// Returns the envelopes of a batch with its decoded keys and values, once the stream has their columns.
async fn decode(
    caller: &Caller,
    stream: &NamedStream,
    batch: Arc<BatchToDecode>,
    memory: &mut RequestMemory,
) -> KafkaResult<Vec<u8>> {
    let room_max =
        JSON_BYTES_MAX.min(usize::try_from(caller.broker.server.budget.bytes / 16).unwrap_or(usize::MAX));
    let mut room = if batch.schemas.has_any() { batch.size } else { 0 };

    loop {
        room = (room * JSON_GROWTH).min(room_max);
        memory
            .reserve(caller, (MEMORY_COPIES - 1) * (batch.size + room) + batch.count * RECORD_OVERHEAD)
            .await?;
        let is_large = batch.size + room > INLINE_BYTES_MAX * 2;
        let batch = Arc::clone(&batch);
        let attempt = move |_: &Caller| {
            let mut decoder = Decoder::new(&batch.schemas, room, room_max);
            let body =
                encode_envelopes(&batch.records, batch.stamp, batch.size + room / 2, Some(&mut decoder));
            (body, decoder.first_failure.take(), decoder.into_used())
        };

        let (body, failure, used) =
            if is_large { caller.run_blocking(attempt).await } else { attempt(caller) };
        if room < room_max && body.as_ref().is_err_and(|error| error.code == ErrorCode::MessageTooLarge) {
            continue;
        }

        let mut body = body?;
        body.shrink_to_fit();
        decoding::declare(caller, stream, used).await?;
        if let Some((problem, cause)) = failure {
            caller.broker.log_rate_limited(format!(
                "a record for {} is stored as it was sent: {cause}",
                stream.name()
            ));
            stream.report_schema_problem(problem, cause);
        }
        return Ok(body);
    }
}

/// Encodes the records as length-prefixed envelopes.
fn encode_envelopes(
    records: &Records,
    stamp: Option<Stamp>,
    size: usize,
    mut decoder: Option<&mut Decoder<'_>>,
) -> KafkaResult<Vec<u8>> {
    let mut body = Vec::with_capacity(size);
    records.try_for_each(|record| {
        let mut envelope = Envelope::default();
        envelope.key = record.key;
        envelope.value = record.value;
        envelope.headers.clone_from(&record.headers);
        envelope.sent_at_ms = (record.timestamp != -1).then_some(record.timestamp);
        envelope.stamp = stamp;
        if envelope.sent_at_ms.is_some_and(|time| !Envelope::TIMES.contains(&time)) {
            return Err(ErrorCode::InvalidTimestamp
                .with_message("a timestamp is not within the years 1970 to 9999, counted in milliseconds"));
        }
        if let Some(decoder) = &mut decoder {
            let message = "the batch is too large once it is decoded: lower the producer's batch.size";
            decoder
                .decode(record, &mut envelope)
                .map_err(|_| ErrorCode::MessageTooLarge.with_message(message))?;
        }
        let start = body.len();
        body.extend([0; 4]);
        envelope.write(&mut body);
        let len = u32::try_from(body.len() - start - 4).unwrap_or(u32::MAX);
        body.split_at_mut(start).1.split_at_mut(4).0.copy_from_slice(&len.to_le_bytes());
        Ok(())
    })?;
    Ok(body)
}
