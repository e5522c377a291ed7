//! The Fetch request. Some consumers list hundreds of topics in every fetch, so topics are parsed lazily, without an
//! allocation per topic.

use bytes::Bytes;

use crate::KafkaResult;
use crate::read::{Reader, required};
use crate::request::read_leader_epoch;

/// A Fetch request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FetchRequest {
    /// How long the broker may wait for `min_bytes` of records.
    pub max_wait_ms: i32,
    /// The broker responds as soon as this many bytes are available.
    pub min_bytes: i32,
    /// The size limit for all partitions together.
    pub max_bytes: i32,
    /// The topics, in the order of the request.
    pub topics: Vec<FetchTopic>,
}

/// One topic of a Fetch request, still in wire format. It usually equals that of the consumer's previous fetch, so the
/// broker can compare the bytes instead of parsing them again.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FetchTopic {
    version: i16,
    /// The topic name and the partition array. Their lengths and the name's UTF-8 have been validated.
    bytes: Bytes,
}

/// One partition of a Fetch request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FetchPartition {
    /// The offset to fetch from.
    pub fetch_offset: i64,
    /// The size limit for this partition.
    pub max_bytes: i32,
    /// The current leader epoch as the consumer knows it, if it knows one.
    pub current_leader_epoch: Option<i32>,
}

impl FetchTopic {
    /// Returns the name of the topic.
    pub fn topic(&self) -> &str {
        let name = self
            .bytes
            .split_first_chunk()
            .and_then(|(len, rest)| rest.get(..usize::from(u16::from_be_bytes(*len))));
        name.and_then(|name| str::from_utf8(name).ok()).unwrap_or_default()
    }

    /// Parses the partitions, and returns each with its index.
    #[expect(clippy::missing_panics_doc, reason = "this type is only built from a validated request")]
    pub fn partitions(&self) -> Vec<(i32, FetchPartition)> {
        let mut reader = Reader::new(self.bytes.slice(2 + self.topic().len()..), self.version);
        reader.array(read_partition).expect("its length was checked when the request was read")
    }

    /// Returns a deep copy, which does not keep the whole request buffer alive.
    #[must_use]
    pub fn deep_copy(&self) -> FetchTopic {
        FetchTopic { version: self.version, bytes: Bytes::copy_from_slice(&self.bytes) }
    }
}

pub(crate) fn read_fetch_request(reader: &mut Reader) -> KafkaResult<FetchRequest> {
    let _replica_id = reader.i32()?;
    let wait_ms = reader.i32()?;
    let bytes_min = reader.i32()?;
    let bytes_max = reader.i32()?;
    let _isolation_level = reader.i8()?;
    // The broker never creates a fetch session, so every request lists all of its partitions.
    let _session_id_and_epoch = reader.since_version(7, Reader::i64)?;
    let version = reader.version();
    let read_topic =
        |reader: &mut Reader| Ok(FetchTopic { version, bytes: reader.raw_topic(partition_bytes(version))? });
    let topics = required(reader.nullable_array(read_topic)?)?;
    Ok(FetchRequest { max_wait_ms: wait_ms, min_bytes: bytes_min, max_bytes: bytes_max, topics })
}

fn read_partition(reader: &mut Reader) -> KafkaResult<(i32, FetchPartition)> {
    let index = reader.i32()?;
    let epoch = read_leader_epoch(reader, 9)?;
    let offset = reader.i64()?;
    let _log_start_offset = reader.since_version(5, Reader::i64)?;
    let bytes_max = reader.i32()?;
    Ok((index, FetchPartition { fetch_offset: offset, max_bytes: bytes_max, current_leader_epoch: epoch }))
}

/// Returns the encoded size of one partition of a Fetch request.
fn partition_bytes(version: i16) -> usize {
    16 + if version >= 5 { 8 } else { 0 } + if version >= 9 { 4 } else { 0 }
}
