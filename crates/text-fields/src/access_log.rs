//! The common and the combined log format of Apache and nginx:
//! `IP IDENT USER [TIME] "REQUEST" STATUS BYTES "REFERER" "USER AGENT"`. Escapes stay as the server has written them.

use crate::field::{Field, Hint, NIL, is_digits, quoted, split_at_literal, word};
use crate::timestamps::access_log_time;

pub(crate) const KEYS: [&str; 13] = [
    "ip",
    "ident",
    "remote_user",
    "time",
    "method",
    "path",
    "protocol",
    "request",
    "status",
    "bytes",
    "referer",
    "user_agent",
    "extra",
];

pub(crate) fn parse<'a>(line: &'a str, fields: &mut Vec<Field<'a>>) -> Option<()> {
    let (ip, rest) = word(line)?;
    let (ident, rest) = word(rest)?;
    // The client chooses the user name, which may have brackets and even a timestamp. Servers escape its quotes.
    let (user_and_time, _) = split_at_literal(rest, "] \"")?;
    let (user, time) = user_and_time.rsplit_once('[')?;
    // A user name may have spaces. Together with an ident, they rather mean that the line begins with a virtual host.
    let user = user.strip_suffix(' ').filter(|user| ident == NIL || !user.contains(' '))?;
    let micros = if time == NIL { None } else { Some(access_log_time(time)?) };
    let (request, rest) = quoted(rest.strip_prefix(user_and_time)?.strip_prefix("] ")?)?;
    let (status, rest) = integer(rest.strip_prefix(' ')?)?;
    let (bytes, mut rest) = integer(rest)?;

    fields.push(Field::new("ip", ip, Hint::Text));
    if ident != NIL {
        fields.push(Field::new("ident", ident, Hint::Text));
    }
    fields.push(Field::new("remote_user", user, Hint::Text));
    fields.push(Field::new("time", time, Hint::Time(micros)));
    match split_request(request) {
        Some((method, path, protocol)) => {
            fields.push(Field::new("method", method, Hint::Text));
            fields.push(Field::new("path", path, Hint::Text));
            fields.extend(protocol.map(|protocol| Field::new("protocol", protocol, Hint::Text)));
        }
        None => fields.push(Field::new("request", request, Hint::Text)),
    }
    fields.push(Field::new("status", status, Hint::Integer));
    fields.push(Field::new("bytes", bytes, Hint::Integer));
    if let Some((referer, user_agent, after)) = combined(rest) {
        fields.push(Field::new("referer", referer, Hint::Text));
        fields.push(Field::new("user_agent", user_agent, Hint::Text));
        rest = after;
    }
    if !rest.is_empty() {
        fields.push(Field::new("extra", rest, Hint::Text));
    }
    Some(())
}

fn integer(text: &str) -> Option<(&str, &str)> {
    word(text).filter(|(word, _)| *word == NIL || is_digits(word))
}

/// Splits `GET /index.html HTTP/1.1`, or `GET /index.html` of HTTP/0.9. Scanners and TLS clients on the wrong port send
/// anything else.
fn split_request(request: &str) -> Option<(&str, &str, Option<&str>)> {
    let (method, rest) = word(request)?;
    match rest.rsplit_once(' ') {
        Some((path, protocol)) if protocol.starts_with("HTTP/") || protocol == NIL => {
            Some((method, path, Some(protocol)))
        }
        _ => {
            let is_method = method.bytes().all(|byte| matches!(byte, b'A'..=b'Z' | b'-' | b'_'));
            (is_method && !rest.is_empty()).then_some((method, rest, None))
        }
    }
}

fn combined(text: &str) -> Option<(&str, &str, &str)> {
    let (referer, rest) = quoted(text)?;
    let (user_agent, rest) = quoted(rest.strip_prefix(' ')?)?;
    Some((referer, user_agent, rest.strip_prefix(' ').unwrap_or(rest)))
}
