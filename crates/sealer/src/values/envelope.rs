//! `Envelope`: a value with the key, the headers and the time that its producer has sent along. Pure.
//!
//! It is stored as one record of a reserved type, so relays, backups and digests need not know of it.
//! `docs/formats/streams.md` has the layout.

use std::ops::Range;

use rtrans::TypeNo;

/// The last bytes of such a record: its time, and the lengths of its value and its key.
const TRAILER_BYTES: usize = 16;

/// This length stands for null.
const NULL: u32 = u32::MAX;

/// A value with what its producer has sent along.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Envelope<'a> {
    /// The value. A record without one is a tombstone.
    pub value: Option<&'a [u8]>,
    /// The key.
    pub key: Option<&'a [u8]>,
    /// The headers in their order. A name may occur several times.
    pub headers: Vec<(&'a [u8], Option<&'a [u8]>)>,
    /// The producer's time, in milliseconds since 1970. It is within [`Envelope::TIMES`].
    pub sent_at_ms: Option<i64>,
}

impl<'a> Envelope<'a> {
    /// The type of the records that are envelopes.
    pub const TYPE: TypeNo = TypeNo(u32::from_be_bytes(*b"ENVL"));

    /// The times that an envelope can have: the years 1970 to 9999.
    pub const TIMES: Range<i64> = 0..253_402_300_800_000;

    /// Reads a record. Returns `None` if it is no envelope.
    pub fn read(type_no: TypeNo, bytes: &'a [u8]) -> Option<Envelope<'a>> {
        let (mut rest, trailer) =
            bytes.split_last_chunk::<TRAILER_BYTES>().filter(|_| type_no == Envelope::TYPE)?;
        let (time, mut lengths) = trailer.split_first_chunk()?;
        let sent_at_ms = Some(i64::from_le_bytes(*time)).filter(|time| *time != -1);
        let mut envelope = Envelope { sent_at_ms, ..Envelope::default() };
        take(&mut rest, length(&mut lengths)?, &mut envelope.value)?;
        take(&mut rest, length(&mut lengths)?, &mut envelope.key)?;
        while !rest.is_empty() {
            let mut header = [None; 2];
            for part in &mut header {
                let len = length(&mut rest)?;
                take(&mut rest, len, part)?;
            }
            envelope.headers.push((header[0]?, header[1]));
        }
        sent_at_ms.is_none_or(|time| Envelope::TIMES.contains(&time)).then_some(envelope)
    }

    /// Returns the value of a record: that in its envelope, or else all its bytes. That of a tombstone is empty.
    pub fn value_of(type_no: TypeNo, bytes: &'a [u8]) -> &'a [u8] {
        Envelope::read(type_no, bytes).map_or(bytes, |envelope| envelope.value.unwrap_or_default())
    }

    /// Adds the bytes of its record. Each of its parts must be shorter than 4 GiB.
    pub fn write(&self, out: &mut Vec<u8>) {
        let length = |part: Option<&[u8]>| {
            part.and_then(|part| u32::try_from(part.len()).ok()).unwrap_or(NULL).to_le_bytes()
        };
        out.extend_from_slice(self.value.unwrap_or_default());
        out.extend_from_slice(self.key.unwrap_or_default());
        for part in self.headers.iter().flat_map(|(name, value)| [Some(*name), *value]) {
            out.extend_from_slice(&length(part));
            out.extend_from_slice(part.unwrap_or_default());
        }
        out.extend_from_slice(&self.sent_at_ms.unwrap_or(-1).to_le_bytes());
        out.extend_from_slice(&length(self.value));
        out.extend_from_slice(&length(self.key));
    }

    /// Returns a key or a header as text. Bytes that are no plain text become `\x` and their hexadecimal digits. So does a
    /// text that begins like that, so no two keys look the same.
    pub fn text_of(bytes: &[u8]) -> std::borrow::Cow<'_, str> {
        let is_plain = |text: &&str| {
            !text.starts_with(HEX) && !text.bytes().any(|byte| byte < b' ' && !b"\t\n\r".contains(&byte))
        };
        str::from_utf8(bytes)
            .ok()
            .filter(is_plain)
            .map_or_else(|| format!("{HEX}{}", hex::encode(bytes)).into(), Into::into)
    }
}

const HEX: &str = "\\x";

/// Returns the bytes that [`Envelope::text_of`] has made this text of.
pub(crate) fn bytes_of(text: &str) -> Option<Vec<u8>> {
    text.strip_prefix(HEX).map_or_else(|| Some(text.into()), |digits| hex::decode(digits).ok())
}

fn length(from: &mut &[u8]) -> Option<u32> {
    from.split_off(..4)?.try_into().ok().map(u32::from_le_bytes)
}

fn take<'a>(from: &mut &'a [u8], len: u32, part: &mut Option<&'a [u8]>) -> Option<()> {
    *part = if len == NULL { None } else { Some(from.split_off(..len as usize)?) };
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_whole_record_of_the_reserved_type_is_an_envelope() {
        let headers = vec![(&b"h"[..], Some(&b""[..])), (b"h", None)];
        let envelope = Envelope { value: Some(b"{}"), key: None, headers, sent_at_ms: Some(5) };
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
