//! Validates and minifies one JSON value. Nothing is converted, so numbers and strings keep their exact bytes. `NaN`,
//! `Infinity` and `-Infinity` are accepted, because Python writes them.

use crate::window::Window;

/// A syntax error: describes the token that was expected at the window's position.
pub(crate) type Expected = &'static str;

/// Validates one value, and advances the window past it. `closers` is scratch space for the stack of open brackets, and
/// grows by at most one byte for each byte of the record.
pub(crate) fn pass_value(window: &mut Window<'_>, closers: &mut Vec<u8>) -> Result<(), Expected> {
    closers.clear();
    loop {
        match pass_blanks(window) {
            Some(opener @ (b'{' | b'[')) => {
                let closer = if opener == b'{' { b'}' } else { b']' };
                window.advance(1);
                if pass_blanks(window) != Some(closer) {
                    closers.push(closer);
                    if closer == b'}' {
                        pass_key(window)?;
                    }
                    continue;
                }
                window.advance(1);
            }
            Some(b'"') => pass_string(window)?,
            Some(b'-' | b'0'..=b'9' | b'I') => pass_number(window)?,
            Some(b't') => pass_word(window, "true")?,
            Some(b'f') => pass_word(window, "false")?,
            Some(b'n') => pass_word(window, "null")?,
            Some(b'N') => pass_word(window, "NaN")?,
            _ => return Err("a value"),
        }
        loop {
            let Some(&closer) = closers.last() else { return Ok(()) };
            match pass_blanks(window) {
                Some(b',') => {
                    window.advance(1);
                    if closer == b'}' {
                        pass_key(window)?;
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
pub(crate) fn compact(value: &[u8], out: &mut Vec<u8>) {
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
fn pass_blanks(window: &mut Window<'_>) -> Option<u8> {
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
fn pass_key(window: &mut Window<'_>) -> Result<(), Expected> {
    if pass_blanks(window) != Some(b'"') {
        return Err("a key in double quotes");
    }
    pass_string(window)?;
    if pass_blanks(window) != Some(b':') {
        return Err("`:`");
    }
    window.advance(1);
    Ok(())
}

#[inline]
fn pass_string(window: &mut Window<'_>) -> Result<(), Expected> {
    window.advance(1);
    loop {
        let ahead = window.ahead();
        let plain = ahead.iter().position(|&byte| byte == b'"' || byte == b'\\' || byte < b' ');
        window.advance(plain.unwrap_or(ahead.len()));
        match window.peek() {
            Some(b'"') => {
                window.advance(1);
                return Ok(());
            }
            Some(b'\\') => pass_escape(window)?,
            None | Some(b'\n' | b'\r') => return Err("the `\"` that ends the string"),
            Some(..b' ') => return Err("an escape such as \\t in place of a control character"),
            Some(_) => {}
        }
    }
}

fn pass_escape(window: &mut Window<'_>) -> Result<(), Expected> {
    window.advance(1);
    if pass_one(window, |byte| b"\"\\/bfnrt".contains(&byte)) {
        return Ok(());
    }
    if !pass_one(window, |byte| byte == b'u') {
        return Err("one of \" \\ / b f n r t u after a backslash");
    }
    for _ in 0..4 {
        if !pass_one(window, |byte| byte.is_ascii_hexdigit()) {
            return Err("a hexadecimal digit");
        }
    }
    Ok(())
}

#[inline]
fn pass_number(window: &mut Window<'_>) -> Result<(), Expected> {
    pass_one(window, |byte| byte == b'-');
    match window.peek() {
        Some(b'I') => return pass_word(window, "Infinity"),
        Some(b'0') => window.advance(1),
        _ => pass_digits(window)?,
    }
    if pass_one(window, |byte| byte == b'.') {
        pass_digits(window)?;
    }
    if pass_one(window, |byte| matches!(byte, b'e' | b'E')) {
        pass_one(window, |byte| matches!(byte, b'+' | b'-'));
        pass_digits(window)?;
    }
    Ok(())
}

#[inline]
fn pass_digits(window: &mut Window<'_>) -> Result<(), Expected> {
    if !pass_one(window, |byte| byte.is_ascii_digit()) {
        return Err("a digit");
    }
    while pass_one(window, |byte| byte.is_ascii_digit()) {}
    Ok(())
}

fn pass_word(window: &mut Window<'_>, word: &'static str) -> Result<(), Expected> {
    for expected in word.bytes() {
        if !pass_one(window, |byte| byte == expected) {
            return Err(word);
        }
    }
    Ok(())
}

#[inline]
fn pass_one(window: &mut Window<'_>, predicate: impl Fn(u8) -> bool) -> bool {
    let is_match = window.peek().is_some_and(predicate);
    window.advance(usize::from(is_match));
    is_match
}
