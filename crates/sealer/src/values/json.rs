//! `Json`: the zero-copy parser for the JSON payloads of records, from which rows are built. It accepts the same
//! documents as `serde_json`, but borrows keys and strings from the payload, and keeps numbers as they are written.
//!
//! It can keep only some top-level keys (a *projection*). Its *lenient* mode also accepts `NaN`, `Infinity` and numbers
//! beyond the range of a double, and can leave large arrays and objects unparsed to limit its memory.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;

use serde::de::Error;

use crate::values::json_path::{Keys, index_of};

/// A JSON value. Strings without escapes are borrowed from the payload.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Json<'a> {
    Null,
    Bool(bool),
    /// An integer that fits into 64 bits, signed or unsigned.
    Integer(i128),
    /// Any other number, as it is written.
    Decimal(&'a str),
    Text(Cow<'a, str>),
    List(Vec<Json<'a>>),
    /// An object, with all entries in their original order. If a key occurs twice, the last value counts.
    Map(Vec<(Cow<'a, str>, Json<'a>)>),
    /// A projection of an object: its values for these keys, with null for a missing key. With
    /// [`Keys::TheseAndNames`], the names of its other keys follow as strings.
    Fields(&'a [String], Vec<Json<'a>>),
    /// An array or an object that exceeds the [`Limits`], and so stays unparsed, as compact JSON text.
    Unparsed(Box<str>),
}

/// Limits how many values of a document are parsed into a tree. A value of two bytes may need eighty bytes in memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Limits {
    /// The values within arrays, at any depth. The outermost array that exceeds this limit stays [`Json::Unparsed`].
    pub(crate) in_lists: usize,
    /// The values within nested objects outside arrays. The object that exceeds this limit stays [`Json::Unparsed`].
    pub(crate) in_objects: usize,
    /// The top-level keys. A document with more is rejected.
    pub(crate) at_top: usize,
}

impl Limits {
    pub(crate) const NONE: Limits =
        Limits { in_lists: usize::MAX, in_objects: usize::MAX, at_top: usize::MAX };
}

impl<'a> Json<'a> {
    /// Parses a document. A byte-order mark at its beginning is ignored.
    pub(crate) fn parse(bytes: &'a [u8]) -> Result<Json<'a>, serde_json::Error> {
        Json::parse_keys(bytes, &Keys::All)
    }

    /// Like `parse`, but keeps only these keys of an object. The rest of the document is still validated.
    pub(crate) fn parse_keys(bytes: &'a [u8], keys: &'a Keys) -> Result<Json<'a>, serde_json::Error> {
        let bytes = bytes.strip_prefix(b"\xef\xbb\xbf").unwrap_or(bytes);
        let document = simdutf8::basic::from_utf8(bytes).ok().and_then(|text| scan(text, keys));
        document.ok_or_else(|| parse_error(bytes))
    }

    /// Like `parse`, but accepts numbers of any size, and `NaN` and `Infinity`, which Python and JavaScript write.
    /// These two become null. Also returns whether one of them occurred.
    pub(crate) fn parse_leniently(bytes: &'a [u8], limits: Limits) -> Option<(Json<'a>, bool)> {
        let text = simdutf8::basic::from_utf8(bytes.strip_prefix(b"\xef\xbb\xbf").unwrap_or(bytes)).ok()?;
        let mut scan = Scanner { remaining: limits, ..Scanner::lenient(text) };
        let mut document = Json::Null;
        let (first, at) = scan.next_token(0)?;
        let end = scan.value(first, at, Some(&mut document))?;
        scan.next_token(end).is_none().then_some((document, scan.has_non_finite?))
    }

    /// Parses the string, number or boolean that starts at the byte index `at`. Also returns the index after it.
    pub(crate) fn scalar_at(text: &'a str, at: usize) -> Option<(Json<'a>, usize)> {
        let mut scan = Scanner::lenient(text);
        let mut value = Json::Null;
        let first = scan.byte(at).filter(|first| !matches!(first, b'{' | b'['))?;
        let end = scan.value(first, at + 1, Some(&mut value))?;
        (value != Json::Null).then_some((value, end))
    }

    /// Calls `each` with every key of an object and the unparsed text of its value. Returns `None` if `text` is not
    /// an object.
    pub(crate) fn each_entry(text: &'a str, mut each: impl FnMut(Cow<'a, str>, &'a str)) -> Option<()> {
        let mut scan = Scanner::lenient(text);
        let (b'{', at) = scan.next_token(0)? else { return None };
        let entry = |scan: &mut Scanner<'a>, first, at| {
            let (key, first, at) = scan.key(first, at)?;
            let end = scan.value(first, at, None)?;
            each(key, text.get(at - 1..end)?);
            Some(end)
        };
        scan.items(at, b'}', entry).map(drop)
    }

    /// Like [`Json::each_entry`], for the items of a list.
    pub(crate) fn each_item(text: &'a str, mut each: impl FnMut(&'a str)) -> Option<()> {
        let mut scan = Scanner::lenient(text);
        let (b'[', at) = scan.next_token(0)? else { return None };
        let item = |scan: &mut Scanner<'a>, first, at| {
            let end = scan.value(first, at, None)?;
            each(text.get(at - 1..end)?);
            Some(end)
        };
        scan.items(at, b']', item).map(drop)
    }

    /// Returns a string, an integer or a boolean as the string by which a plan's filters compare it.
    pub(crate) fn comparison_text(&self) -> Option<Cow<'_, str>> {
        match self {
            Json::Text(text) => Some(Cow::Borrowed(text)),
            Json::Integer(_) | Json::Bool(_) => Some(self.to_string().into()),
            _ => None,
        }
    }

    /// Returns the value if it is a string.
    pub(crate) fn text(&self) -> Option<&str> {
        match self {
            Json::Text(text) => Some(text),
            _ => None,
        }
    }
}

/// Writes compact JSON, with sorted, deduplicated keys, and with numbers as they were written.
impl fmt::Display for Json<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Json::Null => f.write_str("null"),
            Json::Bool(is_true) => is_true.fmt(f),
            Json::Integer(number) => number.fmt(f),
            Json::Decimal(text) => f.write_str(text),
            Json::Unparsed(text) => f.write_str(text),
            Json::Text(text) => write_text(f, text),
            Json::List(list) => {
                f.write_str("[")?;
                for (index, value) in list.iter().enumerate() {
                    f.write_str(if index == 0 { "" } else { "," })?;
                    value.fmt(f)?;
                }
                f.write_str("]")
            }
            // If a key occurs twice, the last one counts.
            Json::Map(map) => write_object(f, map.iter().map(|(key, value)| (&**key, value)).collect()),
            Json::Fields(keys, values) => {
                write_object(f, keys.iter().map(String::as_str).zip(values).collect())
            }
        }
    }
}

fn write_object(f: &mut fmt::Formatter<'_>, object: BTreeMap<&str, &Json<'_>>) -> fmt::Result {
    f.write_str("{")?;
    for (index, (key, value)) in object.into_iter().enumerate() {
        f.write_str(if index == 0 { "" } else { "," })?;
        write_text(f, key)?;
        write!(f, ":{value}")?;
    }
    f.write_str("}")
}

fn write_text(f: &mut fmt::Formatter<'_>, text: &str) -> fmt::Result {
    // Serializing a string cannot fail.
    f.write_str(&serde_json::to_string(text).map_err(|_| fmt::Error)?)
}

/// Parses invalid JSON again with `serde_json`, to get an error message. This is rare, so its cost does not matter.
fn parse_error(bytes: &[u8]) -> serde_json::Error {
    let result = serde_json::from_slice::<serde_json::Value>(bytes);
    result.err().unwrap_or_else(|| serde_json::Error::custom("it is not read as JSON"))
}

/// The nesting depth at which a document is rejected, as in `serde_json`.
const DEPTH_MAX: u8 = 128;
/// A number of at most this length, without an exponent, is always within the range of an `f64`.
const SHORT_NUMBER_BYTES: usize = 300;
/// In a longer document, the vectors of lists and objects are shrunk to fit.
const LONG_DOCUMENT_BYTES: usize = 64 << 10;
/// The capacity reserved for the names of an object's other keys, because growing the vector would copy all its values.
const NAMES_CAPACITY: usize = 4;

/// Parses a document in one pass, and keeps only these keys if it is an object. Other values are only validated.
/// Returns `None` if the text is not JSON.
fn scan<'a>(text: &'a str, keys: &'a Keys) -> Option<Json<'a>> {
    let mut scan = Scanner { has_non_finite: None, ..Scanner::lenient(text) };
    let mut document = Json::Null;
    let end = match (scan.next_token(0)?, keys) {
        ((b'{', at), Keys::These(_) | Keys::TheseAndNames(_)) => scan.fields(at, keys, &mut document)?,
        ((first, at), _) => scan.value(first, at, Some(&mut document))?,
    };
    scan.next_token(end).is_none().then_some(document)
}

/// A recursive-descent parser.
///
/// The methods that are named after a part of JSON start at the byte index `at`, and return the index after that part,
/// or `None` if it is invalid. If they get a byte `first`, the caller has consumed it, and `at` is the index after it.
///
/// Values are written to `target`, because returning them would cost as much as parsing them. Without a target, a value
/// is validated and skipped.
struct Scanner<'a> {
    text: &'a str,
    /// The number of open lists and objects.
    depth: u8,
    /// The last string with its escapes resolved, or `None` if it had no escapes.
    unescaped: Option<String>,
    /// Whether `NaN` or `Infinity` was found. `None` in a strict scan, which rejects them.
    has_non_finite: Option<bool>,
    /// How many more values may be built.
    remaining: Limits,
    /// Whether the scan of an array or an object has just failed because `remaining` was used up.
    is_over_limit: bool,
    /// Whether the current value is within an array, at any depth.
    is_in_list: bool,
}

impl<'a> Scanner<'a> {
    fn lenient(text: &'a str) -> Scanner<'a> {
        let unescaped = None;
        let has_non_finite = Some(false);
        let remaining = Limits::NONE;
        Scanner {
            text,
            depth: 0,
            unescaped,
            has_non_finite,
            remaining,
            is_over_limit: false,
            is_in_list: false,
        }
    }

    /// Counts a value against the limits, before it is built. Returns `None` if its limit is used up.
    #[inline]
    fn count_value(&mut self) -> Option<()> {
        let Limits { in_lists, in_objects, at_top } = &mut self.remaining;
        let limit = match (self.is_in_list, self.depth) {
            (true, _) => in_lists,
            (false, 1) => at_top,
            (false, _) => in_objects,
        };
        self.is_over_limit = *limit == 0;
        limit.checked_sub(1).map(|decremented| *limit = decremented)
    }

    /// Parses an array or an object outside any array. If it exceeds the limits, it is scanned again, and stays
    /// unparsed.
    fn container_within_limits(&mut self, first: u8, at: usize, target: &mut Json<'a>) -> Option<usize> {
        let remaining = self.remaining;
        let depth = self.depth;
        self.is_in_list = first == b'[';
        let parsed_end =
            if first == b'[' { self.list(at, Some(target)) } else { self.object(at, Some(target)) };
        self.is_in_list = false;
        // Only a failure for exceeding a limit is retried, and not for the top-level object, which is rejected.
        if parsed_end.is_some() || !std::mem::take(&mut self.is_over_limit) || (depth == 0 && first == b'{') {
            return parsed_end;
        }

        self.remaining = remaining;
        self.depth = depth;
        let end = self.value(first, at, None)?;
        *target = Json::Unparsed(compacted(self.text.get(at - 1..end)?).into());
        Some(end)
    }

    fn byte(&self, at: usize) -> Option<u8> {
        self.text.as_bytes().get(at).copied()
    }

    /// Returns the next byte that is not whitespace, and the index after it.
    fn next_token(&self, mut at: usize) -> Option<(u8, usize)> {
        loop {
            let byte = self.byte(at)?;
            at += 1;
            if !matches!(byte, b' ' | b'\t' | b'\n' | b'\r') {
                return Some((byte, at));
            }
        }
    }

    /// Reads a value whose first byte was read already.
    fn value(&mut self, first: u8, at: usize, target: Option<&mut Json<'a>>) -> Option<usize> {
        match first {
            b'"' => {
                let end = self.text_end(at)?;
                let text = self.take_string(at, end)?;
                put(target, Json::Text(text));
                Some(end + 1)
            }
            b'-' if self.byte(at) == Some(b'I') => self.non_finite("Infinity", at, target),
            b'-' | b'0'..=b'9' => self.number(at - 1, target),
            b'N' => self.non_finite("aN", at, target),
            b'I' => self.non_finite("nfinity", at, target),
            b'{' | b'[' if !self.is_in_list && target.is_some() => {
                self.container_within_limits(first, at, target?)
            }
            b'{' => self.object(at, target),
            b'[' => self.list(at, target),
            b't' => self.word("rue", at, Json::Bool(true), target),
            b'f' => self.word("alse", at, Json::Bool(false), target),
            b'n' => self.word("ull", at, Json::Null, target),
            _ => None,
        }
    }

    /// Reads `rest`, the letters of a literal such as `true` after its first one, and stores `value`.
    fn word(&self, rest: &str, at: usize, value: Json<'a>, target: Option<&mut Json<'a>>) -> Option<usize> {
        let is_match = self.text.get(at..)?.starts_with(rest);
        put(target, value);
        is_match.then_some(at + rest.len())
    }

    /// Reads `NaN` or `Infinity` as null. Fails in a strict scan.
    fn non_finite(&mut self, rest: &str, at: usize, target: Option<&mut Json<'a>>) -> Option<usize> {
        *self.has_non_finite.as_mut()? = true;
        self.word(rest, at, Json::Null, target)
    }

    fn object(&mut self, at: usize, target: Option<&mut Json<'a>>) -> Option<usize> {
        let mut object = Vec::new();
        let end = self.items(at, b'}', |scan, first, at| {
            let (key, first, at) = scan.key(first, at)?;
            if target.is_none() {
                return scan.value(first, at, None);
            }
            scan.count_value()?;
            scan.value(first, at, Some(&mut object.push_mut((key, Json::Null)).1))
        })?;
        self.shrink(&mut object);
        put(target, Json::Map(object));
        Some(end)
    }

    /// Reads an object, and keeps only the values of these keys.
    fn fields(&mut self, at: usize, keys: &'a Keys, document: &mut Json<'a>) -> Option<usize> {
        let wants_names = matches!(keys, Keys::TheseAndNames(_));
        let keys = keys.named();
        let mut values = Vec::with_capacity(keys.len() + usize::from(wants_names) * NAMES_CAPACITY);
        let mut search_start = 0;
        values.resize_with(keys.len(), || Json::Null);

        let end = self.items(at, b'}', |scan, first, at| {
            let (key, first, at) = scan.key(first, at)?;
            let index = index_of(keys, &key, &mut search_start);
            // A value that starts with `n` is null, and its key is not reported.
            if index.is_none() && wants_names && first != b'n' {
                values.push(Json::Text(key));
            }
            scan.value(first, at, index.and_then(|index| values.get_mut(index)))
        })?;

        *document = Json::Fields(keys, values);
        Some(end)
    }

    /// Reads a key whose first byte was read already, and the first byte of its value.
    #[expect(clippy::inline_always, reason = "what it returns would be moved in memory")]
    #[inline(always)]
    fn key(&mut self, first: u8, at: usize) -> Option<(Cow<'a, str>, u8, usize)> {
        let end = if first == b'"' { self.text_end(at)? } else { return None };
        let key = self.take_string(at, end)?;
        let (b':', at) = self.next_token(end + 1)? else { return None };
        let (first, at) = self.next_token(at)?;
        Some((key, first, at))
    }

    fn list(&mut self, at: usize, target: Option<&mut Json<'a>>) -> Option<usize> {
        let mut list = Vec::new();
        let end = self.items(at, b']', |scan, first, at| {
            if target.is_none() {
                return scan.value(first, at, None);
            }
            scan.count_value()?;
            scan.value(first, at, Some(list.push_mut(Json::Null)))
        })?;
        self.shrink(&mut list);
        put(target, Json::List(list));
        Some(end)
    }

    /// Frees spare capacity in a long document. A vector allocates at least four items, and such a document may have
    /// very many lists or objects with a single one.
    fn shrink<T>(&self, items: &mut Vec<T>) {
        if self.text.len() > LONG_DOCUMENT_BYTES {
            items.shrink_to_fit();
        }
    }

    /// Reads the comma-separated items of a list or an object, through its closing bracket.
    fn items(
        &mut self,
        at: usize,
        closing_bracket: u8,
        mut read_item: impl FnMut(&mut Scanner<'a>, u8, usize) -> Option<usize>,
    ) -> Option<usize> {
        self.depth += 1;
        let (mut first, mut at) = self.next_token(at)?;
        if self.depth == DEPTH_MAX {
            return None;
        }

        while first != closing_bracket {
            at = read_item(self, first, at)?;
            (first, at) = self.next_token(at)?;
            if first == b',' {
                (first, at) = self.next_token(at).filter(|(first, _)| *first != closing_bracket)?;
            } else if first != closing_bracket {
                return None;
            }
        }

        self.depth -= 1;
        Some(at)
    }

    fn number(&self, start: usize, target: Option<&mut Json<'a>>) -> Option<usize> {
        let digits_start = if self.byte(start) == Some(b'-') { start + 1 } else { start };
        // No digit may follow a leading zero. If there is one, the caller rejects it.
        let integer_end =
            if self.byte(digits_start) == Some(b'0') { digits_start + 1 } else { self.digits(digits_start)? };
        let mut end = integer_end;
        if self.byte(end) == Some(b'.') {
            end = self.digits(end + 1)?;
        }
        let mut has_exponent = false;
        if let Some(b'e' | b'E') = self.byte(end) {
            has_exponent = true;
            let is_signed = matches!(self.byte(end + 1), Some(b'+' | b'-'));
            end = self.digits(if is_signed { end + 2 } else { end + 1 })?;
        }
        let text = self.text.get(start..end)?;
        // A strict scan rejects numbers beyond the range of a double, as `serde_json` does.
        if (has_exponent || text.len() > SHORT_NUMBER_BYTES) && self.has_non_finite.is_none() {
            serde_json::from_str::<f64>(text).ok()?;
        }
        if let Some(target) = target {
            let integer = (end == integer_end).then(|| integer(text)).flatten();
            *target = integer.map_or(Json::Decimal(text), Json::Integer);
        }
        Some(end)
    }

    /// Reads one or more digits.
    fn digits(&self, at: usize) -> Option<usize> {
        let rest = self.text.as_bytes().get(at..)?;
        let count = rest.iter().position(|byte| !byte.is_ascii_digit()).unwrap_or(rest.len());
        (count > 0).then_some(at + count)
    }

    /// Returns the index of the quote that ends a string.
    #[expect(clippy::inline_always, reason = "each call of it would take as long as most texts")]
    #[inline(always)]
    fn text_end(&mut self, start: usize) -> Option<usize> {
        let end = start + find_special(self.text.as_bytes().get(start..)?)?;
        if self.byte(end) == Some(b'"') { Some(end) } else { self.escaped_text_end(start, end) }
    }

    /// The slow path of `text_end`, which continues at the special byte at `end`. Sets `unescaped`.
    #[cold]
    fn escaped_text_end(&mut self, start: usize, mut end: usize) -> Option<usize> {
        while self.byte(end)? == b'\\' {
            // The escaped character may be a quote, so it is skipped.
            end += 2;
            end += find_special(self.text.as_bytes().get(end..)?)?;
        }
        self.unescaped = Some(serde_json::from_str(self.text.get(start - 1..=end)?).ok()?);
        Some(end)
    }

    /// Returns the string that was just scanned, with its escapes resolved.
    fn take_string(&mut self, start: usize, end: usize) -> Option<Cow<'a, str>> {
        match self.unescaped.take() {
            Some(text) => Some(Cow::Owned(text)),
            None => self.text.get(start..end).map(Cow::Borrowed),
        }
    }
}

/// Removes the whitespace from valid JSON, and replaces `NaN` and `Infinity` by null.
fn compacted(mut rest: &str) -> String {
    let mut text = String::with_capacity(rest.len());
    while let Some(at) = rest.find(['"', ' ', '\t', '\n', '\r', 'N', 'I']) {
        let (plain_text, tail) = rest.split_at(at);
        text.push_str(plain_text);
        let (output, consumed_len) = match tail.as_bytes().first() {
            Some(b'"') => {
                let mut end = 1;
                while let Some(byte) = tail.as_bytes().get(end).filter(|byte| **byte != b'"') {
                    end += 1 + usize::from(*byte == b'\\');
                }
                (tail.get(..=end).unwrap_or(tail), end + 1)
            }
            Some(b'N') => ("null", "NaN".len()),
            Some(b'I') => {
                // `-Infinity` loses its sign, which has been copied already.
                text.truncate(text.trim_end_matches('-').len());
                ("null", "Infinity".len())
            }
            _ => ("", 1),
        };
        text.push_str(output);
        rest = tail.get(consumed_len..).unwrap_or_default();
    }
    text + rest
}

#[inline]
fn put<'a>(target: Option<&mut Json<'a>>, value: Json<'a>) {
    if let Some(target) = target {
        *target = value;
    }
}

/// Parses an integer that fits into 64 bits, signed or unsigned. `-0` is rejected, because it would lose its sign.
fn integer(text: &str) -> Option<i128> {
    let signed = text.parse::<i64>().map(i128::from);
    signed.or_else(|_| text.parse::<u64>().map(i128::from)).ok().filter(|_| text != "-0")
}

/// Returns the index of the first quote, backslash or control character. Examines eight bytes at a time.
#[inline]
pub(crate) fn find_special(bytes: &[u8]) -> Option<usize> {
    const fn repeated(byte: u8) -> u64 {
        u64::from_le_bytes([byte; 8])
    }
    let (words, rest) = bytes.as_chunks::<8>();
    for (index, word) in words.iter().enumerate() {
        let word = u64::from_le_bytes(*word);
        let quotes = (word ^ repeated(b'"')).wrapping_sub(repeated(1));
        let backslashes = (word ^ repeated(b'\\')).wrapping_sub(repeated(1));
        let controls = word.wrapping_sub(repeated(b' '));
        // The subtractions set the high bit of each byte that matches. After the first match they may set
        // others as well, so only the first one counts.
        let match_bits = (quotes | backslashes | controls) & !word & repeated(0x80);
        if match_bits != 0 {
            return Some(index * 8 + match_bits.trailing_zeros() as usize / 8);
        }
    }

    let index_in_rest = rest.iter().position(|byte| matches!(byte, b'"' | b'\\' | ..b' '))?;
    Some(words.len() * 8 + index_in_rest)
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use host::sim::Random;
    use serde_json::Value;

    use super::*;
    use crate::values::json_path::JsonPath;

    /// Returns the results of our parser and of `serde_json`.
    fn both(bytes: &[u8]) -> (Option<Value>, Option<Value>) {
        let ours = Json::parse(bytes).ok().map(|json| serde_json::from_str(&json.to_string()).unwrap());
        (ours, serde_json::from_slice(bytes).ok())
    }

    #[test]
    fn numbers_come_out_as_they_were_written() {
        for text in [
            r#"{"a":[1,25000000000000000123,"1\\\"2,3",{"b":-0.10}],"c":1e5,"d":91001.70563155565}"#,
            "-340282366920938463463374607431768211455",
            "[]",
        ] {
            assert_eq!(Json::parse(text.as_bytes()).unwrap().to_string(), text);
        }
        let marked = Json::parse(b"\xef\xbb\xbf{\"b\": 1.50, \"a\": 2, \"b\": 3}").unwrap();
        assert_eq!(marked.to_string(), r#"{"a":2,"b":3}"#);
    }

    #[test]
    fn every_document_is_read_as_serde_json_reads_it() {
        let deep = |depth: usize| format!("{}{}", "[".repeat(depth), "]".repeat(depth)).into_bytes();
        let texts: [&[u8]; 20] = [
            b"null",
            b" {\"b\":1, \"a\":[true,false,null,-1,1.5,1e300]} ",
            b"{\"a\":1,\"b\":2,\"a\":{\"c\":\"x\"}}",
            br#"{"a\u0062\n":"\u00e9\t","\ud83d\ude00":"x"}"#,
            b"{\"a\":\"\\ud800\"}",
            b"{\"a\":\"\xff\"}",
            b"{\"\xff\":1}",
            b"18446744073709551615",
            b"-9223372036854775808",
            b"18446744073709551616",
            b"1e999",
            b"-0",
            b"01",
            b"{\"a\":1,}",
            b"{} x",
            b"{1:2}",
            b"\"a\nb\"",
            b"",
            b"nul",
            b"{\"$serde_json::private::Number\":\"1\"}",
        ];
        for bytes in texts {
            let (found, expected) = both(bytes);
            assert_eq!(found, expected, "{}", String::from_utf8_lossy(bytes));
        }
        for depth in [126, 127, 128, 129, 100_000] {
            let (found, expected) = both(&deep(depth));
            assert_eq!(found.is_some(), expected.is_some(), "{depth} levels");
        }
    }

    #[test]
    fn texts_and_keys_without_escapes_are_not_copied() {
        let Ok(Json::Map(map)) = Json::parse(br#"{"a":"b","c":"\n"}"#) else { panic!("a map") };
        let [(a, Json::Text(b)), (_, Json::Text(c))] = map.as_slice() else { panic!("two texts") };
        assert_matches!((a, b, c), (Cow::Borrowed("a"), Cow::Borrowed("b"), Cow::Owned(_)));
    }

    const WORDS: [&str; 16] = [
        "null",
        "true",
        "false",
        "0",
        "-0",
        "-12",
        "18446744073709551615",
        "-9223372036854775809",
        "1.50",
        "2e-3",
        "-1E+400",
        r#""""#,
        r#""a text that is no short one, \"é\" 🚢""#,
        r#""\u00e9\ud83d\ude00\\""#,
        r#""\ud800""#,
        "\"\t\"",
    ];
    const PATHS: [&str; 8] = ["a", "b", "a.b", "a.b.0", "b.1", "b.a.a", "é", "0.a"];

    /// Writes a random document, in which some value may be broken.
    fn write(text: &mut String, dice: &mut Random, depth: u64) {
        let blank = ["", "", "", " ", "\n\t\r "][usize::try_from(dice.below(5)).unwrap()];
        text.push_str(blank);
        let kind = dice.below(if depth == 0 { 3 } else { 6 + depth });
        let items = if kind < 2 { 0 } else { dice.below(5) };
        if kind == 2 || kind > 4 {
            text.push('{');
            for item in 0..items {
                text.push_str(if item == 0 { "" } else { "," });
                text.push_str(
                    [r#""a""#, r#""b" "#, r#""a.b""#, r#""\u0061""#, r#""é""#]
                        [usize::try_from(dice.below(5)).unwrap()],
                );
                text.push(':');
                write(text, dice, depth.saturating_sub(1));
            }
            text.push('}');
        } else if kind > 2 {
            text.push('[');
            for item in 0..items {
                text.push_str(if item == 0 { "" } else { "," });
                write(text, dice, depth.saturating_sub(1));
            }
            text.push(']');
        } else {
            // The last words are not JSON.
            let words = if dice.once_in(50) { WORDS.len() } else { WORDS.len() - 6 } as u64;
            text.push_str(WORDS[usize::try_from(dice.below(words)).unwrap()]);
        }
        text.push_str(blank);
    }

    #[test]
    fn whatever_is_wanted_of_a_document_serde_json_finds_the_same() {
        let seed = std::env::var("LOGHOLD_SEED").map_or(1, |seed| seed.parse().unwrap());
        let mut dice = Random::new(seed);
        let mut good = 0;
        for _ in 0..5_000 {
            let mut text = String::new();
            write(&mut text, &mut dice, 4);
            let mut bytes = text.into_bytes();
            if dice.once_in(3) {
                let at = usize::try_from(dice.below(bytes.len() as u64)).unwrap();
                bytes[at] = b"\"\\{}[],:0 e\x1f\x80"[usize::try_from(dice.below(13)).unwrap()];
            }
            let paths = PATHS.iter().filter(|_| dice.once_in(2)).filter_map(|path| JsonPath::new(path));
            let paths = paths.collect::<Vec<_>>();
            let context = format!("seed {seed}: {}", String::from_utf8_lossy(&bytes));
            let keys = Keys::of(&paths);
            let whole = Json::parse(&bytes);
            let part = Json::parse_keys(&bytes, &keys);
            match serde_json::from_slice::<Value>(&bytes) {
                Ok(expected) => {
                    let whole = whole.expect(&context);
                    let part = part.expect(&context);
                    assert_eq!(
                        serde_json::from_str::<Value>(&whole.to_string()).unwrap(),
                        expected,
                        "{context}"
                    );
                    for path in &paths {
                        assert_eq!(path.find(&part), path.find(&whole), "{context}");
                    }
                    good += 1;
                }
                Err(error) => {
                    assert_eq!(whole.expect_err(&context).to_string(), error.to_string(), "{context}");
                    assert_eq!(part.expect_err(&context).to_string(), error.to_string(), "{context}");
                }
            }
        }
        assert!((1_000..4_500).contains(&good), "{good} of them are JSON");
    }
}
