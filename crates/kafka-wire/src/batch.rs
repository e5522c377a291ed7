//! Batches of records, in the format that Kafka has had since version 0.11.

use bytes::{Buf, BufMut, Bytes};
use crc_fast::{CrcAlgorithm, checksum};

use crate::codec::unpack;
use crate::{Code, Outcome, Refusal};

const MAGIC: i8 = 2;

/// A batch begins with its first offset and its length. Its checksum covers all bytes from `CHECKED_FROM` on.
const COUNTED_FROM: usize = 12;
const CHECKED_FROM: usize = 21;
const HEAD_BYTES: usize = 61;

/// These bits of a batch's attributes name its compression, and those mark it as a part of a transaction.
const CODEC_BITS: i16 = 0x07;
const TRANSACTION_BITS: i16 = 0x30;

/// A record has at least its length, its attributes, and five more numbers.
const RECORD_BYTES_MIN: usize = 7;

/// A record has at most so many headers. Each takes far more memory than bytes on the wire.
const HEADERS_MAX: usize = 10_000;

/// A batch that a producer has sent. Its checksum is right.
#[derive(Clone, Debug)]
pub struct Batch {
    /// Set if the producer is idempotent.
    pub producer: Option<Producer>,
    /// How many records it claims to have. There is at least one.
    pub count: usize,
    codec: i16,
    first_time: i64,
    records: Bytes,
}

/// Says which batch of an idempotent producer this is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Producer {
    /// The id that the producer has got from the broker.
    pub id: u64,
    /// It grows when the producer begins to count anew.
    pub epoch: u16,
    /// The number of the batch's first record among those of the producer.
    pub sequence: u32,
}

/// One record.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Record<'a> {
    /// Milliseconds since 1970, or -1.
    pub time: i64,
    /// Its key.
    pub key: Option<&'a [u8]>,
    /// Its value. A record without one is a tombstone.
    pub value: Option<&'a [u8]>,
    /// Its headers in their order. A name may occur several times.
    pub headers: Vec<(&'a [u8], Option<&'a [u8]>)>,
}

/// The unpacked records of a batch.
#[derive(Clone, Debug)]
pub struct Records {
    count: usize,
    first_time: i64,
    bytes: Bytes,
}

fn invalid(why: &str) -> Refusal {
    Code::InvalidRecord.because(why)
}

impl Batch {
    /// Reads the one batch that a request has for a partition.
    ///
    /// # Errors
    /// [`Code::UnsupportedForMessageFormat`] for an old format; [`Code::CorruptMessage`] for a wrong checksum;
    /// [`Code::InvalidRecord`] for anything else, and for a part of a transaction.
    pub fn read(bytes: &Bytes) -> Outcome<Batch> {
        if bytes.get(CHECKED_FROM - 5).is_some_and(|magic| magic.cast_signed() != MAGIC) {
            return Err(
                Code::UnsupportedForMessageFormat.because("records need the format of Kafka 0.11 or later")
            );
        }
        let mut head = bytes.get(..HEAD_BYTES).ok_or_else(|| invalid("a batch is cut short"))?;
        let (_offset, len, _epoch, _magic, sum) =
            (head.get_i64(), head.get_u32(), head.get_i32(), head.get_i8(), head.get_u32());
        if len as usize != bytes.len() - COUNTED_FROM {
            return Err(invalid("a request must have exactly one batch for each partition"));
        }
        if u64::from(sum) != checksum(CrcAlgorithm::Crc32Iscsi, &bytes.slice(CHECKED_FROM..)) {
            return Err(Code::CorruptMessage.because("a batch does not match its checksum"));
        }
        let (attributes, _last_offset, first_time, _last_time) =
            (head.get_i16(), head.get_i32(), head.get_i64(), head.get_i64());
        if attributes & TRANSACTION_BITS != 0 {
            return Err(invalid("transactions are not offered"));
        }
        let (id, epoch, sequence, count) = (head.get_i64(), head.get_i16(), head.get_i32(), head.get_i32());
        let producer = match (id.try_into(), epoch.try_into(), sequence.try_into()) {
            (Err(_), ..) => None,
            (Ok(id), Ok(epoch), Ok(sequence)) => Some(Producer { id, epoch, sequence }),
            _ => return Err(invalid("the batch of an idempotent producer has no sequence number")),
        };
        let count = usize::try_from(count)
            .ok()
            .filter(|count| *count > 0)
            .ok_or_else(|| invalid("a batch has no records"))?;
        Ok(Batch {
            producer,
            count,
            codec: attributes & CODEC_BITS,
            first_time,
            records: bytes.slice(HEAD_BYTES..),
        })
    }

    /// Returns whether its records are compressed.
    pub fn is_packed(&self) -> bool {
        self.codec != 0
    }

    /// Returns its records, or `None` if they have more than `bytes_max` when they are unpacked.
    ///
    /// # Errors
    /// [`Code::InvalidRecord`], [`Code::UnsupportedCompressionType`].
    pub fn unpack(&self, bytes_max: usize) -> Outcome<Option<Records>> {
        let bytes = if self.is_packed() {
            unpack(self.codec, &self.records, bytes_max)?.map(Bytes::from)
        } else {
            Some(self.records.clone()).filter(|records| records.len() <= bytes_max)
        };
        if bytes.as_ref().is_some_and(|bytes| self.count > bytes.len() / RECORD_BYTES_MIN) {
            return Err(invalid("a batch has fewer records than it says"));
        }
        Ok(bytes.map(|bytes| Records { count: self.count, first_time: self.first_time, bytes }))
    }
}

impl Records {
    /// Returns how many bytes they have.
    pub fn size(&self) -> usize {
        self.bytes.len()
    }

    /// Calls a function with each record in order.
    ///
    /// # Errors
    /// [`Code::InvalidRecord`], possibly after some calls; the first error of the function.
    pub fn each(&self, mut take: impl FnMut(&Record<'_>) -> Outcome<()>) -> Outcome<()> {
        let (mut rest, mut record) = (&self.bytes[..], Record::default());
        for _ in 0..self.count {
            let read = sized(&mut rest).and_then(|own| record.fill(own.0?, self.first_time));
            read.ok_or_else(|| {
                Code::InvalidRecord
                    .because(format!("a record is malformed, or has over {HEADERS_MAX} headers"))
            })?;
            take(&record)?;
        }
        if rest.is_empty() { Ok(()) } else { Err(invalid("a batch has more records than it says")) }
    }
}

/// Bytes that may be null.
struct Nullable<'a>(Option<&'a [u8]>);

impl<'a> Record<'a> {
    fn fill(&mut self, mut bytes: &'a [u8], first_time: i64) -> Option<()> {
        let from = &mut bytes;
        let (_attributes, time, _offset) = (from.split_off_first()?, varint(from)?, varint(from)?);
        (self.time, self.key, self.value) = (first_time.wrapping_add(time), sized(from)?.0, sized(from)?.0);
        self.headers.clear();
        for _ in 0..usize::try_from(varint(from)?).ok().filter(|count| *count <= HEADERS_MAX)? {
            self.headers.push((sized(from)?.0?, sized(from)?.0));
        }
        from.is_empty().then_some(())
    }
}

/// Reads a signed number with seven bits in each byte, whose lowest bit is its sign.
fn varint(from: &mut &[u8]) -> Option<i64> {
    let mut bits = 0_u64;
    for shift in (0..64).step_by(7) {
        let byte = *from.split_off_first()?;
        bits |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some((bits >> 1).cast_signed() ^ -(bits & 1).cast_signed());
        }
    }
    None
}

fn sized<'a>(from: &mut &'a [u8]) -> Option<Nullable<'a>> {
    match varint(from)? {
        -1 => Some(Nullable(None)),
        len => from.split_off(..usize::try_from(len).ok()?).map(Some).map(Nullable),
    }
}

fn put_varint(out: &mut Vec<u8>, number: i64) {
    let mut bits = ((number << 1) ^ (number >> 63)).cast_unsigned();
    while bits >= 0x80 {
        out.push(bits.to_le_bytes()[0] | 0x80);
        bits >>= 7;
    }
    out.push(bits.to_le_bytes()[0]);
}

fn put_sized(out: &mut Vec<u8>, bytes: Option<&[u8]>) {
    put_varint(out, bytes.map_or(-1, |bytes| (bytes.len() as u64).cast_signed()));
    out.extend_from_slice(bytes.unwrap_or_default());
}

/// Makes one uncompressed batch for a consumer.
#[derive(Debug, Default)]
pub struct BatchWriter {
    bytes: Vec<u8>,
    /// The record that is being added.
    record: Vec<u8>,
    /// The offset and the time of the first record.
    first: Option<(i64, i64)>,
    /// How far the last offset is from the first.
    span: i32,
    latest: i64,
    count: i32,
    /// The leader epoch of all its records.
    pub epoch: i32,
}

impl BatchWriter {
    /// Adds a record with a higher offset than all before. Returns false, and adds nothing, if the batch would have more
    /// than `bytes_max` then.
    pub fn push(&mut self, offset: i64, record: &Record<'_>, bytes_max: usize) -> bool {
        let (first_offset, first_time) = self.first.unwrap_or((offset, record.time));
        let Ok(span) = i32::try_from(offset - first_offset) else { return false };
        let own = &mut self.record;
        own.clear();
        own.push(0);
        put_varint(own, record.time.wrapping_sub(first_time));
        put_varint(own, span.into());
        put_sized(own, record.key);
        put_sized(own, record.value);
        put_varint(own, (record.headers.len() as u64).cast_signed());
        for (name, value) in &record.headers {
            put_sized(own, Some(name));
            put_sized(own, *value);
        }
        let before = self.bytes.len();
        self.bytes.resize(before.max(HEAD_BYTES), 0);
        put_sized(&mut self.bytes, Some(&self.record));
        if self.bytes.len() > bytes_max {
            self.bytes.truncate(before);
            return false;
        }
        self.latest = if self.first.is_some() { self.latest.max(record.time) } else { record.time };
        (self.first, self.span, self.count) = (Some((first_offset, first_time)), span, self.count + 1);
        true
    }

    /// Extends the batch over an offset without a record. A batch may have only such offsets, as after a compaction.
    /// Returns false, and changes nothing, if the offset is too far from the first.
    pub fn skip(&mut self, offset: i64) -> bool {
        let (first_offset, _) = *self.first.get_or_insert((offset, -1));
        let Ok(span) = i32::try_from(offset - first_offset) else { return false };
        self.bytes.resize(self.bytes.len().max(HEAD_BYTES), 0);
        self.span = span;
        true
    }

    /// Returns how many bytes it has.
    pub fn len(&self) -> usize {
        self.bytes.len()
    }

    /// Returns whether it covers no offset.
    pub fn is_empty(&self) -> bool {
        self.first.is_none()
    }

    /// Returns the batch. Without records it has no bytes.
    pub fn finish(mut self) -> Vec<u8> {
        let Some((offset, time)) = self.first else { return Vec::new() };
        let len = u32::try_from(self.bytes.len() - COUNTED_FROM).unwrap_or(u32::MAX);
        let (mut front, checked) = self.bytes.split_at_mut(CHECKED_FROM);
        let mut head = &mut *checked;
        head.put_i16(0);
        head.put_i32(self.span);
        head.put_i64(time);
        head.put_i64(self.latest);
        // There is no producer, so its id, its epoch and its sequence are -1.
        head.put_bytes(0xff, 14);
        head.put_i32(self.count);
        front.put_i64(offset);
        front.put_u32(len);
        front.put_i32(self.epoch);
        front.put_i8(MAGIC);
        front.put_uint(checksum(CrcAlgorithm::Crc32Iscsi, checked), 4);
        self.bytes
    }
}
