//! Writes records to stdout: as a table for people, as JSON, or as nothing but their bytes.

use std::borrow::Cow;
use std::fmt;
use std::io::{self, Write};
use std::time::{Duration, UNIX_EPOCH};

use rtrans::Record;
use sealer::Envelope;
use serde::Serialize;

use crate::args::OutputFormat;
use crate::args::log::PrintArguments;
use crate::exit::{Failure, Outcome};
use crate::output::{Stream, plain};
use crate::timestamp::show_time;

/// How many characters of a record the table shows.
const SHOWN_CHARS_MAX: usize = 120;

/// A record as JSON. Its bytes are text if they are UTF-8, and hex digits otherwise.
#[derive(Debug, Serialize)]
pub(crate) struct RecordReport<'a> {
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
    sent: Option<SentReport<'a>>,
}

/// The key, the headers and the time that a producer of Kafka has sent along with a value.
#[derive(Debug, Serialize)]
struct SentReport<'a> {
    key: Option<Cow<'a, str>>,
    headers: Vec<(Cow<'a, str>, Option<Cow<'a, str>>)>,
    sent_at: Option<String>,
    tombstone: bool,
}

impl<'a> From<Envelope<'a>> for SentReport<'a> {
    fn from(envelope: Envelope<'a>) -> SentReport<'a> {
        let headers = envelope
            .headers
            .iter()
            .map(|(name, value)| (Envelope::text_of(name), value.map(Envelope::text_of)));
        SentReport {
            key: envelope.key.map(Envelope::text_of),
            headers: headers.collect(),
            sent_at: envelope
                .sent_at_ms
                .map(|time| show_time(UNIX_EPOCH + Duration::from_millis(time.unsigned_abs()))),
            tombstone: envelope.value.is_none(),
        }
    }
}

/// Bytes as hex digits. They are converted while they are written, because a record may be large.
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

/// Returns the output for records. Fails if they are to be framed in a format that has no frames.
pub(crate) fn records_out(format: OutputFormat, print: PrintArguments) -> Outcome<Stream> {
    if print.framed && format != OutputFormat::Raw {
        return Err(Failure::usage("--framed is about bytes alone").hint("add -o raw"));
    }
    Ok(Stream::new(format))
}

/// Prints a record. `is_single` means that it alone was requested, by its id: in raw format, exactly its bytes
/// are written.
pub(crate) fn print_record(
    out: &mut Stream,
    record: &Record,
    print: PrintArguments,
    is_single: bool,
) -> Outcome<()> {
    let (id, bytes, is_raw) =
        (record.id, Envelope::value_of(record.type_no, &record.bytes), out.format == OutputFormat::Raw);
    if print.ids {
        return out.write(|| id.get(), |out, _| writeln!(out, "{id}"));
    }
    let text = |out: &mut dyn Write, is_first| {
        if is_raw {
            if print.framed {
                out.write_all(&u32::try_from(bytes.len()).map_err(io::Error::other)?.to_le_bytes())?;
            }
            out.write_all(bytes)?;
            return out.write_all(if is_single || print.framed { b"" } else { b"\n" });
        }
        if is_first {
            writeln!(out, "{:>10}  {:>10}  {:<27}  {:>8}  RECORD", "ID", "TYPE", "TIME", "BYTES")?;
        }
        let time = record.appended_at.map_or_else(|| "-".to_string(), show_time);
        let (id, type_no, len) = (id.get(), record.type_no.0, bytes.len());
        writeln!(out, "{id:>10}  {type_no:>10}  {time:<27}  {len:>8}  {}", shown(bytes))
    };
    out.write(|| report(record), text)
}

pub(crate) fn report(record: &Record) -> RecordReport<'_> {
    let envelope = Envelope::read(record.type_no, &record.bytes);
    let bytes = envelope.as_ref().map_or(&*record.bytes, |envelope| envelope.value.unwrap_or_default());
    let text = std::str::from_utf8(bytes).ok();
    RecordReport {
        id: record.id.get(),
        type_no: record.type_no.0,
        appended_at: record.appended_at.map(show_time),
        bytes: bytes.len(),
        text,
        hex: text.is_none().then_some(Hex(bytes)),
        sent: envelope.map(SentReport::from),
    }
}

/// Returns the beginning of a record as printable text.
fn shown(bytes: &[u8]) -> String {
    let head = bytes.get(..bytes.len().min(SHOWN_CHARS_MAX * 4)).unwrap_or_default();
    let text = String::from_utf8_lossy(head);
    let plain = plain(&text);
    let mut shown: String = plain.chars().take(SHOWN_CHARS_MAX).collect();
    if shown.len() < plain.len() || head.len() < bytes.len() {
        shown.push('…');
    }
    shown
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_record_is_cut_and_says_so() {
        assert_eq!(shown(b"short\n"), "short\\n");
        let long = shown(&[b'x'; 1000]);
        assert!(long.ends_with("x…") && long.chars().count() == SHOWN_CHARS_MAX + 1, "{long}");
    }
}
