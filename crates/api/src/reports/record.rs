//! The JSON form of a log record.

use std::borrow::Cow;
use std::fmt;
use std::time::{Duration, UNIX_EPOCH};

use cli::text::timestamp::format_timestamp;
use rtrans::Record;
use sealer::Envelope;
use serde::Serialize;

/// A record as JSON. The payload is in `text` if it is UTF-8, and in `hex` otherwise.
#[derive(Debug, Serialize)]
pub struct RecordReport<'a> {
    id: u64,
    #[serde(rename = "type")]
    type_no: u32,
    #[serde(skip_serializing_if = "Option::is_none")]
    appended_at: Option<String>,
    bytes: usize,
    #[serde(skip_serializing_if = "Option::is_none")]
    text: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    hex: Option<Hex<'a>>,
    #[serde(flatten)]
    sent: Option<EnvelopeReport<'a>>,
}

/// The key, the headers and the timestamp that a Kafka producer sent with a value.
#[derive(Debug, Serialize)]
struct EnvelopeReport<'a> {
    key: Option<Cow<'a, str>>,
    headers: Vec<(Cow<'a, str>, Option<Cow<'a, str>>)>,
    sent_at: Option<String>,
    tombstone: bool,
}

impl<'a> From<Envelope<'a>> for EnvelopeReport<'a> {
    fn from(envelope: Envelope<'a>) -> EnvelopeReport<'a> {
        let headers = envelope
            .headers
            .iter()
            .map(|(name, value)| (Envelope::text_of(name), value.map(Envelope::text_of)));
        EnvelopeReport {
            key: envelope.key.map(Envelope::text_of),
            headers: headers.collect(),
            sent_at: envelope
                .sent_at_ms
                .map(|time| format_timestamp(UNIX_EPOCH + Duration::from_millis(time.unsigned_abs()))),
            tombstone: envelope.value.is_none(),
        }
    }
}

/// Serializes bytes as hex digits. Encodes them piece by piece, because a record may be large.
#[derive(Debug)]
struct Hex<'a>(&'a [u8]);

impl Serialize for Hex<'_> {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let pieces = self.0.chunks(1024);
        serializer.collect_str(&fmt::from_fn(|f| {
            pieces.clone().try_for_each(|piece| f.write_str(&hex::encode(piece)))
        }))
    }
}

pub fn report(record: &Record) -> RecordReport<'_> {
    let envelope = Envelope::read(record.type_no, &record.bytes);
    let bytes = envelope.as_ref().map_or(&*record.bytes, |envelope| envelope.value.unwrap_or_default());
    let text = std::str::from_utf8(bytes).ok();
    RecordReport {
        id: record.id.get(),
        type_no: record.type_no.0,
        appended_at: record.appended_at.map(format_timestamp),
        bytes: bytes.len(),
        text,
        hex: text.is_none().then_some(Hex(bytes)),
        sent: envelope.map(EnvelopeReport::from),
    }
}
