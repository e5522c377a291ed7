//! `Envelope`: a record in Kafka's sense, whose value comes with a key, headers and the producer's timestamp. Pure.
//!
//! The log stores an envelope as one record of a reserved type, so relays, backups and digests need not know about it.
//! The record has the value, the key, the headers, a trailer, and in a partitioned topic a `Stamp`, which gives its
//! partition and offset. `docs/formats/streams.md` has the details.

use std::ops::Range;

use rtrans::TypeNo;

/// The size of an envelope's trailer: its timestamp, and the lengths of its value and its key.
const TRAILER_BYTES: usize = 16;

/// This length stands for null.
const NULL_LENGTH: u32 = u32::MAX;

/// The *decoded* form of a binary key or value, such as Avro, is its JSON. It is stored as a header with a null name,
/// whose value begins with one of these tags.
const DECODED_VALUE: u8 = b'v';
const DECODED_AND_KEPT_VALUE: u8 = b'V';
const DECODED_KEY: u8 = b'k';

/// A record's value with its key, headers and timestamp, as in Kafka.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Envelope<'a> {
    /// The value. A record without one is a tombstone.
    pub value: Option<&'a [u8]>,
    /// The key.
    pub key: Option<&'a [u8]>,
    /// The headers in their order. A name may occur several times.
    pub headers: Vec<(&'a [u8], Option<&'a [u8]>)>,
    /// The producer's timestamp, in milliseconds since 1970. It is within [`Envelope::TIMES`].
    pub sent_at_ms: Option<i64>,
    /// The partition and offset, in a topic with several partitions.
    pub stamp: Option<Stamp>,
    /// The decoded form of a binary value, from which the table's row is built: a zero byte, a four-byte schema id,
    /// and JSON.
    pub decoded_value: Option<&'a [u8]>,
    /// Whether a table also keeps the bytes of a decoded value, so that the record can be rebuilt from its row.
    pub keeps_sent_value: bool,
    /// The JSON of a key that has a schema.
    pub decoded_key: Option<&'a [u8]>,
}

/// A record's Kafka partition, and the count from which its offset is derived.
///
/// Partition 0 has all records that are in no other partition, including those without a stamp. So its offsets count
/// the records of the log, minus those of the other partitions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stamp {
    /// The number of its partition.
    pub partition: u32,
    /// In partition 0: the number of earlier records that are in other partitions. Elsewhere: the record's offset.
    pub count: u64,
}

impl Stamp {
    /// The size of a stamp, which is stored at the end of its record.
    pub const BYTES: usize = 12;

    /// Reads the stamp of a record, and nothing else.
    pub fn of(type_no: TypeNo, bytes: &[u8]) -> Option<Stamp> {
        let (partition, count) = bytes
            .last_chunk::<{ Stamp::BYTES }>()
            .filter(|_| type_no == Envelope::STAMPED_TYPE)?
            .split_first_chunk()?;
        Some(Stamp {
            partition: u32::from_le_bytes(*partition),
            count: u64::from_le_bytes(count.try_into().ok()?),
        })
    }

    /// Replaces the stamp with which a record ends.
    pub fn put_on(self, record: &mut [u8]) {
        if let Some(bytes) = record.last_chunk_mut::<{ Stamp::BYTES }>() {
            let (partition, count) = bytes.split_at_mut(4);
            partition.copy_from_slice(&self.partition.to_le_bytes());
            count.copy_from_slice(&self.count.to_le_bytes());
        }
    }

    /// Returns the offset of the record with this stamp and this id.
    pub fn offset(self, id: u64) -> u64 {
        if self.partition == 0 { (id - 1).wrapping_sub(self.count) } else { self.count }
    }
}

impl<'a> Envelope<'a> {
    /// The type of the records that are envelopes.
    pub const TYPE: TypeNo = TypeNo(u32::from_be_bytes(*b"ENVL"));

    /// The type of the records that are envelopes with a [`Stamp`].
    pub const STAMPED_TYPE: TypeNo = TypeNo(u32::from_be_bytes(*b"ENVP"));

    /// The valid timestamps, in milliseconds: the years 1970 to 9999.
    pub const TIMES: Range<i64> = 0..253_402_300_800_000;

    /// Parses a record. Returns `None` if it is not an envelope.
    pub fn read(type_no: TypeNo, bytes: &'a [u8]) -> Option<Envelope<'a>> {
        let stamp = Stamp::of(type_no, bytes);
        let bytes = if stamp.is_some() { bytes.get(..bytes.len() - Stamp::BYTES)? } else { bytes };
        let (mut rest, trailer) = bytes
            .split_last_chunk::<TRAILER_BYTES>()
            .filter(|_| type_no == Envelope::TYPE || stamp.is_some())?;
        let (time, mut lengths) = trailer.split_first_chunk()?;
        // As in Kafka, -1 means that there is no timestamp.
        let sent_at_ms = Some(i64::from_le_bytes(*time)).filter(|time| *time != -1);

        let mut envelope = Envelope { sent_at_ms, stamp, ..Envelope::default() };
        read_part(&mut rest, read_length(&mut lengths)?, &mut envelope.value)?;
        read_part(&mut rest, read_length(&mut lengths)?, &mut envelope.key)?;

        while !rest.is_empty() {
            let mut header = [None; 2];
            for part in &mut header {
                let len = read_length(&mut rest)?;
                read_part(&mut rest, len, part)?;
            }
            match header {
                [Some(name), value] => envelope.headers.push((name, value)),
                [None, Some([DECODED_KEY, json @ ..])] => envelope.decoded_key = Some(json),
                [None, Some([tag @ (DECODED_VALUE | DECODED_AND_KEPT_VALUE), json @ ..])] => {
                    envelope.decoded_value = Some(json);
                    envelope.keeps_sent_value = *tag == DECODED_AND_KEPT_VALUE;
                }
                _ => return None,
            }
        }

        sent_at_ms.is_none_or(|time| Envelope::TIMES.contains(&time)).then_some(envelope)
    }

    /// Returns whether the records of a type are envelopes.
    pub fn is_type(type_no: TypeNo) -> bool {
        [Envelope::TYPE, Envelope::STAMPED_TYPE].contains(&type_no)
    }

    /// Returns the type of its record.
    pub fn type_no(&self) -> TypeNo {
        if self.stamp.is_some() { Envelope::STAMPED_TYPE } else { Envelope::TYPE }
    }

    /// Returns a record's value: the envelope's value, or all bytes of any other record. A tombstone's value is empty.
    pub fn value_of(type_no: TypeNo, bytes: &'a [u8]) -> &'a [u8] {
        Envelope::read(type_no, bytes).map_or(bytes, |envelope| envelope.value.unwrap_or_default())
    }

    /// Returns the value from which the table's row is built: the decoded one, if there is one.
    pub fn value_for_table(&self) -> Option<&'a [u8]> {
        self.decoded_value.or(self.value)
    }

    /// Like [`Envelope::value_of`], but prefers a decoded value.
    pub fn value_for_table_of(type_no: TypeNo, bytes: &'a [u8]) -> &'a [u8] {
        Envelope::read(type_no, bytes)
            .map_or(bytes, |envelope| envelope.value_for_table().unwrap_or_default())
    }

    /// Serializes the envelope, and appends it to `out`. Each part must be shorter than 4 GiB.
    pub fn write(&self, out: &mut Vec<u8>) {
        let encode_length = |part: Option<&[u8]>| {
            part.and_then(|part| u32::try_from(part.len()).ok()).unwrap_or(NULL_LENGTH).to_le_bytes()
        };

        out.extend_from_slice(self.value.unwrap_or_default());
        out.extend_from_slice(self.key.unwrap_or_default());
        for part in self.headers.iter().flat_map(|(name, value)| [Some(*name), *value]) {
            out.extend_from_slice(&encode_length(part));
            out.extend_from_slice(part.unwrap_or_default());
        }

        let value_tag = if self.keeps_sent_value { DECODED_AND_KEPT_VALUE } else { DECODED_VALUE };
        for (tag, json) in [(value_tag, self.decoded_value), (DECODED_KEY, self.decoded_key)] {
            if let Some(json) = json {
                out.extend_from_slice(&NULL_LENGTH.to_le_bytes());
                out.extend_from_slice(&u32::try_from(json.len() + 1).unwrap_or(NULL_LENGTH).to_le_bytes());
                out.push(tag);
                out.extend_from_slice(json);
            }
        }

        out.extend_from_slice(&self.sent_at_ms.unwrap_or(-1).to_le_bytes());
        out.extend_from_slice(&encode_length(self.value));
        out.extend_from_slice(&encode_length(self.key));
        if let Some(stamp) = self.stamp {
            out.extend_from_slice(&[0; Stamp::BYTES]);
            stamp.put_on(out);
        }
    }

    /// Formats a key or a header as a string. Bytes that are not plain text become `\x` and their hexadecimal digits.
    /// So does text that begins with `\x`, so that no two keys look the same.
    pub fn text_of(bytes: &[u8]) -> std::borrow::Cow<'_, str> {
        let is_plain = |text: &&str| {
            !text.starts_with(HEX_PREFIX)
                && !text.bytes().any(|byte| byte < b' ' && !b"\t\n\r".contains(&byte))
        };
        str::from_utf8(bytes)
            .ok()
            .filter(is_plain)
            .map_or_else(|| format!("{HEX_PREFIX}{}", hex::encode(bytes)).into(), Into::into)
    }
}

const HEX_PREFIX: &str = "\\x";

/// The inverse of [`Envelope::text_of`].
pub(crate) fn bytes_of(text: &str) -> Option<Vec<u8>> {
    text.strip_prefix(HEX_PREFIX).map_or_else(|| Some(text.into()), |digits| hex::decode(digits).ok())
}

/// Consumes a four-byte length from the start of `input`.
fn read_length(input: &mut &[u8]) -> Option<u32> {
    input.split_off(..4)?.try_into().ok().map(u32::from_le_bytes)
}

/// Consumes `len` bytes from the start of `input`, and stores them in `part`. Returns `None` if `input` is too short.
fn read_part<'a>(input: &mut &'a [u8], len: u32, part: &mut Option<&'a [u8]>) -> Option<()> {
    *part = if len == NULL_LENGTH { None } else { Some(input.split_off(..len as usize)?) };
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_whole_record_of_the_reserved_type_is_an_envelope() {
        let headers = vec![(&b"h"[..], Some(&b""[..])), (b"h", None)];
        let envelope = Envelope { value: Some(b"{}"), headers, sent_at_ms: Some(5), ..Envelope::default() };
        let mut bytes = Vec::new();
        envelope.write(&mut bytes);
        assert_eq!(
            bytes,
            b"{}\x01\0\0\0h\0\0\0\0\x01\0\0\0h\xff\xff\xff\xff\x05\0\0\0\0\0\0\0\x02\0\0\0\xff\xff\xff\xff"
        );
        assert_eq!(Envelope::read(Envelope::TYPE, &bytes), Some(envelope));
        assert_eq!(Envelope::value_of(TypeNo(0), &bytes), bytes);
        assert_eq!(Envelope::value_of(Envelope::TYPE, &bytes[1..]), &bytes[1..]);
    }

    #[test]
    fn a_key_is_text_unless_it_is_binary_or_looks_like_its_digits() {
        for (key, text) in [
            (&b"caf\xc3\xa9"[..], "café"),
            (b"\0\0\0\x07", "\\x00000007"),
            (b"\xff", "\\xff"),
            (b"\\xff", "\\x5c786666"),
        ] {
            assert_eq!((&*Envelope::text_of(key), bytes_of(text).as_deref()), (text, Some(key)));
        }
    }
}
