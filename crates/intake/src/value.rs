//! Validates and minifies one JSON value. Nothing is converted, so numbers and strings keep their exact bytes. `NaN`,
//! `Infinity` and `-Infinity` are accepted, because Python writes them.

use crate::window::Window;

/// A JSON syntax error: describes the token that was expected at the current position in the input.
pub(crate) type Expected = &'static str;

/// Validates one JSON value, and advances the input buffer `window` past it. `closers` is scratch space for the stack
/// of open brackets, and grows by at most one byte for each byte of the record.
pub(crate) fn skip_value(window: &mut Window<'_>, closers: &mut Vec<u8>) -> Result<(), Expected> {
    closers.clear();
    loop {
        match skip_whitespace(window) {
            Some(opener @ (b'{' | b'[')) => {
                let closer = if opener == b'{' { b'}' } else { b']' };
                window.advance(1);
                if skip_whitespace(window) != Some(closer) {
                    closers.push(closer);
                    if closer == b'}' {
                        skip_key(window)?;
                    }
                    continue;
                }
                window.advance(1);
            }
            Some(b'"') => skip_string(window)?,
            Some(b'-' | b'0'..=b'9' | b'I') => skip_number(window)?,
            Some(b't') => skip_literal(window, "true")?,
            Some(b'f') => skip_literal(window, "false")?,
            Some(b'n') => skip_literal(window, "null")?,
            Some(b'N') => skip_literal(window, "NaN")?,
            _ => return Err("a value"),
        }

        loop {
            let Some(&closer) = closers.last() else { return Ok(()) };
            match skip_whitespace(window) {
                Some(b',') => {
                    window.advance(1);
                    if closer == b'}' {
                        skip_key(window)?;
                    }
                    break;
                }
                Some(byte) if byte == closer => {
                    window.advance(1);
                    closers.pop();
                }
                _ => return Err(if closer == b'}' { "`,` or `}`" } else { "`,` or `]`" }),
            }
        }
    }
}

/// Copies a valid JSON value without the whitespace between its tokens.
pub(crate) fn minify(value: &[u8], out: &mut Vec<u8>) {
    let mut is_in_string = false;
    let mut is_escaped = false;
    out.clear();
    for &byte in value {
        if is_in_string || !byte.is_ascii_whitespace() {
            out.push(byte);
        }
        is_in_string ^= byte == b'"' && !is_escaped;
        is_escaped = byte == b'\\' && !is_escaped;
    }
}

/// Skips whitespace, and peeks at the next byte.
#[inline]
fn skip_whitespace(window: &mut Window<'_>) -> Option<u8> {
    loop {
        match window.peek()? {
            b' ' | b'\t' | b'\r' => window.advance(1),
            b'\n' => {
                window.advance(1);
                window.count_lines(1);
            }
            byte => return Some(byte),
        }
    }
}

#[inline]
fn skip_key(window: &mut Window<'_>) -> Result<(), Expected> {
    if skip_whitespace(window) != Some(b'"') {
        return Err("a key in double quotes");
    }
    skip_string(window)?;
    if skip_whitespace(window) != Some(b':') {
        return Err("`:`");
    }
    window.advance(1);
    Ok(())
}

#[inline]
fn skip_string(window: &mut Window<'_>) -> Result<(), Expected> {
    window.advance(1);
    loop {
        let ahead = window.buffered();
        let plain = ahead.iter().position(|&byte| byte == b'"' || byte == b'\\' || byte < b' ');
        window.advance(plain.unwrap_or(ahead.len()));
        match window.peek() {
            Some(b'"') => {
                window.advance(1);
                return Ok(());
            }
            Some(b'\\') => skip_escape(window)?,
            None | Some(b'\n' | b'\r') => return Err("the `\"` that ends the string"),
            Some(..b' ') => return Err("an escape such as \\t in place of a control character"),
            Some(_) => {}
        }
    }
}

fn skip_escape(window: &mut Window<'_>) -> Result<(), Expected> {
    window.advance(1);
    if skip_if(window, |byte| b"\"\\/bfnrt".contains(&byte)) {
        return Ok(());
    }
    if !skip_if(window, |byte| byte == b'u') {
        return Err("one of \" \\ / b f n r t u after a backslash");
    }
    for _ in 0..4 {
        if !skip_if(window, |byte| byte.is_ascii_hexdigit()) {
            return Err("a hexadecimal digit");
        }
    }
    Ok(())
}

#[inline]
fn skip_number(window: &mut Window<'_>) -> Result<(), Expected> {
    skip_if(window, |byte| byte == b'-');
    match window.peek() {
        Some(b'I') => return skip_literal(window, "Infinity"),
        Some(b'0') => window.advance(1),
        _ => skip_digits(window)?,
    }
    if skip_if(window, |byte| byte == b'.') {
        skip_digits(window)?;
    }
    if skip_if(window, |byte| matches!(byte, b'e' | b'E')) {
        skip_if(window, |byte| matches!(byte, b'+' | b'-'));
        skip_digits(window)?;
    }
    Ok(())
}

#[inline]
fn skip_digits(window: &mut Window<'_>) -> Result<(), Expected> {
    if !skip_if(window, |byte| byte.is_ascii_digit()) {
        return Err("a digit");
    }
    while skip_if(window, |byte| byte.is_ascii_digit()) {}
    Ok(())
}

fn skip_literal(window: &mut Window<'_>, word: &'static str) -> Result<(), Expected> {
    for expected in word.bytes() {
        if !skip_if(window, |byte| byte == expected) {
            return Err(word);
        }
    }
    Ok(())
}

#[inline]
fn skip_if(window: &mut Window<'_>, predicate: impl Fn(u8) -> bool) -> bool {
    let is_match = window.peek().is_some_and(predicate);
    window.advance(usize::from(is_match));
    is_match
}
