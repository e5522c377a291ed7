//! Helps inference with records that are not valid JSON: it repairs invalid characters, and tells lines of text from
//! binary data.
//!
//! Dropping a column cuts its values out of a record with *splices*, which replace byte ranges. They are found in
//! repaired or unescaped text, so this module also translates their offsets back to the original bytes.

use std::borrow::Cow;

use text_fields::Splice;

use crate::inference::document::{PARSED_BYTES_MAX, parse};
use crate::inference::record_limits::VALUES_MAX;
use crate::values::json::Json;

/// A record is binary if more than one in this many of its bytes is a control character.
const CONTROLS_ONE_IN: usize = 16;

/// Replaces invalid UTF-8 and escaped lone surrogates by U+FFFD. Returns `None` if the record has neither, or cannot
/// be JSON anyway.
pub(super) fn repaired(record: &[u8]) -> Option<Vec<u8>> {
    let start = record.strip_prefix(b"\xef\xbb\xbf").unwrap_or(record).trim_ascii_start();
    if record.len() > PARSED_BYTES_MAX || !matches!(start.first(), Some(b'{' | b'[' | b'"')) {
        return None;
    }
    let mut bytes = String::from_utf8_lossy(record).into_owned().into_bytes();
    let mut position = 0;
    while let Some(distance) = bytes.get(position..).and_then(|rest| memchr::memchr(b'\\', rest)) {
        position += distance;
        // Skip a surrogate pair, replace a lone surrogate, and skip any other backslash with the byte after it.
        position += match (escaped_code_unit(&bytes, position), escaped_code_unit(&bytes, position + 6)) {
            (Some(0xd800..=0xdbff), Some(0xdc00..=0xdfff)) => 12,
            (Some(0xd800..=0xdfff), _) => {
                bytes.get_mut(position..position + 6)?.copy_from_slice(br"\ufffd");
                6
            }
            _ => 2,
        };
    }
    (bytes != record).then_some(bytes)
}

/// Returns the UTF-16 code unit of an escape such as `\ud83d`, if one begins at `position`.
fn escaped_code_unit(bytes: &[u8], position: usize) -> Option<u32> {
    let digits = bytes.get(position..position + 6)?.strip_prefix(br"\u")?;
    digits.iter().try_fold(0, |unit, digit| Some(unit * 16 + char::from(*digit).to_digit(16)?))
}

/// Translates splice offsets from the output of [`repaired`] or [`as_text`] back to the original record.
pub(super) fn relocate_to_record(splices: &mut [Splice], record: &[u8]) {
    // Each piece is a pair of lengths: in the repaired text, and in the record.
    let pieces = record.utf8_chunks().flat_map(|chunk| {
        let valid_len = chunk.valid().len();
        let invalid_len = chunk.invalid().len();
        [
            (valid_len, valid_len),
            (if invalid_len == 0 { 0 } else { char::REPLACEMENT_CHARACTER.len_utf8() }, invalid_len),
        ]
    });
    Splice::relocate(splices, 0, pieces);
}

/// Translates splice offsets from an unescaped string to a JSON document, in which the string's literal `quoted`
/// begins at `start`.
pub(super) fn relocate_to_json(splices: &mut [Splice], start: usize, quoted: &str) {
    // The closure returns the lengths of one escape: unescaped, and as written.
    Splice::relocate_escaped(splices, start + 1, quoted.split_at(1).1, |escape| {
        match escaped_code_unit(escape.as_bytes(), 0).map(char::from_u32) {
            Some(Some(character)) => (character.len_utf8(), 6),
            // A surrogate pair.
            Some(None) => (4, 12),
            None => (1, 2),
        }
    });
}

/// Returns a record as text, unless it is empty, too long or binary. The text is owned only if invalid UTF-8 had to
/// be replaced by U+FFFD.
pub(super) fn as_text(record: &[u8]) -> Option<Cow<'_, str>> {
    // Log lines contain tabs and ANSI colour escapes.
    let controls = record.iter().filter(|byte| **byte < b' ' && !b"\t\n\r\x1b".contains(byte)).count();
    ((1..=PARSED_BYTES_MAX).contains(&record.len()) && controls <= record.len() / CONTROLS_ONE_IN).then(
        || simdutf8::basic::from_utf8(record).map_or_else(|_| String::from_utf8_lossy(record), Cow::Borrowed),
    )
}

/// Returns whether a record's value may be a line of text: it is not a JSON object or array, and has no Schema
/// Registry framing. [`as_text`] then rules out binary data. `json` is the parsed value, if it is JSON.
pub(super) fn may_be_line(value: &[u8], json: Option<&Json<'_>>, has_envelope: bool) -> bool {
    !(matches!(json, Some(Json::Map(_) | Json::List(_) | Json::Unparsed(_)))
        || (has_envelope && is_framed(value)))
}

/// Returns whether inference would consider this value as a line of text, rather than as a JSON object or array.
pub(super) fn is_line(value: &[u8], has_envelope: bool) -> bool {
    let parsed = parse(value, VALUES_MAX);
    let repaired_json = if parsed.is_none() { repaired(value) } else { None };
    let parsed = parsed.or_else(|| parse(repaired_json.as_ref()?, VALUES_MAX));
    may_be_line(value, parsed.as_ref().map(|(json, _)| json), has_envelope)
}

/// Returns whether a value begins with Schema Registry framing: a zero byte and a four-byte schema id.
pub(super) fn is_framed(value: &[u8]) -> bool {
    matches!(value, [0, _, _, _, _, ..])
}

/// Returns whether a text begins as a JSON object does, so that its sender expects columns.
pub(super) fn is_meant_as_json(text: &str) -> bool {
    text.trim_start().strip_prefix('{').is_some_and(|rest| rest.trim_start().starts_with('"'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_is_no_character_is_replaced() {
        let given = br#"["\ud83d\ude00 \\ud83d","\ud83d\ud83d\ude00","\uDE00\ud83d\n"]"#;
        let wanted = br#"["\ud83d\ude00 \\ud83d","\ufffd\ud83d\ude00","\ufffd\ufffd\n"]"#;
        assert_eq!(repaired(given).as_deref(), Some(&wanted[..]));
        assert_eq!(
            repaired(b"\"caf\xe9 \xf0\x9f\x98\"").as_deref(),
            Some("\"caf\u{fffd} \u{fffd}\"".as_bytes())
        );
        assert_eq!([repaired(wanted), repaired(b"\"\\")], [None, None]);
    }
}
