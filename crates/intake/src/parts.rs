//! Finds the parts of a JSON value without reading them, so that each keeps its bytes. The value has to be sound, as a record
//! is. Otherwise the parts are wrong, but nothing worse happens.

/// An entry of an object.
#[derive(Clone, Copy, Debug)]
pub struct Entry<'a> {
    /// Its key as it is written, with the quotes.
    pub key: &'a [u8],
    /// Its value as it is written.
    pub value: &'a [u8],
}

/// Returns the entries of an object. Any other value has none.
pub fn entries(object: &[u8]) -> impl Iterator<Item = Entry<'_>> {
    let mut rest = object.strip_prefix(b"{").unwrap_or_default();
    std::iter::from_fn(move || Some(Entry { key: next(&mut rest)?, value: next(&mut rest)? }))
}

/// Returns the elements of an array. Any other value has none.
pub fn elements(array: &[u8]) -> impl Iterator<Item = &[u8]> {
    let mut rest = array.strip_prefix(b"[").unwrap_or_default();
    std::iter::from_fn(move || next(&mut rest))
}

impl Entry<'_> {
    /// Returns whether it has this key, however that is escaped.
    pub fn is(&self, key: &str) -> bool {
        if self.key.contains(&b'\\') {
            return serde_json::from_slice::<String>(self.key).is_ok_and(|own| own == key);
        }
        self.key.get(1..self.key.len().saturating_sub(1)) == Some(key.as_bytes())
    }
}

/// Takes the next key or value off the inside of an object or an array. `None` at its closing bracket.
pub(crate) fn next<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let is_between = |byte: &u8| matches!(byte, b',' | b':') || byte.is_ascii_whitespace();
    let from = rest.get(rest.iter().position(|byte| !is_between(byte))?..)?;
    let len = match from.first()? {
        b'}' | b']' => return None,
        b'"' => text_end(from, 0)?,
        b'{' | b'[' => nested_end(from)?,
        _ => from.iter().position(|byte| is_between(byte) || matches!(byte, b'}' | b']'))?,
    };
    let part;
    (part, *rest) = from.split_at_checked(len)?;
    Some(part)
}

fn nested_end(from: &[u8]) -> Option<usize> {
    let (mut at, mut open) = (0, 0_usize);
    loop {
        match from.get(at)? {
            b'"' => at = text_end(from, at)? - 1,
            b'{' | b'[' => open += 1,
            b'}' | b']' if open == 1 => return Some(at + 1),
            b'}' | b']' => open -= 1,
            _ => {}
        }
        at += 1;
    }
}

fn text_end(from: &[u8], mut at: usize) -> Option<usize> {
    loop {
        at += 1 + memchr::memchr2(b'"', b'\\', from.get(at + 1..)?)?;
        if from.get(at) == Some(&b'"') {
            return Some(at + 1);
        }
        at += 1;
    }
}
