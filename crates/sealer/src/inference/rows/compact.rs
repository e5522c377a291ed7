//! Finds the end of a JSON object or array that is already in compact form, so that the fast path can copy it into a
//! JSON
//! column unchanged.

use crate::values::json::find_special;

/// Deeper values and larger objects are left to the general path. The check for duplicate keys is quadratic.
const DEPTH_MAX: usize = 32;
const KEYS_MAX: usize = 256;

/// Accepts only JSON without whitespace, duplicate keys, `NaN`, or non-canonical escapes.
#[derive(Debug, Default)]
pub(super) struct CompactScanner {
    /// The start and length of each key of the open objects.
    keys: Vec<(usize, usize)>,
    has_value: bool,
}

impl CompactScanner {
    /// Returns where the value ends, and whether it has more than nulls and brackets.
    pub(super) fn read(&mut self, bytes: &[u8], start: usize) -> Option<(usize, bool)> {
        self.keys.clear();
        self.has_value = false;
        Some((self.value(bytes, start, DEPTH_MAX)?, self.has_value))
    }

    fn value(&mut self, bytes: &[u8], at: usize, depth_left: usize) -> Option<usize> {
        let end = match bytes.get(at..)? {
            [b'"', ..] => text_end(bytes, at)?,
            [b'{', b'}', ..] | [b'[', b']', ..] => return Some(at + 2),
            [b'{', ..] => return self.object(bytes, at, depth_left.checked_sub(1)?),
            [b'[', ..] => return self.list(bytes, at, depth_left.checked_sub(1)?),
            [b'n', b'u', b'l', b'l', ..] => return Some(at + 4),
            [b't', b'r', b'u', b'e', ..] => at + 4,
            [b'f', b'a', b'l', b's', b'e', ..] => at + 5,
            _ => number_end(bytes, at)?,
        };
        self.has_value = true;
        Some(end)
    }

    fn object(&mut self, bytes: &[u8], mut at: usize, depth_left: usize) -> Option<usize> {
        let first = self.keys.len();
        loop {
            let start = at + 1;
            let colon = text_end(bytes, at + 1)?;
            let key = bytes.get(start..colon)?;
            let others = self.keys.get(first..)?;
            let is_same =
                |(at, len): &(usize, usize)| *len == key.len() && bytes.get(*at..at + len) == Some(key);
            if *bytes.get(colon)? != b':' || others.len() == KEYS_MAX || others.iter().any(is_same) {
                return None;
            }
            self.keys.push((start, key.len()));
            at = self.value(bytes, colon + 1, depth_left)?;
            if *bytes.get(at)? != b',' {
                self.keys.truncate(first);
                return (*bytes.get(at)? == b'}').then_some(at + 1);
            }
        }
    }

    fn list(&mut self, bytes: &[u8], mut at: usize, depth_left: usize) -> Option<usize> {
        loop {
            at = self.value(bytes, at + 1, depth_left)?;
            if *bytes.get(at)? != b',' {
                return (*bytes.get(at)? == b']').then_some(at + 1);
            }
        }
    }
}

#[inline]
fn text_end(bytes: &[u8], start: usize) -> Option<usize> {
    let mut at = (*bytes.get(start)? == b'"').then_some(start + 1)?;
    loop {
        at += find_special(bytes.get(at..)?)?;
        match bytes.get(at..)? {
            [b'"', ..] => return Some(at + 1),
            [b'\\', b'"' | b'\\' | b'b' | b'f' | b'n' | b'r' | b't', ..] => at += 2,
            _ => return None,
        }
    }
}

/// Reads a number without an exponent.
fn number_end(bytes: &[u8], start: usize) -> Option<usize> {
    let digits = |at: usize| {
        Some(
            at + bytes
                .get(at..)?
                .iter()
                .position(|byte| !byte.is_ascii_digit())
                .filter(|count| *count > 0)?,
        )
    };
    let first = start + usize::from(*bytes.get(start)? == b'-');
    let end = if *bytes.get(first)? == b'0' { first + 1 } else { digits(first)? };
    if *bytes.get(end)? == b'.' { digits(end + 1) } else { Some(end) }
}
