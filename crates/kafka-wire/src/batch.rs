//! Record batches in message format v2 (Kafka 0.11 and later).

use bytes::{Buf, BufMut, Bytes};
use crc_fast::{CrcAlgorithm, checksum};

use crate::compression::decompress;
use crate::{ErrorCode, KafkaError, KafkaResult};

const MAGIC: i8 = 2;

/// Positions in the batch header. The length field counts the bytes from `LENGTH_END` on, and the CRC covers those from
/// `CRC_END` on.
const LENGTH_END: usize = 12;
const CRC_END: usize = 21;
const BATCH_HEADER_BYTES: usize = 61;

/// Masks for the batch attributes: the compression codec, and the transactional and control flags.
const CODEC_BITS: i16 = 0x07;
const TRANSACTION_BITS: i16 = 0x30;

/// The smallest record: its length, its attributes and five more varints.
const RECORD_BYTES_MIN: usize = 7;

/// The maximum number of headers per record. A parsed header takes far more memory than its wire format.
const HEADERS_MAX: usize = 10_000;

/// A record batch from a producer, with a verified CRC.
#[derive(Clone, Debug)]
pub struct Batch {
    /// Set if the producer is idempotent.
    pub producer: Option<ProducerSequence>,
    /// The record count from the batch header, at least 1. It is verified only when the records are parsed.
    pub count: usize,
    codec: i16,
    base_timestamp: i64,
    records: Bytes,
}

/// The fields with which the broker deduplicates the batches of an idempotent producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProducerSequence {
    /// The producer id, assigned by `InitProducerId`.
    pub id: u64,
    /// The producer epoch, which increases when the producer resets its sequence numbers.
    pub epoch: u16,
    /// The sequence number of the batch's first record.
    pub sequence: u32,
}

/// A Kafka record.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Record<'a> {
    /// The timestamp in milliseconds since the Unix epoch, or -1 for none.
    pub timestamp: i64,
    /// The record key.
    pub key: Option<&'a [u8]>,
    /// The record value. `None` is a tombstone.
    pub value: Option<&'a [u8]>,
    /// The record headers, in order. Names may repeat.
    pub headers: Vec<(&'a [u8], Option<&'a [u8]>)>,
}

/// The decompressed records of a batch.
#[derive(Clone, Debug)]
pub struct Records {
    count: usize,
    base_timestamp: i64,
    bytes: Bytes,
}

fn invalid_record(message: &str) -> KafkaError {
    ErrorCode::InvalidRecord.with_message(message)
}

impl Batch {
    /// Parses the single batch that a Produce request has for a partition.
    ///
    /// # Errors
    /// [`ErrorCode::UnsupportedForMessageFormat`] for an old message format, [`ErrorCode::CorruptMessage`] for a CRC mismatch,
    /// and [`ErrorCode::InvalidRecord`] for a transactional or otherwise invalid batch.
    pub fn decode(bytes: &Bytes) -> KafkaResult<Batch> {
        if bytes.get(CRC_END - 5).is_some_and(|magic| magic.cast_signed() != MAGIC) {
            return Err(ErrorCode::UnsupportedForMessageFormat
                .with_message("records must use the message format of Kafka 0.11 or later"));
        }

        let mut header =
            bytes.get(..BATCH_HEADER_BYTES).ok_or_else(|| invalid_record("a batch is truncated"))?;
        let _base_offset = header.get_i64();
        let len = header.get_u32();
        let _leader_epoch = header.get_i32();
        let _magic = header.get_i8();
        let crc = header.get_u32();
        if len as usize != bytes.len() - LENGTH_END {
            return Err(invalid_record("a request must have exactly one batch for each partition"));
        }
        if u64::from(crc) != checksum(CrcAlgorithm::Crc32Iscsi, &bytes.slice(CRC_END..)) {
            return Err(ErrorCode::CorruptMessage.with_message("a batch does not match its checksum"));
        }

        let attributes = header.get_i16();
        let _last_offset_delta = header.get_i32();
        let first_time = header.get_i64();
        let _max_timestamp = header.get_i64();
        if attributes & TRANSACTION_BITS != 0 {
            return Err(invalid_record("transactions are not supported"));
        }

        let id = header.get_i64();
        let epoch = header.get_i16();
        let sequence = header.get_i32();
        let count = header.get_i32();
        let producer = match (id.try_into(), epoch.try_into(), sequence.try_into()) {
            (Err(_), ..) => None,
            (Ok(id), Ok(epoch), Ok(sequence)) => Some(ProducerSequence { id, epoch, sequence }),
            _ => return Err(invalid_record("the batch of an idempotent producer has no sequence number")),
        };
        let count = usize::try_from(count)
            .ok()
            .filter(|count| *count > 0)
            .ok_or_else(|| invalid_record("a batch has no records"))?;

        Ok(Batch {
            producer,
            count,
            codec: attributes & CODEC_BITS,
            base_timestamp: first_time,
            records: bytes.slice(BATCH_HEADER_BYTES..),
        })
    }

    /// Returns whether the batch is compressed.
    pub fn is_compressed(&self) -> bool {
        self.codec != 0
    }

    /// Decompresses the records if necessary. Returns `None` if their uncompressed size exceeds `bytes_max`.
    ///
    /// # Errors
    /// [`ErrorCode::InvalidRecord`], [`ErrorCode::UnsupportedCompressionType`].
    pub fn decompress(&self, bytes_max: usize) -> KafkaResult<Option<Records>> {
        let bytes = if self.is_compressed() {
            decompress(self.codec, &self.records, bytes_max)?.map(Bytes::from)
        } else if self.records.len() <= bytes_max {
            Some(self.records.clone())
        } else {
            None
        };
        let Some(bytes) = bytes else { return Ok(None) };
        if self.count > bytes.len() / RECORD_BYTES_MIN {
            return Err(invalid_record("a batch has fewer records than its header declares"));
        }
        Ok(Some(Records { count: self.count, base_timestamp: self.base_timestamp, bytes }))
    }
}

impl Records {
    /// Returns the uncompressed size in bytes.
    pub fn size(&self) -> usize {
        self.bytes.len()
    }

    /// Parses the records, and calls `visit` on each in order.
    ///
    /// # Errors
    /// [`ErrorCode::InvalidRecord`], possibly after some records were visited, or the first error of `visit`.
    pub fn try_for_each(&self, mut visit: impl FnMut(&Record<'_>) -> KafkaResult<()>) -> KafkaResult<()> {
        let mut rest = &self.bytes[..];
        let mut record = Record::default();
        for _ in 0..self.count {
            let parsed = read_nullable_bytes(&mut rest)
                .and_then(|bytes| record.decode_from(bytes.0?, self.base_timestamp));
            if parsed.is_none() {
                return Err(ErrorCode::InvalidRecord
                    .with_message(format!("a record is malformed, or has over {HEADERS_MAX} headers")));
            }
            visit(&record)?;
        }
        if rest.is_empty() {
            Ok(())
        } else {
            Err(invalid_record("a batch has more records than its header declares"))
        }
    }
}

/// A byte string in a record, such as its key or value. `None` is Kafka's null.
struct Nullable<'a>(Option<&'a [u8]>);

impl<'a> Record<'a> {
    /// Parses one record into `self`, reusing the allocation for the headers. Returns `None` if it is malformed.
    fn decode_from(&mut self, mut bytes: &'a [u8], base_timestamp: i64) -> Option<()> {
        let input = &mut bytes;
        let _attributes = input.split_off_first()?;
        let timestamp_delta = read_varint(input)?;
        let _offset_delta = read_varint(input)?;
        self.timestamp = base_timestamp.wrapping_add(timestamp_delta);
        self.key = read_nullable_bytes(input)?.0;
        self.value = read_nullable_bytes(input)?.0;
        self.headers.clear();
        let header_count = usize::try_from(read_varint(input)?).ok()?;
        if header_count > HEADERS_MAX {
            return None;
        }
        for _ in 0..header_count {
            let name = read_nullable_bytes(input)?.0?;
            let value = read_nullable_bytes(input)?.0;
            self.headers.push((name, value));
        }
        input.is_empty().then_some(())
    }
}

/// Reads a zigzag-encoded varint.
fn read_varint(input: &mut &[u8]) -> Option<i64> {
    let mut bits = 0_u64;
    for shift in (0..64).step_by(7) {
        let byte = *input.split_off_first()?;
        bits |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some((bits >> 1).cast_signed() ^ -(bits & 1).cast_signed());
        }
    }
    None
}

fn read_nullable_bytes<'a>(input: &mut &'a [u8]) -> Option<Nullable<'a>> {
    match read_varint(input)? {
        -1 => Some(Nullable(None)),
        len => input.split_off(..usize::try_from(len).ok()?).map(Some).map(Nullable),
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

fn put_nullable_bytes(out: &mut Vec<u8>, bytes: Option<&[u8]>) {
    put_varint(out, bytes.map_or(-1, |bytes| (bytes.len() as u64).cast_signed()));
    out.extend_from_slice(bytes.unwrap_or_default());
}

/// Builds one uncompressed record batch for a Fetch response.
#[derive(Debug, Default)]
pub struct BatchWriter {
    bytes: Vec<u8>,
    /// A scratch buffer for the record being encoded.
    scratch: Vec<u8>,
    /// `None` while the batch is empty.
    base: Option<BatchBase>,
    /// The last offset, relative to the base offset.
    last_offset_delta: i32,
    max_timestamp: i64,
    count: i32,
    /// The partition leader epoch of all records in the batch.
    pub leader_epoch: i32,
}

/// The base offset and the base timestamp of a batch. Records store deltas from them.
#[derive(Clone, Copy, Debug)]
struct BatchBase {
    offset: i64,
    timestamp: i64,
}

impl BatchWriter {
    /// Appends a record, whose offset must be higher than all previous ones. Returns false, and leaves the batch
    /// unchanged, if the batch would exceed `bytes_max` or the offset delta would overflow.
    pub fn push(&mut self, offset: i64, record: &Record<'_>, bytes_max: usize) -> bool {
        let base = self.base.unwrap_or(BatchBase { offset, timestamp: record.timestamp });
        let Ok(offset_delta) = i32::try_from(offset - base.offset) else { return false };
        let encoded = &mut self.scratch;
        encoded.clear();
        encoded.push(0);
        put_varint(encoded, record.timestamp.wrapping_sub(base.timestamp));
        put_varint(encoded, offset_delta.into());
        put_nullable_bytes(encoded, record.key);
        put_nullable_bytes(encoded, record.value);
        put_varint(encoded, (record.headers.len() as u64).cast_signed());
        for (name, value) in &record.headers {
            put_nullable_bytes(encoded, Some(name));
            put_nullable_bytes(encoded, *value);
        }
        let previous_len = self.bytes.len();
        self.bytes.resize(previous_len.max(BATCH_HEADER_BYTES), 0);
        put_nullable_bytes(&mut self.bytes, Some(&self.scratch));
        if self.bytes.len() > bytes_max {
            self.bytes.truncate(previous_len);
            return false;
        }
        self.max_timestamp =
            if self.base.is_some() { self.max_timestamp.max(record.timestamp) } else { record.timestamp };
        self.base = Some(base);
        self.last_offset_delta = offset_delta;
        self.count += 1;
        true
    }

    /// Extends the batch's offset range without adding a record, as log compaction does. A batch may consist only of
    /// such offsets. Returns false, and leaves the batch unchanged, if the offset delta would overflow.
    pub fn skip(&mut self, offset: i64) -> bool {
        let base = *self.base.get_or_insert(BatchBase { offset, timestamp: -1 });
        let Ok(offset_delta) = i32::try_from(offset - base.offset) else { return false };
        self.bytes.resize(self.bytes.len().max(BATCH_HEADER_BYTES), 0);
        self.last_offset_delta = offset_delta;
        true
    }

    /// Returns the size of the batch in bytes.
    pub fn len(&self) -> usize {
        self.bytes.len()
    }

    /// Returns whether the batch covers no offsets.
    pub fn is_empty(&self) -> bool {
        self.base.is_none()
    }

    /// Writes the batch header and returns the encoded batch, or no bytes if the batch covers no offsets.
    pub fn finish(mut self) -> Vec<u8> {
        let Some(BatchBase { offset, timestamp }) = self.base else { return Vec::new() };
        let len = u32::try_from(self.bytes.len() - LENGTH_END).unwrap_or(u32::MAX);
        let (mut front, checksummed) = self.bytes.split_at_mut(CRC_END);
        let mut header = &mut *checksummed;
        header.put_i16(0);
        header.put_i32(self.last_offset_delta);
        header.put_i64(timestamp);
        header.put_i64(self.max_timestamp);
        // The producer id, producer epoch and base sequence are all -1.
        header.put_bytes(0xff, 14);
        header.put_i32(self.count);
        front.put_i64(offset);
        front.put_u32(len);
        front.put_i32(self.leader_epoch);
        front.put_i8(MAGIC);
        front.put_uint(checksum(CrcAlgorithm::Crc32Iscsi, checksummed), 4);
        self.bytes
    }
}
