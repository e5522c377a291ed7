//! Zero-copy iteration over the entries and elements of raw JSON, each of which keeps its exact bytes. The input must
//! be valid JSON, as a record is. Invalid input yields wrong slices, but never a panic.

/// A key-value pair of a JSON object.
#[derive(Clone, Copy, Debug)]
pub struct Entry<'a> {
    /// The raw key, including its quotes.
    pub key: &'a [u8],
    /// The raw value.
    pub value: &'a [u8],
}

/// Returns the entries of an object. Any other value has none.
pub fn entries(object: &[u8]) -> impl Iterator<Item = Entry<'_>> {
    let mut rest = object.strip_prefix(b"{").unwrap_or_default();
    std::iter::from_fn(move || Some(Entry { key: next_item(&mut rest)?, value: next_item(&mut rest)? }))
}

/// Returns the elements of an array. Any other value has none.
pub fn elements(array: &[u8]) -> impl Iterator<Item = &[u8]> {
    let mut rest = array.strip_prefix(b"[").unwrap_or_default();
    std::iter::from_fn(move || next_item(&mut rest))
}

impl Entry<'_> {
    /// Returns whether the entry's key equals `key` after unescaping.
    pub fn has_key(&self, key: &str) -> bool {
        if self.key.contains(&b'\\') {
            return serde_json::from_slice::<String>(self.key).is_ok_and(|unescaped| unescaped == key);
        }
        self.key.get(1..self.key.len().saturating_sub(1)) == Some(key.as_bytes())
    }
}

/// Splits the next key or value off `rest`, which is the inside of an object or an array. Returns `None` at the closing
/// bracket.
pub(crate) fn next_item<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let is_separator = |byte: &u8| matches!(byte, b',' | b':') || byte.is_ascii_whitespace();
    let from = rest.get(rest.iter().position(|byte| !is_separator(byte))?..)?;
    let len = match from.first()? {
        b'}' | b']' => return None,
        b'"' => string_end(from, 0)?,
        b'{' | b'[' => nested_end(from)?,
        _ => from.iter().position(|byte| is_separator(byte) || matches!(byte, b'}' | b']'))?,
    };
    let (token, after) = from.split_at_checked(len)?;
    *rest = after;
    Some(token)
}

fn nested_end(from: &[u8]) -> Option<usize> {
    let mut at = 0;
    let mut depth = 0_usize;
    loop {
        match from.get(at)? {
            b'"' => at = string_end(from, at)? - 1,
            b'{' | b'[' => depth += 1,
            b'}' | b']' if depth == 1 => return Some(at + 1),
            b'}' | b']' => depth -= 1,
            _ => {}
        }
        at += 1;
    }
}

fn string_end(from: &[u8], mut at: usize) -> Option<usize> {
    // Most keys end before a vectorized search has started.
    let short = from.get(at + 1..)?.iter().take(16).position(|byte| matches!(byte, b'"' | b'\\'));
    if let Some(len) = short.filter(|len| from.get(at + 1 + len) == Some(&b'"')) {
        return Some(at + len + 2);
    }
    loop {
        at += 1 + memchr::memchr2(b'"', b'\\', from.get(at + 1..)?)?;
        if from.get(at) == Some(&b'"') {
            return Some(at + 1);
        }
        at += 1;
    }
}
