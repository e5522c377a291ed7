//! Finds the end of a JSON object or array that is already in compact form, so that the fast path (`fast_path.rs`)
//! can copy it into a JSON column unchanged.
//!
//! Each function returns the offset after the value that it scans. `None` means that the value is invalid or not
//! compact, and sends the record to the general path, which parses it.

use crate::values::json::find_special;

/// Deeper values and larger objects are left to the general path. The check for duplicate keys is quadratic.
const DEPTH_MAX: usize = 32;
const KEYS_MAX: usize = 256;

/// Accepts only JSON without whitespace, duplicate keys, `NaN`, or non-canonical escapes.
#[derive(Debug, Default)]
pub(super) struct CompactScanner {
    /// The start and length of each key of the open objects.
    keys: Vec<(usize, usize)>,
    /// Whether the scan has found a string, a number or a boolean.
    has_value: bool,
}

impl CompactScanner {
    /// Returns where the value ends, and whether it has more than nulls and brackets.
    pub(super) fn read(&mut self, bytes: &[u8], start: usize) -> Option<(usize, bool)> {
        self.keys.clear();
        self.has_value = false;
        Some((self.value_end(bytes, start, DEPTH_MAX)?, self.has_value))
    }

    fn value_end(&mut self, bytes: &[u8], start: usize, depth_left: usize) -> Option<usize> {
        let end = match bytes.get(start..)? {
            [b'"', ..] => string_end(bytes, start)?,
            [b'{', b'}', ..] | [b'[', b']', ..] => return Some(start + 2),
            [b'{', ..] => return self.object_end(bytes, start, depth_left.checked_sub(1)?),
            [b'[', ..] => return self.list_end(bytes, start, depth_left.checked_sub(1)?),
            [b'n', b'u', b'l', b'l', ..] => return Some(start + 4),
            [b't', b'r', b'u', b'e', ..] => start + 4,
            [b'f', b'a', b'l', b's', b'e', ..] => start + 5,
            _ => number_end(bytes, start)?,
        };
        self.has_value = true;
        Some(end)
    }

    /// Scans a non-empty object. `position` is at its opening brace, and then at each comma.
    fn object_end(&mut self, bytes: &[u8], mut position: usize, depth_left: usize) -> Option<usize> {
        let first_key_index = self.keys.len();
        loop {
            let start = position + 1;
            let colon = string_end(bytes, position + 1)?;
            let key = bytes.get(start..colon)?;
            let sibling_keys = self.keys.get(first_key_index..)?;
            let is_duplicate = |(key_start, len): &(usize, usize)| {
                *len == key.len() && bytes.get(*key_start..key_start + len) == Some(key)
            };
            if *bytes.get(colon)? != b':'
                || sibling_keys.len() == KEYS_MAX
                || sibling_keys.iter().any(is_duplicate)
            {
                return None;
            }
            self.keys.push((start, key.len()));
            position = self.value_end(bytes, colon + 1, depth_left)?;
            if *bytes.get(position)? != b',' {
                self.keys.truncate(first_key_index);
                return (*bytes.get(position)? == b'}').then_some(position + 1);
            }
        }
    }

    /// Scans a non-empty list. `position` is at its opening bracket, and then at each comma.
    fn list_end(&mut self, bytes: &[u8], mut position: usize, depth_left: usize) -> Option<usize> {
        loop {
            position = self.value_end(bytes, position + 1, depth_left)?;
            if *bytes.get(position)? != b',' {
                return (*bytes.get(position)? == b']').then_some(position + 1);
            }
        }
    }
}

/// Scans a string. It may have only the short escapes that serializing it would write again.
#[inline]
fn string_end(bytes: &[u8], start: usize) -> Option<usize> {
    let mut position = (*bytes.get(start)? == b'"').then_some(start + 1)?;
    loop {
        position += find_special(bytes.get(position..)?)?;
        match bytes.get(position..)? {
            [b'"', ..] => return Some(position + 1),
            [b'\\', b'"' | b'\\' | b'b' | b'f' | b'n' | b'r' | b't', ..] => position += 2,
            _ => return None,
        }
    }
}

/// Scans a number without an exponent.
fn number_end(bytes: &[u8], start: usize) -> Option<usize> {
    let digits_end = |digits_start: usize| {
        Some(
            digits_start
                + bytes
                    .get(digits_start..)?
                    .iter()
                    .position(|byte| !byte.is_ascii_digit())
                    .filter(|count| *count > 0)?,
        )
    };
    let integer_start = start + usize::from(*bytes.get(start)? == b'-');
    let end = if *bytes.get(integer_start)? == b'0' { integer_start + 1 } else { digits_end(integer_start)? };
    if *bytes.get(end)? == b'.' { digits_end(end + 1) } else { Some(end) }
}
