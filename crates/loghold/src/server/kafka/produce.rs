//! Turns the batches of a producer into appends.

use budget::Share;
use bytes::Bytes;
use futures_util::FutureExt;
use kafka_wire::{Batch, Code, Header, Outcome, Producer, Records, Refusal, Response, Topics};
use sealer::{Envelope, Stamp};
use streams::{Append, Appended, Error, Form, Sequence, Stream, To};

use crate::server::kafka::broker::{Caller, busy, refusal};
use crate::server::kafka::session::Reply;
use crate::server::rights::Scope;

/// The most bytes of one batch, when it is unpacked.
pub(super) const BATCH_BYTES_MAX: usize = 16 << 20;

/// Nobody knows how long a compressed batch becomes. It is unpacked with each of these bounds until it fits, so that a small
/// one takes little of the budget.
const UNPACKED_BYTES: [usize; 3] = [128 << 10, 2 << 20, BATCH_BYTES_MAX];

/// A longer batch would keep a thread of the runtime from its other connections for more than a few milliseconds.
const INLINE_BYTES_MAX: usize = 1 << 20;

/// A record grows by at most so many bytes in its envelope, not counting its headers. It takes the others until it is written.
const ENVELOPE_BYTES: usize = 20 + Stamp::BYTES;
const RECORD_OVERHEAD: usize = 64;

/// Records are in memory as they came, in their envelopes, and as the log takes them.
pub(super) const COPIES: usize = 3;

/// A producer counts its records for each partition. This odd number gives it another id in each, and leaves that in partition 0.
const MIXING: u64 = 0x9e37_79b9_7f4a_7c15;

/// The memory of a request. It has one share for all its batches, because it would otherwise wait for itself.
struct Memory {
    share: Share,
    /// What the request and its earlier batches take.
    used: usize,
}

impl Memory {
    /// Takes so many bytes for the present batch.
    async fn take(&mut self, caller: &Caller, bytes: usize) -> Outcome<()> {
        caller.broker.daemon.budget.bodies.grow(&mut self.share, self.used + bytes).await.map_err(busy)
    }
}

/// Puts the batches of a request into the queues of their logs. Returns the reply, and whether the connection has to end
/// after it.
pub(super) async fn produce(
    caller: &Caller,
    header: &Header,
    acks: i16,
    batches: Topics<Bytes>,
    (share, used): (Share, usize),
) -> (Reply, bool) {
    let (mut queued, mut is_last, mut memory) = (Vec::new(), false, Memory { share, used });
    for (topic, parts) in batches {
        let mut of_topic = Vec::new();
        for (number, batch) in parts {
            let written = async {
                let (stream, partition) = check(caller, acks, &topic, (number, batch.len()))?;
                let written = enqueue(caller, (&stream, partition), &batch, &mut memory).await?;
                Ok::<_, Refusal>((stream, partition, written))
            }
            .await;
            // The client sends this batch again. The batches that it has sent meanwhile must not overtake it.
            is_last |= written
                .as_ref()
                .is_err_and(|refusal| matches!(refusal.code, Code::KafkaStorageError | Code::CorruptMessage));
            of_topic.push((number, written));
        }
        queued.push((topic, of_topic));
    }
    let (caller, correlation, version) = (caller.clone(), header.correlation, header.version);
    let reply = async move {
        let (mut topics, mut has_failed) = (Vec::new(), false);
        for (topic, parts) in queued {
            let mut of_topic = Vec::new();
            for (number, written) in parts {
                let appended = async {
                    let (stream, partition, written) = written?;
                    let appended = written.await.map_err(|error| caller.told(refusal(error)))?;
                    Ok(offset_of(&caller, (stream, partition), appended).await.map_or(-1, u64::cast_signed))
                }
                .await;
                has_failed |=
                    appended.as_ref().inspect_err(|refusal| caller.count_refused(&topic, refusal)).is_err();
                of_topic.push((number, appended));
            }
            topics.push((topic, of_topic));
        }
        drop(memory);
        // A producer that wants no response learns of a failure only by the end of its connection.
        let response =
            if acks == 0 { Vec::new() } else { Response::Produce(topics).write(correlation, version) };
        (response, acks == 0 && has_failed, Share::default())
    };
    (reply.boxed(), is_last)
}

/// Only the log knows the offset of a batch that was stored before a restart, or while the topic got more partitions.
async fn offset_of(caller: &Caller, (stream, partition): (Stream, u32), appended: Appended) -> Option<u64> {
    let first = appended.first?;
    if appended.offset.is_some() || stream.partitions() == 1 {
        return appended.offset.or(Some(first.get() - 1));
    }
    let in_log = move |_: &Caller| {
        let topic = stream.topic().ok().filter(|topic| topic.ids().contains(&first))?;
        Some(topic.at(first).ok()?.offset(partition))
    };
    caller.in_thread(in_log).await
}

fn check(caller: &Caller, acks: i16, topic: &str, (number, len): (i32, usize)) -> Outcome<(Stream, u32)> {
    caller.expect_for(Scope::Append, topic)?;
    if !(-1..=1).contains(&acks) {
        return Err(caller.told(Code::InvalidRequiredAcks.because("acks is one of 0, 1 and all")));
    }
    let stream = caller.broker.streams.find(topic).map_err(refusal)?;
    if let Some(most) =
        stream.in_force().and_then(|in_force| in_force.batch_bytes_max).filter(|most| len as u64 > *most)
    {
        return Err(caller
            .told(Code::MessageTooLarge.because(format!(
                "a batch for {topic} has at most {most} bytes, by its max.message.bytes"
            ))));
    }
    caller.partition_among(&stream, stream.partitions(), number).map(|partition| (stream, partition))
}

async fn enqueue(
    caller: &Caller,
    (stream, partition): (&Stream, u32),
    bytes: &Bytes,
    memory: &mut Memory,
) -> Outcome<impl Future<Output = Result<Appended, Error>> + use<>> {
    let (topic, stamp) = (stream.name(), (stream.partitions() > 1).then(Stamp::default));
    let queued = async {
        let batch = Batch::read(bytes)?;
        let (records, count) = (unpack(caller, &batch, memory).await?, batch.count);
        let size = records.size() + count * ENVELOPE_BYTES;
        memory.take(caller, (COPIES - 1) * size + count * RECORD_OVERHEAD).await?;
        let body = if size > INLINE_BYTES_MAX * 2 {
            caller.in_thread(move |_| framed(&records, stamp, size)).await
        } else {
            framed(&records, stamp, size)
        }?;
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
    queued
        .await
        .map_err(|refused| caller.told(refused.code.because(format!("records for {topic}: {refused}"))))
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
        let own = batch.clone();
        let unpacked = if bytes_max > INLINE_BYTES_MAX {
            caller.in_thread(move |_| own.unpack(bytes_max)).await
        } else {
            own.unpack(bytes_max)
        };
        if let Some(records) = unpacked? {
            return Ok(records);
        }
    }
    Err(too_large())
}

/// Returns the envelopes of some records, each after its length.
fn framed(records: &Records, stamp: Option<Stamp>, size: usize) -> Outcome<Vec<u8>> {
    let mut body = Vec::with_capacity(size);
    records.each(|record| {
        let mut envelope = Envelope::default();
        (envelope.key, envelope.value, envelope.headers) = (record.key, record.value, record.headers.clone());
        (envelope.sent_at_ms, envelope.stamp) = (Some(record.time).filter(|time| *time != -1), stamp);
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
