//! Handles Produce requests: converts record batches into appends to streams.

use budget::Share;
use bytes::Bytes;
use futures_util::FutureExt;
use kafka_wire::{Batch, Code, Header, Outcome, Producer, Records, Refusal, Response, Topics};
use sealer::{Envelope, Stamp};
use streams::{Append, Appended, Error, Form, Sequence, Stream, To};

use crate::server::kafka::broker::{Caller, busy, refusal};
use crate::server::kafka::session::{EncodedResponse, Reply};
use crate::server::rights::Scope;

/// The maximum uncompressed size of a record batch.
pub(super) const BATCH_BYTES_MAX: usize = 16 << 20;

/// The uncompressed size of a batch is not known in advance. Decompression is tried with each of these limits in turn,
/// so that small batches reserve little memory.
const UNPACKED_BYTES: [usize; 3] = [128 << 10, 2 << 20, BATCH_BYTES_MAX];

/// Larger batches are processed on a blocking thread, because they would stall an async worker for more than a few
/// milliseconds.
const INLINE_BYTES_MAX: usize = 1 << 20;

/// The most bytes that an envelope (the log's format for a Kafka record) adds to a record, not counting headers.
const ENVELOPE_BYTES: usize = 20 + Stamp::BYTES;

/// The bookkeeping memory per record until the record is written.
const RECORD_OVERHEAD: usize = 64;

/// Records are in memory three times: in the request, as envelopes, and in the log's write buffer.
pub(super) const COPIES: usize = 3;

/// Kafka's sequence numbers are per partition, but a stream deduplicates per producer id. This odd multiplier derives a
/// distinct producer id for each partition, and leaves the id unchanged for partition 0.
const MIXING: u64 = 0x9e37_79b9_7f4a_7c15;

/// The memory of a Produce request. All of its batches use one reservation, because with separate ones the request
/// could deadlock waiting for memory that it holds itself.
struct Memory {
    share: Share,
    /// The bytes used by the request itself and by the batches that are already queued.
    used: usize,
}

impl Memory {
    /// Grows the reservation to cover `bytes` for the current batch.
    async fn take(&mut self, caller: &Caller, bytes: usize) -> Outcome<()> {
        caller.broker.daemon.budget.bodies.grow(&mut self.share, self.used + bytes).await.map_err(busy)
    }
}

/// Queues the request's batches in their logs. Returns the pending response, and whether the connection must close
/// after it.
pub(super) async fn produce(
    caller: &Caller,
    header: &Header,
    acks: i16,
    batches: Topics<Bytes>,
    reservation: Share,
    request_len: usize,
) -> (Reply, bool) {
    let mut queued = Vec::new();
    let mut is_last = false;
    let mut memory = Memory { share: reservation, used: request_len };
    for (topic, partitions) in batches {
        let mut appends = Vec::new();
        for (index, batch) in partitions {
            let append = async {
                let (stream, partition) = check(caller, acks, &topic, index, batch.len())?;
                let completion = enqueue(caller, &stream, partition, &batch, &mut memory).await?;
                Ok::<_, Refusal>((stream, partition, completion))
            }
            .await;
            // The client will retry this batch. Close the connection, so that batches already in flight cannot overtake it.
            if let Err(error) = &append
                && matches!(error.code, Code::KafkaStorageError | Code::CorruptMessage)
            {
                is_last = true;
            }
            appends.push((index, append));
        }
        queued.push((topic, appends));
    }
    let caller = caller.clone();
    let correlation_id = header.correlation;
    let version = header.version;
    let reply = async move {
        let mut topics = Vec::new();
        let mut has_failed = false;
        for (topic, appends) in queued {
            let mut results = Vec::new();
            for (index, append) in appends {
                let result: Outcome<i64> = async {
                    let (stream, partition, completion) = append?;
                    let appended = completion.await.map_err(|error| caller.told(refusal(error)))?;
                    Ok(offset_of(&caller, stream, partition, appended).await.map_or(-1, u64::cast_signed))
                }
                .await;
                if let Err(error) = &result {
                    caller.count_refused(&topic, error);
                    has_failed = true;
                }
                results.push((index, result));
            }
            topics.push((topic, results));
        }
        drop(memory);
        // With `acks=0` there is no response, so closing the connection is the only way to signal an error.
        let bytes =
            if acks == 0 { Vec::new() } else { Response::Produce(topics).write(correlation_id, version) };
        EncodedResponse { bytes, is_last: acks == 0 && has_failed, reservation: Share::default() }
    };
    (reply.boxed(), is_last)
}

/// Returns the base offset of an appended batch. It has to be looked up in the log for a duplicate of a batch from
/// before a restart, or if partitions were added during the append.
async fn offset_of(caller: &Caller, stream: Stream, partition: u32, appended: Appended) -> Option<u64> {
    let first = appended.first?;
    if appended.offset.is_some() || stream.partitions() == 1 {
        return appended.offset.or(Some(first.get() - 1));
    }
    let look_up = move |_: &Caller| {
        let topic = stream.topic().ok().filter(|topic| topic.ids().contains(&first))?;
        Some(topic.at(first).ok()?.offset(partition))
    };
    caller.in_thread(look_up).await
}

/// Checks authorization, `acks`, the batch size and the partition index.
fn check(caller: &Caller, acks: i16, topic: &str, index: i32, batch_len: usize) -> Outcome<(Stream, u32)> {
    caller.expect_for(Scope::Append, topic)?;
    if !(-1..=1).contains(&acks) {
        return Err(caller.told(Code::InvalidRequiredAcks.because("acks is one of 0, 1 and all")));
    }
    let stream = caller.broker.streams.find(topic).map_err(refusal)?;
    if let Some(limit) = stream.in_force().and_then(|settings| settings.batch_bytes_max)
        && batch_len as u64 > limit
    {
        let message = format!("a batch for {topic} has at most {limit} bytes, by its max.message.bytes");
        return Err(caller.told(Code::MessageTooLarge.because(message)));
    }
    let partition = caller.partition_among(&stream, stream.partitions(), index)?;
    Ok((stream, partition))
}

/// Decodes a batch and starts its append. The returned future completes when the append is acknowledged.
async fn enqueue(
    caller: &Caller,
    stream: &Stream,
    partition: u32,
    bytes: &Bytes,
    memory: &mut Memory,
) -> Outcome<impl Future<Output = Result<Appended, Error>> + use<>> {
    let topic = stream.name();
    // Only the records of multi-partition topics carry a stamp with their partition and offset.
    let stamp = (stream.partitions() > 1).then(Stamp::default);
    let queued = async {
        let batch = Batch::read(bytes)?;
        let records = unpack(caller, &batch, memory).await?;
        let count = batch.count;
        let size = records.size() + count * ENVELOPE_BYTES;
        memory.take(caller, (COPIES - 1) * size + count * RECORD_OVERHEAD).await?;
        let body = if size > INLINE_BYTES_MAX * 2 {
            caller.in_thread(move |_| framed(&records, stamp, size)).await?
        } else {
            framed(&records, stamp, size)?
        };
        let bytes = (COPIES - 1) * body.len() + count * RECORD_OVERHEAD;
        memory.take(caller, bytes).await?;
        memory.used += bytes;
        let sequence = batch.producer.map(|Producer { id, epoch, sequence }| Sequence {
            producer: id ^ MIXING.wrapping_mul(partition.into()),
            epoch,
            first: sequence,
        });
        let (type_no, partition) = if stamp.is_some() {
            (Envelope::STAMPED_TYPE.0, Some(partition))
        } else {
            (Envelope::TYPE.0, None)
        };
        let append = Append { type_no, form: Form::Envelopes, sequence, partition, ..Append::of(body) };
        caller.broker.streams.begin(To::Name(topic), append).await.map_err(refusal)
    };
    queued.await.map_err(|error| caller.told(error.code.because(format!("records for {topic}: {error}"))))
}

async fn unpack(caller: &Caller, batch: &Batch, memory: &mut Memory) -> Outcome<Records> {
    let too_large = || {
        Code::MessageTooLarge
            .because(format!("a batch has at most {} MiB when it is unpacked", BATCH_BYTES_MAX >> 20))
    };
    if !batch.is_packed() {
        return batch.unpack(BATCH_BYTES_MAX)?.ok_or_else(too_large);
    }
    for bytes_max in UNPACKED_BYTES {
        memory.take(caller, bytes_max).await?;
        let batch = batch.clone();
        let decompressed = if bytes_max > INLINE_BYTES_MAX {
            caller.in_thread(move |_| batch.unpack(bytes_max)).await
        } else {
            batch.unpack(bytes_max)
        };
        if let Some(records) = decompressed? {
            return Ok(records);
        }
    }
    Err(too_large())
}

/// Encodes the records as length-prefixed envelopes.
fn framed(records: &Records, stamp: Option<Stamp>, size: usize) -> Outcome<Vec<u8>> {
    let mut body = Vec::with_capacity(size);
    records.each(|record| {
        let mut envelope = Envelope::default();
        envelope.key = record.key;
        envelope.value = record.value;
        envelope.headers.clone_from(&record.headers);
        envelope.sent_at_ms = (record.time != -1).then_some(record.time);
        envelope.stamp = stamp;
        if envelope.sent_at_ms.is_some_and(|time| !Envelope::TIMES.contains(&time)) {
            return Err(Code::InvalidTimestamp
                .because("a timestamp is not within the years 1970 to 9999, counted in milliseconds"));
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
