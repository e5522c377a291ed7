//! A consumer's request for records. Some consumers name hundreds of topics in each one, so reading it takes no memory for each.

use bytes::Bytes;

use crate::Outcome;
use crate::read::{Reader, required};
use crate::request::epoch;

/// A request for records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fetching {
    /// How long the response may wait for `bytes_min`.
    pub wait_ms: i32,
    /// How many bytes make a response worth sending.
    pub bytes_min: i32,
    /// The most bytes of all partitions together.
    pub bytes_max: i32,
    /// The topics, in the order of the request.
    pub topics: Vec<Question>,
}

/// What a consumer wants of one topic, as the bytes that it has sent. Most are the same as in its last request, and need
/// not be read again.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Question {
    version: i16,
    /// The name and the list of partitions. Their lengths and the name's UTF-8 are checked.
    bytes: Bytes,
}

/// What a consumer wants of one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Wanted {
    /// The first offset.
    pub offset: i64,
    /// The most bytes.
    pub bytes_max: i32,
    /// The leader epoch that it takes for the present one, if it knows any.
    pub epoch: Option<i32>,
}

impl Question {
    /// Returns the name of the topic.
    pub fn topic(&self) -> &str {
        let name = self
            .bytes
            .split_first_chunk()
            .and_then(|(len, rest)| rest.get(..usize::from(u16::from_be_bytes(*len))));
        name.and_then(|name| str::from_utf8(name).ok()).unwrap_or_default()
    }

    /// Returns the number of each partition, and what is wanted of it.
    #[expect(clippy::missing_panics_doc, reason = "only a checked request makes a question")]
    pub fn partitions(&self) -> Vec<(i32, Wanted)> {
        let mut from = Reader::new(self.bytes.slice(2 + self.topic().len()..), self.version);
        from.list(partition).expect("its length was checked when the request was read")
    }

    /// Returns a copy that does not keep the whole request in memory.
    #[must_use]
    pub fn to_keep(&self) -> Question {
        Question { version: self.version, bytes: Bytes::copy_from_slice(&self.bytes) }
    }
}

pub(crate) fn fetching(from: &mut Reader) -> Outcome<Fetching> {
    let (_replica, wait_ms, bytes_min, bytes_max) = (from.i32()?, from.i32()?, from.i32()?, from.i32()?);
    // The response never begins a session, so each request names all its partitions.
    let (_isolation, _session_and_its_epoch) = (from.i8()?, from.since(7, Reader::i64)?);
    let version = from.version();
    let question =
        |from: &mut Reader| Ok(Question { version, bytes: from.topic_unread(partition_bytes(version))? });
    Ok(Fetching { wait_ms, bytes_min, bytes_max, topics: required(from.nullable_list(question)?)? })
}

fn partition(from: &mut Reader) -> Outcome<(i32, Wanted)> {
    let (number, epoch, offset, _start) =
        (from.i32()?, epoch(from, 9)?, from.i64()?, from.since(5, Reader::i64)?);
    Ok((number, Wanted { offset, bytes_max: from.i32()?, epoch }))
}

/// Returns how many bytes [`partition`] reads.
fn partition_bytes(version: i16) -> usize {
    16 + if version >= 5 { 8 } else { 0 } + if version >= 9 { 4 } else { 0 }
}
