//! Writes bytes as a JSON string, even if they are not valid UTF-8.

/// Appends `text` as a quoted JSON string. Invalid UTF-8 is copied unchanged, so that the record keeps it. A lone
/// surrogate, which some libraries encode in three bytes, becomes a `\u` escape.
pub fn push_json_string(out: &mut Vec<u8>, text: &[u8]) {
    let is_special = |byte: u8| byte < b' ' || byte == b'"' || byte == b'\\' || byte == 0xed;
    out.reserve(text.len() + 2);
    out.push(b'"');
    let mut rest = text;
    // Unlike `any`, `fold` has no early exit, so the compiler can vectorize it.
    if text.iter().fold(false, |found, byte| found | is_special(*byte)) {
        while let Some(at) = rest.iter().position(|byte| is_special(*byte)) {
            let (plain, special) = rest.split_at(at);
            out.extend_from_slice(plain);
            rest = push_escaped(out, special);
        }
    }
    out.extend_from_slice(rest);
    out.push(b'"');
}

/// Appends the first character of `from`, escaped as needed, and returns the remaining bytes.
fn push_escaped<'t>(out: &mut Vec<u8>, from: &'t [u8]) -> &'t [u8] {
    let Some((&first, rest)) = from.split_first() else { return from };
    match (first, rest) {
        (0xed, [high @ 0xa0..=0xbf, low @ 0x80..=0xbf, rest @ ..]) => {
            out.extend(
                format!("\\u{:x}", 0xd000 | u16::from(high & 0x3f) << 6 | u16::from(low & 0x3f)).bytes(),
            );
            return rest;
        }
        (0xed, _) => out.push(first),
        (b'"' | b'\\', _) => out.extend([b'\\', first]),
        (b'\n', _) => out.extend(br"\n"),
        (b'\r', _) => out.extend(br"\r"),
        (b'\t', _) => out.extend(br"\t"),
        _ => out.extend(format!("\\u{first:04x}").bytes()),
    }
    rest
}

#[cfg(test)]
mod tests {
    use super::*;

    fn written(text: &[u8]) -> Vec<u8> {
        let mut out = Vec::new();
        push_json_string(&mut out, text);
        out
    }

    #[test]
    fn a_text_comes_back_and_other_bytes_stay() {
        let text: String = ('\0'..='\u{ff}').chain(['한', '😀']).collect();
        assert_eq!(serde_json::from_slice::<String>(&written(text.as_bytes())).unwrap(), text);
        assert_eq!(written(b"\xe9\xed\"\xed\xa0\xbd"), b"\"\xe9\xed\\\"\\ud83d\"");
    }
}
