//! The files in which containerd and CRI-O keep the output of a container: `TIME STREAM TAG MESSAGE`.

use crate::field::{Field, Hint, NIL, word};
use crate::syslog::rfc3339_field;

pub(crate) const KEYS: [&str; 4] = ["time", "stream", "tag", "message"];

pub(crate) fn parse<'a>(line: &'a str, fields: &mut Vec<Field<'a>>) -> Option<()> {
    let (time, rest) = rfc3339_field(line)?;
    let (stream, rest) = word(rest).filter(|(stream, _)| ["stdout", "stderr", NIL].contains(stream))?;
    // The first of the tags says whether the line is full or partial.
    let is_tag = |tags: &str| matches!(tags.split(':').next(), Some("F" | "P" | NIL));
    let (tag, message) = word(rest).filter(|(tags, _)| is_tag(tags))?;
    fields.push(time);
    fields.push(Field::new("stream", stream, Hint::Text));
    fields.push(Field::new("tag", tag, Hint::Text));
    fields.push(Field::new("message", message, Hint::Text));
    Some(())
}
