//! A faster check for the usual record: an object on one line that is in memory as a whole. Whatever it does not
//! accept is left to the general reader, which also says what is wrong.

/// Returns whether there is at least one line, and each is such a record. The last one needs no line feed.
pub(crate) fn are_lines(bytes: &[u8]) -> bool {
    let mut rest = bytes;
    loop {
        match object_len(rest).and_then(|len| rest.get(len..)) {
            Some(b"" | b"\n") => return true,
            Some([b'\n', next @ ..]) => rest = next,
            _ => return false,
        }
    }
}

/// Returns the length of the object with which these bytes begin, if it is sound, is nested less than 64 levels deep,
/// and has no white space between its tokens but blanks before keys and values.
pub(crate) fn object_len(bytes: &[u8]) -> Option<usize> {
    // One bit for each open bracket, which is set for an object, below a bit that marks the top.
    let (mut open, mut at) = (1_u64, 0);
    let word = |at: usize, word: &[u8]| bytes.get(at..)?.starts_with(word).then_some(at + word.len());
    if *bytes.first()? != b'{' {
        return None;
    }
    loop {
        at = match *bytes.get(at)? {
            b'"' => text_end(bytes, at)?,
            b' ' => {
                at += 1;
                continue;
            }
            b'{' if *bytes.get(at + 1)? == b'}' => at + 2,
            b'[' if *bytes.get(at + 1)? == b']' => at + 2,
            opener @ (b'{' | b'[') => {
                open = open.checked_mul(2)? | u64::from(opener == b'{');
                at = if opener == b'{' { key_end(bytes, at + 1)? } else { at + 1 };
                continue;
            }
            b't' => word(at, b"true")?,
            b'f' => word(at, b"false")?,
            b'n' => word(at, b"null")?,
            _ => number_end(bytes, at)?,
        };
        loop {
            match (open & 1 == 1, bytes.get(at)) {
                _ if open == 1 => return Some(at),
                (true, Some(b',')) => break at = key_end(bytes, at + 1)?,
                (false, Some(b',')) => break at += 1,
                (true, Some(b'}')) | (false, Some(b']')) => (open, at) = (open / 2, at + 1),
                _ => return None,
            }
        }
    }
}

/// Returns the index after the key that comes next, and its colon.
#[expect(clippy::inline_always, reason = "each call of it would take as long as most keys")]
#[inline(always)]
fn key_end(bytes: &[u8], mut start: usize) -> Option<usize> {
    while *bytes.get(start)? == b' ' {
        start += 1;
    }
    let end = text_end(bytes, start)?;
    (*bytes.get(start)? == b'"' && *bytes.get(end)? == b':').then_some(end + 1)
}

/// Returns the index after the text that begins at `start`. Examines eight bytes at a time.
#[inline(always)]
fn text_end(bytes: &[u8], start: usize) -> Option<usize> {
    const ONES: u64 = u64::from_le_bytes([1; 8]);
    let mut at = start + 1;
    loop {
        let rest = bytes.get(at..)?;
        let word = rest.first_chunk().map_or_else(|| last_word(rest), |word| u64::from_le_bytes(*word));
        let below = |word: u64, byte: u8| word.wrapping_sub(ONES * u64::from(byte));
        let equal = |byte: u8| below(word ^ (ONES * u64::from(byte)), 1);
        // Only the first high bit is exact, because a subtraction borrows from the bytes after a match.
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

/// Fills up the last bytes with zeros, at which the search for the end of a text stops.
#[cold]
fn last_word(rest: &[u8]) -> u64 {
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
    use crate::value::pass_value;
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
            let is_same = pass_value(&mut window, &mut Vec::new()).is_ok() && window.record().len() == len;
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
