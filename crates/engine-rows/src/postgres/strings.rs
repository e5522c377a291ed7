//! `PostgreSQL`'s functions for strings. Positions and lengths count code points.

use std::borrow::Cow;
use std::fmt::Write;

use datafusion::error::{DataFusionError, Result};
use md5::{Digest, Md5};

use crate::postgres::conversions::Value;
use crate::postgres::scalar::Kind::{Bool, Bytes, Int, Text};
use crate::postgres::scalar::{Row, RowFunction, function};
use crate::postgres::{quote_ident, quote_literal, sql_error};

/// The length of the longest string that `PostgreSQL` builds.
const STRING_BYTES_MAX: usize = 1 << 30;

/// The overloads of each name are in the order of `PostgreSQL`'s preference for string literals.
pub static STRING_FUNCTIONS: &[RowFunction] = &[
    function("length", &[Text], Int, |row| Ok(Value::Int(length(row.text(0))))),
    function("length", &[Bytes], Int, |row| Ok(Value::Int(signed(row.bytes(0).len())))),
    function("octet_length", &[Text], Int, |row| Ok(Value::Int(signed(row.bytes(0).len())))),
    function("octet_length", &[Bytes], Int, |row| Ok(Value::Int(signed(row.bytes(0).len())))),
    function("bit_length", &[Text], Int, |row| Ok(Value::Int(8 * signed(row.bytes(0).len())))),
    function("lower", &[Text], Text, |row| Ok(owned(map_case(row.text(0), str::to_ascii_lowercase, lower)))),
    function("upper", &[Text], Text, |row| Ok(owned(map_case(row.text(0), str::to_ascii_uppercase, upper)))),
    function("initcap", &[Text], Text, |row| Ok(owned(initcap(row.text(0))))),
    function("substr", &[Text, Int], Text, substring),
    function("substr", &[Text, Int, Int], Text, substring),
    function("left", &[Text, Int], Text, |row| Ok(borrowed(split_after(row.text(0), row.int(1)?).0))),
    function("right", &[Text, Int], Text, |row| {
        let count = row.int(1)?;
        Ok(borrowed(if count == 0 { "" } else { split_after(row.text(0), count.saturating_neg()).1 }))
    }),
    function("strpos", &[Text, Text], Int, |row| {
        Ok(Value::Int(row.text(0).split_once(row.text(1)).map_or(0, |(before, _)| length(before) + 1)))
    }),
    function("starts_with", &[Text, Text], Bool, |row| Ok(Value::Bool(row.text(0).starts_with(row.text(1))))),
    function("split_part", &[Text, Text, Int], Text, split_part),
    function("replace", &[Text, Text, Text], Text, |row| {
        let text = row.text(0);
        let from = row.text(1);
        Ok(if from.is_empty() { borrowed(text) } else { owned(text.replace(from, row.text(2))) })
    }),
    function("translate", &[Text, Text, Text], Text, |row| Ok(owned(translate(row)))),
    function("reverse", &[Text], Text, |row| Ok(owned(row.text(0).chars().rev().collect()))),
    function("repeat", &[Text, Int], Text, |row| {
        Ok(owned(row.text(0).repeat(bounded_count(row.int(1)?, row.text(0).len())?)))
    }),
    function("lpad", &[Text, Int], Text, |row| pad(row, true)),
    function("lpad", &[Text, Int, Text], Text, |row| pad(row, true)),
    function("rpad", &[Text, Int], Text, |row| pad(row, false)),
    function("rpad", &[Text, Int, Text], Text, |row| pad(row, false)),
    function("btrim", &[Text], Text, |row| Ok(borrowed(row.text(0).trim_matches(' ')))),
    function("ltrim", &[Text], Text, |row| Ok(borrowed(row.text(0).trim_start_matches(' ')))),
    function("rtrim", &[Text], Text, |row| Ok(borrowed(row.text(0).trim_end_matches(' ')))),
    function("btrim", &[Text, Text], Text, |row| Ok(borrowed(row.text(0).trim_matches(is_in(row.text(1)))))),
    function("ltrim", &[Text, Text], Text, |row| {
        Ok(borrowed(row.text(0).trim_start_matches(is_in(row.text(1)))))
    }),
    function("rtrim", &[Text, Text], Text, |row| {
        Ok(borrowed(row.text(0).trim_end_matches(is_in(row.text(1)))))
    }),
    function("ascii", &[Text], Int, |row| {
        Ok(Value::Int(row.text(0).chars().next().map_or(0, u32::from).into()))
    }),
    function("chr", &[Int], Text, |row| {
        let ch = u32::try_from(row.int(0)?).ok().and_then(char::from_u32).filter(|ch| *ch != '\0');
        Ok(owned(ch.ok_or_else(|| sql_error("54000", "requested character is not valid"))?.to_string()))
    }),
    function("to_hex", &[Int], Text, |row| {
        Ok(owned(format!("{:x}", row.int(0)?.cast_unsigned() & (u64::MAX >> (64 - row.bits(0).max(32))))))
    }),
    function("md5", &[Text], Text, |row| Ok(owned(hex(&Md5::digest(row.bytes(0)))))),
    function("md5", &[Bytes], Text, |row| Ok(owned(hex(&Md5::digest(row.bytes(0)))))),
    function("encode", &[Bytes, Text], Text, |row| option(row, "hex").map(|()| owned(hex(row.bytes(0))))),
    function("convert_from", &[Bytes, Text], Text, |row| {
        option(row, "utf8")?;
        let invalid = |_| sql_error("22021", "invalid byte sequence for encoding \"UTF8\"");
        str::from_utf8(row.bytes(0)).map(borrowed).map_err(invalid)
    }),
    function("convert_to", &[Text, Text], Bytes, |row| {
        option(row, "utf8").map(|()| Value::Bytes(Cow::Borrowed(row.bytes(0))))
    }),
];

/// `format`, whose arguments are all texts.
pub const FORMAT: RowFunction = function("format", &[], Text, format_arguments).strict_only_in_first();

/// Keeps the whole characters within a number of bytes, as a cast to `name` does.
pub const TRUNCATE_BYTES: RowFunction = function("truncate", &[Text, Int], Text, |row| {
    let text = row.text(0);
    Ok(borrowed(text.split_at(text.floor_char_boundary(unsigned(row.int(1)?))).0))
});

pub(super) fn owned<'a>(text: String) -> Value<'a> {
    Value::Text(Cow::Owned(text))
}

pub(super) fn borrowed(text: &str) -> Value<'_> {
    Value::Text(Cow::Borrowed(text))
}

pub(super) fn signed(count: usize) -> i64 {
    i64::try_from(count).unwrap_or(i64::MAX)
}

fn unsigned(count: i64) -> usize {
    usize::try_from(count).unwrap_or(0)
}

fn length(text: &str) -> i64 {
    signed(text.chars().count())
}

fn is_in(characters: &str) -> impl Fn(char) -> bool {
    move |ch| characters.contains(ch)
}

/// Splits after a number of characters. A negative number counts from the end.
fn split_after(text: &str, count: i64) -> (&str, &str) {
    let count = if count < 0 { length(text) + count } else { count };
    text.split_at(text.char_indices().nth(unsigned(count)).map_or(text.len(), |(offset, _)| offset))
}

fn map_case(text: &str, map_ascii: fn(&str) -> String, map: fn(char) -> char) -> String {
    if text.is_ascii() { map_ascii(text) } else { text.chars().map(map).collect() }
}

/// `PostgreSQL` maps each character to one character, whatever its neighbours are.
fn lower(ch: char) -> char {
    ch.to_lowercase().next().unwrap_or(ch)
}

fn upper(ch: char) -> char {
    let mut mapped = ch.to_uppercase();
    if mapped.len() == 1 { mapped.next().unwrap_or(ch) } else { ch }
}

fn initcap(text: &str) -> String {
    let mut is_in_word = false;
    let map = |ch: char| {
        let mapped = if is_in_word { lower(ch) } else { upper(ch) };
        is_in_word = ch.is_alphanumeric();
        mapped
    };
    text.chars().map(map).collect()
}

fn substring<'a>(row: &Row<'a>) -> Result<Value<'a>> {
    let skipped = row.int(1)?.saturating_sub(1);
    let rest = split_after(row.text(0), skipped.max(0)).1;
    if row.count() == 2 {
        return Ok(borrowed(rest));
    }
    match row.int(2)? {
        ..0 => Err(sql_error("22011", "negative substring length not allowed")),
        count => Ok(borrowed(split_after(rest, (count + skipped.min(0)).max(0)).0)),
    }
}

fn split_part<'a>(row: &Row<'a>) -> Result<Value<'a>> {
    let text = row.text(0);
    let separator = row.text(1);
    let position = row.int(2)?;
    let part = match position {
        0 => return Err(sql_error("22023", "field position must not be zero")),
        _ if separator.is_empty() => matches!(position, 1 | -1).then_some(text),
        1.. => text.split(separator).nth(unsigned(position - 1)),
        _ => {
            let index = usize::try_from(signed(text.split(separator).count()) + position);
            index.ok().and_then(|index| text.split(separator).nth(index))
        }
    };
    Ok(borrowed(part.unwrap_or_default()))
}

fn translate(row: &Row<'_>) -> String {
    let map = |ch| match row.text(1).chars().position(|from| from == ch) {
        Some(position) => row.text(2).chars().nth(position),
        None => Some(ch),
    };
    row.text(0).chars().filter_map(map).collect()
}

/// Checks how often a string of this many bytes is repeated.
fn bounded_count(count: i64, bytes: usize) -> Result<usize> {
    let count = unsigned(count);
    if count.saturating_mul(bytes) >= STRING_BYTES_MAX {
        return Err(sql_error("54000", "requested length too large"));
    }
    Ok(count)
}

fn pad<'a>(row: &Row<'a>, is_left: bool) -> Result<Value<'a>> {
    let width = row.int(1)?.max(0);
    let text = split_after(row.text(0), width).0;
    let count = bounded_count(width - length(text), char::MAX.len_utf8())?;
    let padding: String = row.optional_text(2).unwrap_or(" ").chars().cycle().take(count).collect();
    Ok(owned(if is_left { [padding.as_str(), text] } else { [text, padding.as_str()] }.concat()))
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |mut text, byte| {
        let _infallible = write!(text, "{byte:02x}");
        text
    })
}

/// Checks that the second argument names the one format or encoding that is supported.
fn option(row: &Row<'_>, supported: &str) -> Result<()> {
    if row.text(1).chars().filter(|ch| *ch != '-').map(lower).eq(supported.chars()) {
        return Ok(());
    }
    Err(sql_error(
        "0A000",
        format!("the encoding \"{}\" is not supported, only \"{supported}\"", row.text(1)),
    ))
}

fn invalid_format(message: &str) -> DataFusionError {
    sql_error("22023", message)
}

/// Splits the leading digits off a text.
fn leading_number(text: &str) -> (Option<i64>, &str) {
    let rest = text.trim_start_matches(|ch: char| ch.is_ascii_digit());
    match text.strip_suffix(rest).and_then(|digits| digits.parse().ok()) {
        Some(number) => (Some(number), rest),
        None => (None, text),
    }
}

/// A specifier is `%[position$][-][width]type`.
fn format_arguments<'a>(row: &Row<'a>) -> Result<Value<'a>> {
    let mut output = String::new();
    let mut rest = row.text(0);
    let mut position = 0;
    while let Some((literal, mut specifier)) = rest.split_once('%') {
        output.push_str(literal);
        if let Some(after) = specifier.strip_prefix('%') {
            output.push('%');
            rest = after;
            continue;
        }

        position += 1;
        if let (Some(number @ 1..), after) = leading_number(specifier)
            && let Some(after) = after.strip_prefix('$')
        {
            position = unsigned(number);
            specifier = after;
        }
        let (width, after) = leading_number(specifier.trim_start_matches('-'));
        if position >= row.count() {
            return Err(invalid_format("too few arguments for format()"));
        }

        let mut chars = after.chars();
        let text = match (chars.next(), row.optional_text(position)) {
            (Some('s'), argument) => argument.unwrap_or_default().to_owned(),
            (Some('L'), argument) => argument.map_or_else(|| "NULL".to_owned(), quote_literal),
            (Some('I'), Some(argument)) => quote_ident(argument),
            (Some('I'), None) => {
                return Err(sql_error("22004", "null values cannot be formatted as an SQL identifier"));
            }
            _ => {
                return Err(invalid_format(
                    "format() takes %s, %I and %L, with a position and a fixed width",
                ));
            }
        };

        let padding = " ".repeat(bounded_count(width.unwrap_or(0) - length(&text), 1)?);
        output.extend(if specifier.starts_with('-') { [text, padding] } else { [padding, text] });
        rest = chars.as_str();
    }
    Ok(owned(output + rest))
}
