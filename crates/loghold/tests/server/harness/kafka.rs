//! A minimal Kafka client for the topic `t`. It shows the server's responses without a library's retries.

use std::io::{Read, Write};
use std::net::TcpStream;

use bytes::{Buf, BufMut, Bytes};
use kafka_wire::{BatchWriter, Record};

use super::{TIMEOUT, TestServer};

pub(crate) const LATEST: i64 = -1;
pub(crate) const EARLIEST: i64 = -2;
pub(crate) const UNKNOWN_MEMBER_ID: i16 = 25;

/// One connection. It ends with the server's process.
pub(crate) struct KafkaClient(TcpStream);

impl TestServer {
    pub(crate) fn kafka(&self) -> KafkaClient {
        let connection = TcpStream::connect(&self.kafka_address).unwrap();
        connection.set_read_timeout(Some(TIMEOUT)).unwrap();
        KafkaClient(connection)
    }
}

impl KafkaClient {
    fn call(&mut self, api: i16, version: i16, body: &[u8]) -> Bytes {
        let mut request = Vec::new();
        request.put_i16(api);
        request.put_i16(version);
        request.put_i32(1);
        put_string(&mut request, "test");
        request.extend(body);
        self.0.write_all(&[&length(request.len()).to_be_bytes()[..], &request].concat()).unwrap();
        let mut size = [0; 4];
        self.0.read_exact(&mut size).unwrap();
        let mut response = vec![0; u32::from_be_bytes(size) as usize];
        self.0.read_exact(&mut response).unwrap();
        Bytes::from(response).slice(4..)
    }

    pub(crate) fn create_topic(&mut self, partitions: i32, cleanup_policy: &str) {
        let mut body = Vec::new();
        body.put_i32(1);
        put_string(&mut body, "t");
        body.put_i32(partitions);
        body.put_i16(1);
        body.put_i32(0);
        body.put_i32(1);
        put_string(&mut body, "cleanup.policy");
        put_string(&mut body, cleanup_policy);
        body.put_i32(60_000);
        body.put_i8(0);
        let mut response = self.call(19, 2, &body);
        response.advance(8);
        get_string(&mut response);
        assert_eq!(response.get_i16(), 0, "the topic is created");
    }

    /// Sends a batch to each partition, and returns their base offsets.
    pub(crate) fn produce(&mut self, batches: &[(i32, Vec<u8>)]) -> Vec<i64> {
        self.try_produce(batches).into_iter().map(|offset| offset.expect("the batch is accepted")).collect()
    }

    /// Returns the base offset or the error code of each batch.
    pub(crate) fn try_produce(&mut self, batches: &[(i32, Vec<u8>)]) -> Vec<Result<i64, i16>> {
        let mut body = Vec::new();
        body.put_i16(-1);
        body.put_i16(-1);
        body.put_i32(60_000);
        put_partitions(&mut body, batches, |body, batch| {
            body.put_i32(length(batch.len()));
            body.extend(batch);
        });
        get_partitions(self.call(0, 3, &body), |response| {
            let code = response.get_i16();
            let offset = response.get_i64();
            response.advance(8);
            if code == 0 { Ok(offset) } else { Err(code) }
        })
    }

    /// Returns the new start offset or the error code of each partition.
    pub(crate) fn delete_records(&mut self, offsets: &[(i32, i64)]) -> Vec<Result<i64, i16>> {
        let mut body = Vec::new();
        put_partitions(&mut body, offsets, |body, offset| body.put_i64(*offset));
        body.put_i32(60_000);
        get_partitions(self.call(21, 1, &body).slice(4..), |response| {
            let start = response.get_i64();
            let code = response.get_i16();
            if code == 0 { Ok(start) } else { Err(code) }
        })
    }

    /// Logs in with a token.
    pub(crate) fn with_token(mut self, token: &str) -> KafkaClient {
        let mut body = Vec::new();
        put_string(&mut body, "PLAIN");
        self.call(17, 1, &body);
        let message = format!("\0user\0{token}");
        let body = [&length(message.len()).to_be_bytes()[..], message.as_bytes()].concat();
        assert_eq!(self.call(36, 0, &body).get_i16(), 0, "the token is accepted");
        self
    }

    /// Sends the records `{"n":N}` in one batch, and returns the offset of the first.
    pub(crate) fn send(&mut self, partition: i32, numbers: impl IntoIterator<Item = i64>) -> i64 {
        let values = numbers.into_iter().map(|number| format!(r#"{{"n":{number}}}"#));
        self.produce(&[(partition, batch(values, 0))])[0]
    }

    /// Like [`Self::send`], for records that can be erased one by one: none is the latest of a key.
    pub(crate) fn send_without_keys(&mut self, partition: i32, numbers: &[i64]) {
        let pair = |number| (None, Some(format!(r#"{{"n":{number}}}"#).into_bytes()));
        self.produce(&[(partition, keyed_batch(&numbers.iter().map(pair).collect::<Vec<_>>()))]);
    }

    pub(crate) fn list_offsets(&mut self, timestamps: &[(i32, i64)]) -> Vec<i64> {
        let mut body = Vec::new();
        body.put_i32(-1);
        put_partitions(&mut body, timestamps, |body, timestamp| body.put_i64(*timestamp));
        get_partitions(self.call(2, 1, &body), |response| {
            assert_eq!(response.get_i16(), 0, "the offset is listed");
            response.advance(8);
            response.get_i64()
        })
    }

    /// Reads a partition from `offset` to its high watermark, and returns each record's offset and value.
    pub(crate) fn read(&mut self, partition: i32, mut offset: i64) -> Vec<(i64, Vec<u8>)> {
        let mut records = Vec::new();
        loop {
            let mut body = Vec::new();
            for field in [-1, 0, 0, 1 << 20] {
                body.put_i32(field);
            }
            body.put_i8(0);
            put_partitions(&mut body, &[(partition, offset)], |body, offset| {
                body.put_i64(*offset);
                body.put_i32(1 << 20);
            });
            let mut fetched = get_partitions(self.call(1, 4, &body).slice(4..), |response| {
                assert_eq!(response.get_i16(), 0, "offset {offset} of partition {partition} can be fetched");
                let high_watermark = response.get_i64();
                response.advance(12);
                let len = usize::try_from(response.get_i32()).unwrap_or(0);
                (high_watermark, response.split_to(len))
            });
            let (high_watermark, batch) = fetched.remove(0);
            if offset == high_watermark {
                return records;
            }
            assert!(!batch.is_empty(), "a consumer at {offset} gets closer to the end at {high_watermark}");
            offset = decode_batch(batch, &mut records);
        }
    }

    /// Like `read`, but returns each record's offset and its field `n`.
    pub(crate) fn numbers(&mut self, partition: i32, offset: i64) -> Vec<(i64, i64)> {
        let number = |value: &[u8]| serde_json::from_slice::<serde_json::Value>(value).unwrap()["n"].as_i64();
        self.read(partition, offset).iter().map(|(offset, value)| (*offset, number(value).unwrap())).collect()
    }

    pub(crate) fn commit(&mut self, group: &str, offsets: &[(i32, i64)], metadata: &str) {
        assert_eq!(self.try_commit(group, offsets, metadata), vec![0; offsets.len()]);
    }

    /// Commits as a client outside the group, and returns each partition's error code.
    pub(crate) fn try_commit(&mut self, group: &str, offsets: &[(i32, i64)], metadata: &str) -> Vec<i16> {
        let mut body = Vec::new();
        put_string(&mut body, group);
        body.put_i32(-1);
        put_string(&mut body, "");
        body.put_i64(-1);
        put_partitions(&mut body, offsets, |body, offset| {
            body.put_i64(*offset);
            put_string(body, metadata);
        });
        get_partitions(self.call(8, 2, &body), Bytes::get_i16)
    }

    /// Returns a group's offset and metadata in each of the first partitions.
    pub(crate) fn committed_with_metadata(&mut self, group: &str, partitions: i32) -> Vec<(i64, String)> {
        let mut body = Vec::new();
        put_string(&mut body, group);
        put_partitions(&mut body, &(0..partitions).map(|index| (index, ())).collect::<Vec<_>>(), |_, ()| {});
        get_partitions(self.call(9, 1, &body), |response| {
            let committed = (response.get_i64(), get_string(response));
            assert_eq!(response.get_i16(), 0, "the committed offset is known");
            committed
        })
    }

    pub(crate) fn committed(&mut self, group: &str, partitions: i32) -> Vec<i64> {
        self.committed_with_metadata(group, partitions).into_iter().map(|(offset, _)| offset).collect()
    }
}

/// Encodes a record batch whose records all have this timestamp.
pub(crate) fn batch(values: impl IntoIterator<Item = impl AsRef<[u8]>>, timestamp: i64) -> Vec<u8> {
    let mut writer = BatchWriter::default();
    for (offset, value) in (0..).zip(values) {
        let record = Record { timestamp, key: Some(b"k"), value: Some(value.as_ref()), headers: Vec::new() };
        assert!(writer.push(offset, &record, usize::MAX));
    }
    writer.finish()
}

/// A key and a value.
pub(crate) type Pair = (Option<Vec<u8>>, Option<Vec<u8>>);

pub(crate) fn keyed_batch(pairs: &[Pair]) -> Vec<u8> {
    let mut writer = BatchWriter::default();
    for (offset, (key, value)) in (0..).zip(pairs) {
        let record =
            Record { timestamp: 1, key: key.as_deref(), value: value.as_deref(), headers: Vec::new() };
        assert!(writer.push(offset, &record, usize::MAX));
    }
    writer.finish()
}

/// Makes `batch` the first one of an idempotent producer.
pub(crate) fn first_of_producer(mut batch: Vec<u8>, producer: i64) -> Vec<u8> {
    batch[43..51].copy_from_slice(&producer.to_be_bytes());
    batch[51..57].fill(0);
    let shift = |crc: u32, _| (crc >> 1) ^ ((crc & 1) * 0x82f6_3b78);
    let crc32c = !batch[21..].iter().fold(!0, |crc: u32, byte| (0..8).fold(crc ^ u32::from(*byte), shift));
    batch[17..21].copy_from_slice(&crc32c.to_be_bytes());
    batch
}

/// Adds the records of a batch to `records`, and returns the offset after the batch.
fn decode_batch(mut batch: Bytes, records: &mut Vec<(i64, Vec<u8>)>) -> i64 {
    let base = batch.get_i64();
    batch.advance(15);
    let last_delta = batch.get_i32();
    batch.advance(30);
    for _ in 0..batch.get_i32() {
        let mut record = get_varint_bytes(&mut batch).slice(1..);
        get_varint(&mut record);
        let offset = base + get_varint(&mut record);
        get_varint_bytes(&mut record);
        records.push((offset, get_varint_bytes(&mut record).to_vec()));
    }
    base + i64::from(last_delta) + 1
}

fn length(len: usize) -> i32 {
    len.try_into().unwrap()
}

fn put_string(body: &mut Vec<u8>, text: &str) {
    body.put_i16(text.len().try_into().unwrap());
    body.extend(text.as_bytes());
}

fn put_partitions<T>(body: &mut Vec<u8>, partitions: &[(i32, T)], put: impl Fn(&mut Vec<u8>, &T)) {
    body.put_i32(1);
    put_string(body, "t");
    body.put_i32(length(partitions.len()));
    for (index, value) in partitions {
        body.put_i32(*index);
        put(body, value);
    }
}

fn get_partitions<T>(mut response: Bytes, get: impl Fn(&mut Bytes) -> T) -> Vec<T> {
    assert_eq!((response.get_i32(), get_string(&mut response).as_str()), (1, "t"));
    let count = response.get_i32();
    let next = |_| {
        response.advance(4);
        get(&mut response)
    };
    (0..count).map(next).collect()
}

fn get_string(response: &mut Bytes) -> String {
    let len = usize::try_from(response.get_i16()).unwrap_or(0);
    String::from_utf8(response.split_to(len).to_vec()).unwrap()
}

fn get_varint(bytes: &mut Bytes) -> i64 {
    let mut zigzag = 0;
    for shift in (0..64).step_by(7) {
        let byte = bytes.get_u8();
        zigzag |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            break;
        }
    }
    (zigzag >> 1).cast_signed() ^ -(zigzag & 1).cast_signed()
}

fn get_varint_bytes(bytes: &mut Bytes) -> Bytes {
    let len = usize::try_from(get_varint(bytes)).unwrap_or(0);
    bytes.split_to(len)
}
