//! Syslog messages of RFC 5424 and RFC 3164, and the lines that syslog daemons write to files. Those lack the priority,
//! and may have a timestamp of RFC 3339.

use std::borrow::Cow;

use crate::field::{Field, Hint, NIL, is_digits, quoted, word};
use crate::timestamps::{BsdTime, rfc3339_time};

pub(crate) const KEYS: [&str; 9] =
    ["facility", "severity", "time", "host", "app", "pid", "msgid", "structured_data", "message"];

/// The key that only version 2 has.
pub(crate) const DETAIL: &str = "detail";

/// An application's name has at most so many words. More are the start of a message without a tag.
const APP_WORDS_MAX: usize = 4;

/// The keywords of `syslog.conf`, by their numbers in RFC 5424.
const FACILITIES: [&str; 24] = [
    "kern", "user", "mail", "daemon", "auth", "syslog", "lpr", "news", "uucp", "cron", "authpriv", "ftp",
    "ntp", "audit", "alert", "clock", "local0", "local1", "local2", "local3", "local4", "local5", "local6",
    "local7",
];
const SEVERITIES: [&str; 8] = ["emerg", "alert", "crit", "err", "warning", "notice", "info", "debug"];

/// Version 2 also splits the tags of macOS off a message.
pub(crate) fn parse_v2<'a>(line: &'a str, received: Option<i64>, fields: &mut Vec<Field<'a>>) -> Option<()> {
    parse(line, received, fields)?;
    let has_tag = fields.iter().any(|field| field.key == "app");
    if !has_tag && let Some(tagged) = split_long_tag(fields.last()?.source?) {
        fields.pop();
        fields.extend(tagged);
    }
    Some(())
}

/// Splits `APP NAME[PID]: MESSAGE` or `APP[PID] (DETAIL): MESSAGE`.
fn split_long_tag(text: &str) -> Option<Vec<Field<'_>>> {
    let is_name =
        |app: &str| !app.is_empty() && !app.contains(':') && app.split(' ').count() <= APP_WORDS_MAX;
    let (app, rest) = text.split_once('[').filter(|(app, _)| is_name(app))?;
    let (pid, rest) = rest.split_once(']').filter(|(pid, _)| *pid == NIL || is_digits(pid))?;
    let mut fields = vec![Field::new("app", app, Hint::Text), Field::new("pid", pid, Hint::Bare)];
    let message = match rest.strip_prefix(" (") {
        Some(rest) => {
            let (detail, message) = rest.split_once("): ")?;
            fields.push(Field::new(DETAIL, detail, Hint::Text));
            message
        }
        None => rest.strip_prefix(": ")?,
    };
    fields.push(Field::new("message", message, Hint::Text));
    Some(fields)
}

pub(crate) fn parse<'a>(line: &'a str, received: Option<i64>, fields: &mut Vec<Field<'a>>) -> Option<()> {
    let Some(rest) = line.strip_prefix('<') else { return parse_bsd(line, received, fields) };
    let (priority, rest) = rest.split_once('>')?;
    let priority: usize = Some(priority).filter(|text| text.len() <= 3 && is_digits(text))?.parse().ok()?;
    for (key, name) in
        [("facility", FACILITIES.get(priority / 8)?), ("severity", SEVERITIES.get(priority % 8)?)]
    {
        fields.push(Field { key, text: Cow::Borrowed(name), hint: Hint::Text, source: None, nil: NIL });
    }
    match rest.strip_prefix("1 ") {
        Some(rest) => parse_rfc5424(rest, fields),
        None => parse_bsd(rest, received, fields),
    }
}

/// Reads `TIME HOST APP PID MSGID STRUCTURED-DATA MESSAGE`.
fn parse_rfc5424<'a>(text: &'a str, fields: &mut Vec<Field<'a>>) -> Option<()> {
    let (time, mut rest) = rfc3339_field(text)?;
    fields.push(time);
    for (key, hint) in [("host", Hint::Text), ("app", Hint::Text), ("pid", Hint::Bare), ("msgid", Hint::Text)]
    {
        let (value, after) = word(rest)?;
        fields.push(Field::new(key, value, hint));
        rest = after;
    }
    let (data, rest) = split_structured_data(rest)?;
    let message = if rest.is_empty() { rest } else { rest.strip_prefix(' ')? };
    fields.push(Field::new("structured_data", data, Hint::Text));
    fields.push(Field::new("message", message.strip_prefix('\u{feff}').unwrap_or(message), Hint::Text));
    Some(())
}

/// Splits off `-`, or elements such as `[id key="value"]`.
fn split_structured_data(text: &str) -> Option<(&str, &str)> {
    if text.starts_with(NIL) {
        return Some(text.split_at(NIL.len()));
    }
    let mut rest = Some(text).filter(|text| text.starts_with('['))?;
    while rest.starts_with('[') {
        rest = rest.get(rest.find(['"', ']'])?..)?;
        while let Some((_, after)) = quoted(rest) {
            rest = after.get(after.find(['"', ']'])?..)?;
        }
        rest = rest.strip_prefix(']')?;
    }
    Some(text.split_at(text.len() - rest.len()))
}

/// Reads `TIME HOST APP[PID]: MESSAGE`. Local programs omit the host, and some senders omit the tag.
fn parse_bsd<'a>(text: &'a str, received: Option<i64>, fields: &mut Vec<Field<'a>>) -> Option<()> {
    let (time, mut rest) = bsd_field(text, received).or_else(|| rfc3339_field(text))?;
    fields.push(time);
    if split_tag(rest).is_none() {
        let (host, after) = word(rest)?;
        fields.push(Field::new("host", host, Hint::Text));
        rest = after;
    }
    if let Some((app, pid, message)) = split_tag(rest) {
        fields.push(Field::new("app", app, Hint::Text));
        fields.extend(pid.map(|pid| Field::new("pid", pid, Hint::Bare)));
        rest = message;
    }
    fields.push(Field::new("message", rest, Hint::Text));
    Some(())
}

/// Splits `APP: MESSAGE` or `APP[PID]: MESSAGE`.
fn split_tag(text: &str) -> Option<(&str, Option<&str>, &str)> {
    let (app, rest) = text.split_at(text.find([' ', ':', '[']).filter(|end| *end > 0)?);
    if let Some(rest) = rest.strip_prefix('[') {
        let (pid, rest) = rest.split_at(rest.find([' ', ']'])?);
        let message = rest.strip_prefix("]:")?;
        return Some((app, Some(pid), message.strip_prefix(' ').unwrap_or(message)));
    }
    let message = rest.strip_prefix(':')?;
    Some((app, None, if message.is_empty() { message } else { message.strip_prefix(' ')? }))
}

fn bsd_field(text: &str, received: Option<i64>) -> Option<(Field<'_>, &str)> {
    let (source, rest) = text.split_at_checked(BsdTime::BYTES)?;
    let time = BsdTime::parse(source)?;
    let micros = received.and_then(|received| time.micros(received));
    Some((Field::new("time", source, Hint::LocalTime(micros)), rest.strip_prefix(' ')?))
}

pub(crate) fn rfc3339_field(text: &str) -> Option<(Field<'_>, &str)> {
    let (source, rest) = word(text)?;
    let micros = if source == NIL { None } else { Some(rfc3339_time(source)?) };
    Some((Field::new("time", source, Hint::Time(micros)), rest))
}
