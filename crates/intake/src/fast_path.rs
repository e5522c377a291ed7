//! The fast path for validating a typical record: a single-line JSON object that is entirely in memory. Any other input
//! falls back to the general parser, which also produces the error messages.

/// Returns whether there is at least one line, and the fast path accepts every line. The final line feed is optional.
pub(crate) fn accepts_all_lines(bytes: &[u8]) -> bool {
    let mut rest = bytes;
    loop {
        match object_len(rest).and_then(|len| rest.get(len..)) {
            Some(b"" | b"\n") => return true,
            Some([b'\n', next @ ..]) => rest = next,
            _ => return false,
        }
    }
}

/// Returns the length of the JSON object at the start of `bytes`, if it is valid, is nested less than 64 levels deep,
/// and has no whitespace between tokens except spaces before keys and values.
pub(crate) fn object_len(bytes: &[u8]) -> Option<usize> {
    // A stack with one bit for each open bracket (1 for an object, 0 for an array), below a leading sentinel bit.
    let mut stack = 1_u64;
    let mut at = 0;
    let word = |at: usize, word: &[u8]| bytes.get(at..)?.starts_with(word).then_some(at + word.len());
    if *bytes.first()? != b'{' {
        return None;
    }

    loop {
        at = match *bytes.get(at)? {
            b'"' => string_end(bytes, at)?,
            b' ' => {
                at += 1;
                continue;
            }
            b'{' if *bytes.get(at + 1)? == b'}' => at + 2,
            b'[' if *bytes.get(at + 1)? == b']' => at + 2,
            opener @ (b'{' | b'[') => {
                stack = stack.checked_mul(2)? | u64::from(opener == b'{');
                at = if opener == b'{' { key_end(bytes, at + 1)? } else { at + 1 };
                continue;
            }
            b't' => word(at, b"true")?,
            b'f' => word(at, b"false")?,
            b'n' => word(at, b"null")?,
            _ => number_end(bytes, at)?,
        };

        loop {
            match (stack & 1 == 1, bytes.get(at)) {
                _ if stack == 1 => return Some(at),
                (true, Some(b',')) => {
                    at = key_end(bytes, at + 1)?;
                    break;
                }
                (false, Some(b',')) => {
                    at += 1;
                    break;
                }
                (true, Some(b'}')) | (false, Some(b']')) => {
                    stack /= 2;
                    at += 1;
                }
                _ => return None,
            }
        }
    }
}

/// Skips a JSON object's key and its colon, and returns the index after them.
#[expect(clippy::inline_always, reason = "the call overhead would equal the time to scan a typical key")]
#[inline(always)]
fn key_end(bytes: &[u8], mut start: usize) -> Option<usize> {
    while *bytes.get(start)? == b' ' {
        start += 1;
    }
    let end = string_end(bytes, start)?;
    (*bytes.get(start)? == b'"' && *bytes.get(end)? == b':').then_some(end + 1)
}

/// Returns the index after the JSON string that starts at `start`. Scans eight bytes at a time (SWAR).
#[inline(always)]
fn string_end(bytes: &[u8], start: usize) -> Option<usize> {
    const ONES: u64 = u64::from_le_bytes([1; 8]);
    let mut at = start + 1;
    loop {
        let rest = bytes.get(at..)?;
        let word = rest.first_chunk().map_or_else(|| padded_word(rest), |word| u64::from_le_bytes(*word));
        let below = |word: u64, byte: u8| word.wrapping_sub(ONES * u64::from(byte));
        let equal = |byte: u8| below(word ^ (ONES * u64::from(byte)), 1);
        // `found` flags the bytes of `word` that are a quote, a backslash or a control character. Only its lowest set
        // bit is reliable, because subtracting across the word borrows from the bytes after a match.
        let found = (equal(b'"') | equal(b'\\') | below(word, b' ')) & !word & (ONES << 7);
        if found == 0 {
            at += 8;
            continue;
        }
        at += found.trailing_zeros() as usize / 8;
        at += match bytes.get(at..)? {
            [b'"', ..] => return Some(at + 1),
            [b'\\', b'"' | b'\\' | b'/' | b'b' | b'f' | b'n' | b'r' | b't', ..] => 2,
            [b'\\', b'u', rest @ ..] if rest.get(..4)?.iter().all(u8::is_ascii_hexdigit) => 6,
            _ => return None,
        };
    }
}

/// Pads the final bytes of the input to a word with zeros, which stop the scan for the end of a string.
#[cold]
fn padded_word(rest: &[u8]) -> u64 {
    rest.iter().rev().fold(0, |word, byte| word << 8 | u64::from(*byte))
}

#[inline]
fn number_end(bytes: &[u8], start: usize) -> Option<usize> {
    let digits = |at: usize| {
        let count = bytes.get(at..)?.iter().position(|byte| !byte.is_ascii_digit())?;
        (count > 0).then_some(at + count)
    };
    let first = start + usize::from(*bytes.get(start)? == b'-');
    let mut end = if *bytes.get(first)? == b'0' { first + 1 } else { digits(first)? };
    if *bytes.get(end)? == b'.' {
        end = digits(end + 1)?;
    }
    if matches!(bytes.get(end)?, b'e' | b'E') {
        end = digits(end + 1 + usize::from(matches!(bytes.get(end + 1)?, b'+' | b'-')))?;
    }
    Some(end)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::value::skip_value;
    use crate::window::Window;

    #[test]
    fn it_accepts_only_what_the_general_reader_does() {
        let record =
            r#"{"a": [1,-0.5e+3, {"b\n":"é\u00e9 long enough"},[],{}], "c":true,"d":null,"e":false}"#
                .as_bytes();
        let mut accepted = 0;
        for (at, byte, removed) in
            (0..record.len()).flat_map(|at| (0..=255).flat_map(move |byte| [(at, byte, 0), (at, byte, 1)]))
        {
            let changed = [&record[..at], &[byte], &record[at + removed..], b"\n        "].concat();
            let Some(len) = object_len(&changed) else { continue };
            let mut window = Window::new(Box::new(changed.as_slice()), usize::MAX);
            let is_same = skip_value(&mut window, &mut Vec::new()).is_ok() && window.record().len() == len;
            assert!(
                is_same && !changed[..len].contains(&b'\n') && !changed[..len].contains(&b'\r'),
                "{}",
                changed.escape_ascii()
            );
            accepted += 1;
        }
        assert!(accepted > 10_000, "only {accepted}");
        assert!((0..record.len()).all(|len| object_len(&record[..len]).is_none()), "a part is not an object");
        let deep = |depth| format!("{{\"a\":{}1{}}}        ", "[".repeat(depth), "]".repeat(depth));
        assert_eq!([62, 63].map(|depth| object_len(deep(depth).as_bytes()).is_some()), [true, false]);
    }
}
