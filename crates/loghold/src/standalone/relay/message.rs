//! The NATS message format of a record: the payload is unchanged, and headers carry the type and a checksum.

use async_nats::HeaderMap;
use rtrans::TypeNo;

const TYPE: &str = "Loghold-Type";
const CRC: &str = "Loghold-Crc32";
const AFTER: &str = "Loghold-After";

/// Adds the header by which the first record of a timeline (writer epoch) names the previous record's timeline.
pub(crate) fn set_previous_timeline(headers: &mut HeaderMap, timeline: u64) {
    headers.insert(AFTER, timeline.to_string());
}

/// Reads the header that [`set_previous_timeline`] adds.
pub(crate) fn previous_timeline(headers: Option<&HeaderMap>) -> Option<u64> {
    headers?.get(AFTER)?.as_str().parse().ok()
}

/// Builds the headers of a record. The type header is omitted for the default type, 0.
pub(crate) fn headers(id: u64, type_no: TypeNo, bytes: &[u8]) -> HeaderMap {
    let mut headers = HeaderMap::new();
    headers.insert(CRC, format!("{:08x}", checksum(id, type_no, bytes)));
    if type_no.0 != 0 {
        headers.insert(TYPE, type_no.0.to_string());
    }
    headers
}

/// Verifies the checksum of a message, and returns the type of its record.
pub(crate) fn verify(id: u64, headers: Option<&HeaderMap>, bytes: &[u8]) -> Result<TypeNo, String> {
    let text =
        |name: &str| headers.and_then(|headers| headers.get(name)).map(|value| value.as_str().to_owned());
    let type_no =
        text(TYPE).map_or(Ok(0), |text| text.parse()).map_err(|_| "its type is not an integer".to_owned())?;
    let expected = text(CRC).and_then(|text| u32::from_str_radix(&text, 16).ok());
    match expected {
        None => Err("it has no checksum, and was sent by another program".to_owned()),
        Some(expected) if expected == checksum(id, TypeNo(type_no), bytes) => Ok(TypeNo(type_no)),
        Some(_) => Err("checksum mismatch".to_owned()),
    }
}

fn checksum(id: u64, type_no: TypeNo, bytes: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&id.to_le_bytes());
    hasher.update(&type_no.0.to_le_bytes());
    hasher.update(bytes);
    hasher.finalize()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_is_believed_under_its_own_id_and_as_it_was_sent() {
        for type_no in [TypeNo(0), TypeNo(7), TypeNo(u32::MAX)] {
            let headers = headers(5, type_no, b"bytes");
            assert_eq!(verify(5, Some(&headers), b"bytes"), Ok(type_no));
            assert!(verify(6, Some(&headers), b"bytes").is_err());
            assert!(verify(5, Some(&headers), b"bytez").is_err());
        }
        assert!(verify(5, None, b"bytes").unwrap_err().contains("another program"));
    }
}
