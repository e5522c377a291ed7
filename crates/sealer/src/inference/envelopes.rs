//! Converts the key, headers and timestamp that a Kafka producer sent with a value (its [`Envelope`]) to *cells*, the
//! values of a row's system columns, and back.

use std::fmt::Write;

use crate::inference::document::quoted;
use crate::values::envelope::{Envelope, bytes_of};
use crate::values::json::Json;
use crate::values::value::Cell;

pub(super) const MICROS_IN_MILLI: i64 = 1000;

/// Returns the cells of `_key`, `_headers`, `_sent_at` and `_tombstone`.
pub(super) fn cells<'a>(envelope: &Envelope<'a>) -> [Option<Cell<'a>>; 4] {
    [
        envelope.key.map(|key| Cell::Text(Envelope::text_of(key))),
        (!envelope.headers.is_empty()).then(|| Cell::Text(headers_as_json(envelope).into())),
        envelope.sent_at_ms.map(|time| Cell::Integer((time * MICROS_IN_MILLI).into())),
        Some(Cell::Bool(envelope.value.is_none())),
    ]
}

/// Splits a JSON object with Schema Registry framing into its schema id and its text. The framing is a zero byte and
/// a four-byte id. Returns `None` for any other value.
pub(super) fn unframed(value: &[u8]) -> Option<(u32, &[u8])> {
    let ([0, id @ ..], json) = value.split_first_chunk::<5>()? else { return None };
    let json_only = json.trim_ascii();
    (json_only.starts_with(b"{") && json_only.ends_with(b"}")).then_some((u32::from_be_bytes(*id), json))
}

/// Serializes the headers as a JSON object. A repeated header becomes a duplicate key.
fn headers_as_json(envelope: &Envelope<'_>) -> String {
    let text = |bytes| quoted(&Envelope::text_of(bytes));
    let mut json = String::new();
    for (name, value) in &envelope.headers {
        let separator = if json.is_empty() { '{' } else { ',' };
        let _cannot_fail =
            write!(json, "{separator}{}:{}", text(name), value.map_or_else(|| "null".to_owned(), text));
    }
    json + "}"
}

/// Serializes an envelope. Its key and headers come from the cells of `_key` and `_headers`, and everything else from
/// `partial_envelope`. Returns `None` for invalid cells.
pub(super) fn rebuilt(
    key: Option<&str>,
    headers: Option<&str>,
    partial_envelope: &Envelope<'_>,
) -> Option<Vec<u8>> {
    let key = match key {
        Some(key) => Some(bytes_of(key)?),
        None => None,
    };
    let Json::Map(entries) = Json::parse(headers.unwrap_or("{}").as_bytes()).ok()? else { return None };
    let header = |(name, value): &(std::borrow::Cow<'_, str>, Json<'_>)| match value {
        Json::Text(value) => Some((bytes_of(name)?, Some(bytes_of(value)?))),
        _ => Some((bytes_of(name)?, None)),
    };
    let headers = entries.iter().map(header).collect::<Option<Vec<_>>>()?;
    let headers = headers.iter().map(|(name, value)| (&name[..], value.as_deref())).collect();
    let mut bytes = Vec::new();
    Envelope { key: key.as_deref(), headers, ..*partial_envelope }.write(&mut bytes);
    Some(bytes)
}
