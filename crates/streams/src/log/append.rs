//! `Append`: an append request, and the splitting of its body into records. Pure.

use bytes::Bytes;
use rtrans::{AppendKey, Batch, Level, TransId, TypeNo};
use sealer::Envelope;
use sha2::{Digest, Sha256};

use crate::error::{Error, Limit};
use crate::log::producers::BatchSequence;
use crate::log::record_ref::RecordRef;
use crate::log::sources::SourcePart;

/// The maximum number of records in one append. Each record has a memory overhead until the append is written.
pub const RECORDS_MAX: usize = 2 << 20;

/// The type of the records that a named stream has only for its table, and gives to no consumer.
pub const TABLE_ONLY: TypeNo = TypeNo(u32::from_be_bytes(*b"TABL"));

/// A request to append records to a log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Append {
    /// The record type, a number that the log stores with each record of this append.
    pub type_no: u32,
    /// The durability that the records must reach before the append is acknowledged.
    pub level: Level,
    /// Makes the append conditional: it succeeds only if this record is the last one in the log.
    pub expected_last: Option<RecordRef>,
    /// How the body is divided into records.
    pub format: BodyFormat,
    /// The idempotency key, for deduplication. A retry of the append must carry the same key.
    pub key: Option<String>,
    /// The digest of the request that the records were converted from. If set, a retry must repeat this instead of the
    /// body, which may then contain the time of arrival.
    pub request_digest: Option<[u8; 32]>,
    /// The sequence number of an idempotent producer. If set, deduplication uses it instead of `key`.
    pub sequence: Option<BatchSequence>,
    /// The target partition, if the records are Kafka envelopes with space reserved for their partition and offset.
    pub partition: Option<u32>,
    /// Which records of which files these are, in order. Empty if the sender stores no progress. Needs a `key`.
    pub sources: Vec<SourcePart>,
    /// The records.
    pub body: Bytes,
}

/// How a body is divided into records.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum BodyFormat {
    /// The body is one record.
    #[default]
    Whole,
    /// Each line is a record.
    Lines,
    /// Each record follows its length: 4 bytes, little-endian.
    Frames,
    /// Like `Frames`, and each record is an [envelope](sealer::Envelope) that the server has built.
    Envelopes,
}

/// The result of an append.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Appended {
    /// The id of the first appended record. `None` if the append had no records.
    pub first: Option<TransId>,
    /// The number of records.
    pub records: u64,
    /// The durability that the records have reached.
    pub durability: Level,
    /// The partition offset of the first record, if this process assigned it.
    pub offset: Option<u64>,
}

impl Append {
    /// Returns a durable append of one record.
    pub fn new(body: impl Into<Bytes>) -> Append {
        Append {
            type_no: 0,
            level: Level::Disk,
            expected_last: None,
            format: BodyFormat::Whole,
            key: None,
            request_digest: None,
            sequence: None,
            partition: None,
            sources: Vec::new(),
            body: body.into(),
        }
    }

    /// Returns the number of records in the body.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the body ends within a record; [`Error::TooLarge`] beyond [`RECORDS_MAX`].
    pub fn record_count(&self) -> Result<usize, Error> {
        if self.format == BodyFormat::Lines {
            // Counting line feeds is much faster than splitting at each. A trailing line feed does not start another
            // line.
            let count =
                self.body.split_last().map_or(0, |(_, rest)| 1 + memchr::memchr_iter(b'\n', rest).count());
            return if count <= RECORDS_MAX { Ok(count) } else { Err(too_many_records()) };
        }
        self.fold_records(0, |count, _| count + 1)
    }

    /// Returns the size that the body would have if each record were wrapped in `envelope`.
    ///
    /// # Errors
    /// Those of [`Append::record_count`].
    pub fn enveloped_len(&self, envelope: &Envelope<'_>) -> Result<usize, Error> {
        let mut empty = vec![0; 4];
        envelope.write(&mut empty);
        Ok(self.body.len() + self.record_count()? * empty.len())
    }

    /// Wraps each record in a copy of `envelope`.
    ///
    /// # Errors
    /// Those of [`Append::record_count`].
    pub fn enveloped(self, envelope: &Envelope<'_>) -> Result<Append, Error> {
        let mut envelope = envelope.clone();
        let mut encoded = Vec::new();
        let body =
            self.fold_records(Vec::with_capacity(self.enveloped_len(&envelope)?), |mut body, record| {
                envelope.value = Some(record);
                encoded.clear();
                envelope.write(&mut encoded);
                push_frame(&mut body, &encoded);
                body
            })?;
        Ok(Append { type_no: Envelope::TYPE.0, format: BodyFormat::Envelopes, body: body.into(), ..self })
    }

    /// Replaces each record for which `edit`, which also gets its index, returns other bytes.
    pub(crate) fn edited(
        self,
        edit: impl Fn(usize, &[u8]) -> Result<Option<Vec<u8>>, Error>,
    ) -> Result<Append, Error> {
        let mut body = Vec::with_capacity(self.body.len());
        let mut has_changed = false;
        for (index, record) in self.records()?.into_iter().enumerate() {
            let edited = edit(index, record)?;
            has_changed |= edited.is_some();
            push_frame(&mut body, edited.as_deref().unwrap_or(record));
        }
        let format = if self.format == BodyFormat::Envelopes { self.format } else { BodyFormat::Frames };
        Ok(if has_changed { Append { format, body: body.into(), ..self } } else { self })
    }

    pub(crate) fn batch(&self) -> Result<Batch<'_>, Error> {
        let batch =
            self.fold_records(Batch::new(), |batch, record| batch.push(TypeNo(self.type_no), record))?;
        Ok(batch.level(self.level))
    }

    pub(crate) fn records(&self) -> Result<Vec<&[u8]>, Error> {
        self.fold_records(Vec::new(), |mut records, record| {
            records.push(record);
            records
        })
    }

    fn fold_records<'a, T>(
        &'a self,
        mut accumulator: T,
        mut add: impl FnMut(T, &'a [u8]) -> T,
    ) -> Result<T, Error> {
        let mut rest = &self.body[..];
        let split_first = match self.format {
            BodyFormat::Whole => return Ok(add(accumulator, rest)),
            BodyFormat::Lines => split_first_line,
            BodyFormat::Frames | BodyFormat::Envelopes => split_first_frame,
        };
        for _ in 0..=RECORDS_MAX {
            if rest.is_empty() {
                return Ok(accumulator);
            }
            let (record, after) = split_first(rest)
                .ok_or_else(|| Error::Invalid("the body ends within a record".to_owned()))?;
            rest = after;
            accumulator = add(accumulator, record);
        }
        Err(too_many_records())
    }

    /// Returns the digests of the idempotency key and of the content, as the log stores them.
    pub(crate) fn append_key(&self) -> Option<AppendKey> {
        let key = Sha256::digest(self.key.as_ref()?.as_bytes());
        let content = Sha256::new()
            .chain_update(self.type_no.to_le_bytes())
            .chain_update([self.format as u8])
            .chain_update(self.request_digest.as_ref().map_or(&self.body[..], |digest| &digest[..]))
            .finalize();
        Some(AppendKey { key: *key.first_chunk()?, digest: u32::from_le_bytes(*content.first_chunk()?) })
    }
}

fn push_frame(body: &mut Vec<u8>, record: &[u8]) {
    body.extend(u32::try_from(record.len()).unwrap_or(u32::MAX).to_le_bytes());
    body.extend_from_slice(record);
}

fn too_many_records() -> Error {
    Limit::AppendRecords(RECORDS_MAX).into()
}

/// Splits off the first line. The last line needs no line break.
fn split_first_line(body: &[u8]) -> Option<(&[u8], &[u8])> {
    let (line, rest) = body.split_at_checked(memchr::memchr(b'\n', body).unwrap_or(body.len()))?;
    // Strips the carriage return of a CRLF line ending. In JSON it would only be whitespace.
    Some((line.strip_suffix(b"\r").unwrap_or(line), rest.get(1..).unwrap_or_default()))
}

/// Splits off the first length-prefixed record. Returns `None` if the body is truncated.
fn split_first_frame(body: &[u8]) -> Option<(&[u8], &[u8])> {
    let (len, rest) = body.split_first_chunk()?;
    rest.split_at_checked(usize::try_from(u32::from_le_bytes(*len)).ok()?)
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    fn records(form: BodyFormat, body: &[u8]) -> Option<Vec<Vec<u8>>> {
        let append = Append { format: form, ..Append::new(body.to_vec()) };
        let all = append.fold_records(Vec::new(), |all, record| [all, vec![record.to_vec()]].concat()).ok();
        assert_eq!(append.record_count().ok(), all.as_ref().map(Vec::len));
        all
    }

    #[test]
    fn a_record_stands_behind_its_length() {
        assert_eq!(records(BodyFormat::Frames, b"\x02\0\0\0ab\0\0\0\0").unwrap(), [&b"ab"[..], b""]);
        assert_eq!(records(BodyFormat::Frames, b"\x02\0\0\0a"), None);
        assert_eq!(records(BodyFormat::Frames, b"\x02\0"), None);
    }

    #[test]
    fn a_record_stands_on_each_line() {
        assert_eq!(records(BodyFormat::Lines, b"a\nb\r\n\nc").unwrap(), [&b"a"[..], b"b", b"", b"c"]);
        assert_eq!(records(BodyFormat::Lines, b"").unwrap().len(), 0);
    }

    #[test]
    fn an_append_has_a_bounded_number_of_records() {
        let count =
            |lines| Append { format: BodyFormat::Lines, ..Append::new(vec![b'\n'; lines]) }.record_count();
        assert_eq!(count(RECORDS_MAX).unwrap(), RECORDS_MAX);
        assert_matches!(count(RECORDS_MAX + 1), Err(Error::TooLarge(_)));
        let count = |frames: usize| {
            Append { format: BodyFormat::Frames, ..Append::new(vec![0; 4 * frames]) }.record_count()
        };
        assert_eq!(count(RECORDS_MAX).unwrap(), RECORDS_MAX);
        assert_matches!(count(RECORDS_MAX + 1), Err(Error::TooLarge(_)));
    }
}
