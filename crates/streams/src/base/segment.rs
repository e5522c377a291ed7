//! `Segment`: about a megabyte of a base's records, as one compressed object. Pure.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::{Duration, UNIX_EPOCH};

use bytes::{Buf, BufMut};
use rtrans::{RecordRef, TransId, TypeNo};
use sealer::Envelope;
use serde::{Deserialize, Serialize};

use crate::id_set::IdSet;

/// A segment ends with the record that takes it to this size. A fetch reads whole segments.
pub(super) const SEGMENT_BYTES: u64 = 1 << 20;

const HEADER_BYTES: usize = 44;
const ZSTD_LEVEL: i32 = 1;

/// A record with its place in a topic.
#[derive(Clone, Copy, Debug)]
pub struct TopicRecord<'a> {
    /// The record, as the log has it.
    pub record: RecordRef<'a>,
    /// Its partition.
    pub partition: u32,
    /// Its offset there.
    pub offset: u64,
    /// For a tombstone in a base, when it was first merged. Otherwise 0.
    pub(crate) merged_ms: u64,
}

/// What a manifest says of a segment.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Segment {
    pub(super) name: String,
    /// The CRC-32 of the object.
    pub(super) checksum: u32,
    /// The size before compression.
    pub bytes: u64,
    /// The first id, and the one after the last.
    ids: (u64, u64),
    /// Likewise, the offsets of each partition that has a record here.
    pub(super) offsets: BTreeMap<u32, (u64, u64)>,
    /// The append time of the first record.
    pub(crate) first_ms: u64,
    /// The greatest timestamp that a Kafka client sees here.
    pub timestamp_max: i64,
    /// When the oldest tombstone was first merged.
    pub(crate) tombstones_ms: Option<u64>,
    /// How many of its ids were erased when it was last checked for them. Erased ids only grow.
    pub(super) erased: u64,
}

/// The records of one segment.
#[derive(Debug, Default)]
pub struct SegmentRecords(Vec<u8>);

/// Collects the records of a new segment.
#[derive(Debug, Default)]
pub(super) struct SegmentWriter {
    segment: Segment,
    encoded: Vec<u8>,
}

impl<'a> TopicRecord<'a> {
    pub(crate) fn new(record: RecordRef<'a>, partition: u32, offset: u64) -> TopicRecord<'a> {
        TopicRecord { record, partition, offset, merged_ms: 0 }
    }

    /// Returns the space that it takes in a segment before compression.
    pub(crate) fn bytes(&self) -> u64 {
        (HEADER_BYTES + self.record.bytes.len()) as u64
    }

    pub(crate) fn appended_ms(&self) -> u64 {
        self.record.appended_at.map_or(0, host::unix_ms)
    }

    /// Returns the timestamp that a Kafka client sees.
    pub(crate) fn timestamp(&self) -> i64 {
        match self.envelope() {
            Some(envelope) => envelope.sent_at_ms.unwrap_or(-1),
            None => self.appended_ms().cast_signed(),
        }
    }

    pub(super) fn envelope(&self) -> Option<Envelope<'a>> {
        Envelope::read(self.record.type_no, self.record.bytes)
    }

    fn decode(rest: &mut &'a [u8]) -> Option<TopicRecord<'a>> {
        let mut header = rest.split_off(..HEADER_BYTES)?;
        let id = TransId::new(header.get_u64_le())?;
        let offset = header.get_u64_le();
        let appended_ms = Some(header.get_u64_le()).filter(|ms| *ms > 0);
        let merged_ms = header.get_u64_le();
        let partition = header.get_u32_le();
        let type_no = TypeNo(header.get_u32_le());
        let bytes = rest.split_off(..header.get_u32_le() as usize)?;
        let appended_at = appended_ms.and_then(|ms| UNIX_EPOCH.checked_add(Duration::from_millis(ms)));
        let record = RecordRef { id, type_no, appended_at, bytes };
        Some(TopicRecord { record, partition, offset, merged_ms })
    }
}

impl Segment {
    /// Returns the offsets from a partition's first record here to its last one.
    pub fn offsets(&self, partition: u32) -> Range<u64> {
        self.offsets.get(&partition).map_or(0..0, |(first, end)| *first..*end)
    }

    pub(crate) fn ids(&self) -> Range<u64> {
        self.ids.0..self.ids.1
    }

    pub(crate) fn first_id(&self) -> TransId {
        TransId::new(self.ids.0).unwrap_or(TransId::FIRST)
    }

    /// Estimates the size of its records without their headers. Gaps in its ids would make that too low without a floor.
    pub(super) fn bytes_in_log(&self) -> u64 {
        let records = (self.ids.1 - self.ids.0).saturating_sub(self.erased);
        self.bytes.saturating_sub(records.saturating_mul(HEADER_BYTES as u64)).max(self.bytes / 4)
    }

    pub(super) fn may_have(&self, erased: &IdSet) -> bool {
        erased.count_in(self.ids()) > self.erased
    }

    /// Decompresses the segment's object, whose checksum has been verified.
    pub(super) fn decode(&self, stored: &[u8]) -> Result<SegmentRecords, sealer::Error> {
        let decoded = zstd::bulk::decompress(stored, usize::try_from(self.bytes).unwrap_or(0));
        decoded.map(SegmentRecords).map_err(|error| sealer::Error::damaged(&self.name, error.to_string()))
    }
}

impl SegmentRecords {
    /// Returns the records in the order of their ids.
    pub fn iter(&self) -> impl Iterator<Item = TopicRecord<'_>> {
        let mut rest = self.0.as_slice();
        std::iter::from_fn(move || TopicRecord::decode(&mut rest))
    }
}

impl SegmentWriter {
    pub(super) fn bytes(&self) -> u64 {
        self.encoded.len() as u64
    }

    pub(super) fn push(&mut self, kept: TopicRecord<'_>) {
        let TopicRecord { record, partition, offset, merged_ms } = kept;
        let SegmentWriter { segment, encoded } = self;
        if encoded.is_empty() {
            segment.ids.0 = record.id.get();
            segment.first_ms = kept.appended_ms();
        }
        segment.ids.1 = record.id.get() + 1;
        segment.offsets.entry(partition).or_insert((offset, offset)).1 = offset + 1;
        segment.timestamp_max = segment.timestamp_max.max(kept.timestamp());
        if merged_ms > 0 {
            segment.tombstones_ms = Some(segment.tombstones_ms.unwrap_or(merged_ms).min(merged_ms));
        }

        for number in [record.id.get(), offset, kept.appended_ms(), merged_ms] {
            encoded.put_u64_le(number);
        }
        encoded.put_u32_le(partition);
        encoded.put_u32_le(record.type_no.0);
        encoded.put_u32_le(u32::try_from(record.bytes.len()).expect("the log has no record of 4 GiB"));
        encoded.put_slice(record.bytes);
    }

    /// Returns the segment and its object. It must have none of the `erased` records.
    pub(super) fn finish(self, name: String, erased: &IdSet) -> std::io::Result<(Segment, Vec<u8>)> {
        let stored = zstd::bulk::compress(&self.encoded, ZSTD_LEVEL)?;
        let segment = Segment {
            name,
            checksum: crc32fast::hash(&stored),
            bytes: self.bytes(),
            erased: erased.count_in(self.segment.ids()),
            ..self.segment
        };
        Ok((segment, stored))
    }
}
