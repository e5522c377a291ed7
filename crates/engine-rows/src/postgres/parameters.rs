//! Converts parameters to their text format. So each type has only one parser, that of its cast.

use datafusion::error::Result;

use crate::json;
use crate::postgres::arrays::parse_array;
use crate::postgres::binary::{
    EPOCH_DAYS, EPOCH_MICROSECONDS, JSONB_VERSION, NUMERIC_NEGATIVE, NUMERIC_SPECIALS,
};
use crate::postgres::column::{DAY_MICROSECONDS, Interval, at};
use crate::postgres::sql_error;
use crate::postgres::text::{quote_element, write_bytea, write_float4, write_float8, write_uuid};
use crate::postgres::text_times::{
    Style, write_date, write_interval, write_padded, write_time, write_timestamp,
};
use crate::postgres::time::Zone;
use crate::postgres::types::PgType;

/// The most digits in base 10,000 that a `numeric` may have on either side of its point. A double has fewer. Without a
/// limit, eight bytes could stand for a text of 128 KiB.
const NUMERIC_DIGITS_MAX: i16 = 100;

/// Returns the text format of a value that is in the binary format.
pub fn binary_to_text(bytes: &[u8], pg_type: PgType) -> Result<String> {
    let mut text = Vec::new();
    let is_valid = decode(bytes, pg_type, &mut text).is_some();
    match String::from_utf8(text) {
        Ok(text) if is_valid => Ok(text),
        _ if pg_type.element().is_some() && take(&mut &*bytes).map(i32::from_be_bytes) > Some(1) => {
            Err(sql_error("0A000", "an array parameter must have one dimension"))
        }
        _ => Err(sql_error("22P03", format!("incorrect binary data for type {}", pg_type.sql_name()))),
    }
}

/// Returns a value that is in the text format. A UUID is compared as a string, so it gets its usual spelling: in lower
/// case and with hyphens, which psycopg omits.
pub fn normalized_text(bytes: &[u8], pg_type: Option<PgType>) -> Result<String> {
    let text =
        str::from_utf8(bytes).map_err(|_| sql_error("22021", "invalid byte sequence for encoding UTF8"))?;
    match pg_type {
        Some(PgType::Uuid) => normalized_uuid(text),
        Some(PgType::Array(PgType::Uuid)) => {
            let normalize =
                |text: Option<String>| text.map_or(Ok("NULL".to_owned()), |it| normalized_uuid(&it));
            let elements: Vec<_> = parse_array(text)?.into_iter().map(normalize).collect::<Result<_>>()?;
            Ok(format!("{{{}}}", elements.join(",")))
        }
        _ => Ok(text.to_owned()),
    }
}

fn normalized_uuid(text: &str) -> Result<String> {
    let digits = text.chars().filter(|ch| !matches!(ch, '-' | '{' | '}'));
    let number = digits.clone().try_fold(0, |high: u128, ch| Some(high << 4 | u128::from(ch.to_digit(16)?)));
    let Some(number) = number.filter(|_| digits.count() == 32) else {
        return Err(sql_error("22P02", format!("invalid input syntax for type uuid: \"{text}\"")));
    };
    binary_to_text(&number.to_be_bytes(), PgType::Uuid)
}

/// Returns `None` unless `bytes` is exactly one value.
fn decode(mut bytes: &[u8], pg_type: PgType, out: &mut Vec<u8>) -> Option<()> {
    let input = &mut bytes;
    match pg_type {
        PgType::Bool => out.push(if take(input)? == [0] { b'f' } else { b't' }),
        PgType::Int2 => json::write(&i16::from_be_bytes(take(input)?), out),
        PgType::Int4 => json::write(&i32::from_be_bytes(take(input)?), out),
        PgType::Int8 => json::write(&i64::from_be_bytes(take(input)?), out),
        _ if pg_type == PgType::Oid || pg_type.is_object_name() => {
            json::write(&u32::from_be_bytes(take(input)?), out);
        }
        PgType::Float4 => write_float4(f32::from_be_bytes(take(input)?), out),
        PgType::Float8 => write_float8(f64::from_be_bytes(take(input)?), out),
        PgType::Numeric => decode_numeric(input, out)?,
        PgType::Bytea => write_bytea(std::mem::take(input), out),
        PgType::Uuid => write_uuid(&take::<16>(input)?, out),
        // The largest value stands for infinity, and the smallest one for its opposite.
        PgType::Date => match i32::from_be_bytes(take(input)?) {
            infinite @ (i32::MIN | i32::MAX) => write_date(infinite, out),
            days => write_date(days.checked_add(EPOCH_DAYS)?, out),
        },
        PgType::Timestamp | PgType::Timestamptz => {
            let microseconds = match i64::from_be_bytes(take(input)?) {
                infinite @ (i64::MIN | i64::MAX) => infinite,
                microseconds => microseconds.checked_add(EPOCH_MICROSECONDS)?,
            };
            write_timestamp(
                microseconds,
                (pg_type == PgType::Timestamptz).then_some(Zone::UTC),
                Style::Sql,
                out,
            );
        }
        PgType::Time => {
            let microseconds = i64::from_be_bytes(take(input)?);
            write_time(
                (0..=DAY_MICROSECONDS).contains(&microseconds).then(|| microseconds.unsigned_abs())?,
                out,
            );
        }
        PgType::Interval => {
            let microseconds = i64::from_be_bytes(take(input)?);
            let days = i32::from_be_bytes(take(input)?);
            write_interval(Interval { months: i32::from_be_bytes(take(input)?), days, microseconds }, out);
        }
        PgType::Jsonb => out.extend_from_slice(std::mem::take(input).strip_prefix(&[JSONB_VERSION])?),
        PgType::Array(element) => decode_array(input, *element, out)?,
        PgType::Int2Vector | PgType::OidVector => return None,
        _ => out.extend_from_slice(std::mem::take(input)),
    }
    input.is_empty().then_some(())
}

fn take<const N: usize>(input: &mut &[u8]) -> Option<[u8; N]> {
    input.split_off(..N)?.try_into().ok()
}

fn decode_numeric(input: &mut &[u8], out: &mut Vec<u8>) -> Option<()> {
    let count = u16::from_be_bytes(take(input)?);
    let weight = i16::from_be_bytes(take(input)?);
    let sign = u16::from_be_bytes(take(input)?);
    let places = i16::from_be_bytes(take(input)?);
    let digits: Vec<u16> = (0..count).map(|_| take(input).map(u16::from_be_bytes)).collect::<Option<_>>()?;

    if let Some((text, _)) = NUMERIC_SPECIALS.iter().find(|(_, special)| *special == sign) {
        out.extend_from_slice(text.as_bytes());
        return Some(());
    }
    if ![0, NUMERIC_NEGATIVE].contains(&sign)
        || !(-NUMERIC_DIGITS_MAX..NUMERIC_DIGITS_MAX).contains(&weight)
        || !(0..4 * NUMERIC_DIGITS_MAX).contains(&places)
        || digits.iter().any(|digit| *digit > 9999)
    {
        return None;
    }

    let digit = |power: i16| usize::try_from(weight - power).map_or(0, |index| u64::from(at(&digits, index)));
    if sign == NUMERIC_NEGATIVE {
        out.push(b'-');
    }
    write_padded::<1>(digit(weight.max(0)), out);
    for power in (0..weight).rev() {
        write_padded::<4>(digit(power), out);
    }

    if places > 0 {
        out.push(b'.');
        let end = out.len() + usize::from(places.unsigned_abs());
        for power in 1..=(places + 3) / 4 {
            write_padded::<4>(digit(-power), out);
        }
        out.truncate(end);
    }
    Some(())
}

fn decode_array(input: &mut &[u8], element: PgType, out: &mut Vec<u8>) -> Option<()> {
    let dimensions = i32::from_be_bytes(take(input)?);
    let _has_nulls: [u8; 4] = take(input)?;
    if u32::from_be_bytes(take(input)?) != element.oid() || !(0..=1).contains(&dimensions) {
        return None;
    }
    let mut length = 0;
    if dimensions == 1 {
        length = u32::from_be_bytes(take(input)?);
        // Subscripts always begin at 1 here. Some drivers send 0 without meaning it.
        let _lower_bound: [u8; 4] = take(input)?;
    }
    out.push(b'{');
    for index in 0..length {
        if index > 0 {
            out.push(b',');
        }
        match i32::from_be_bytes(take(input)?) {
            -1 => out.extend_from_slice(b"NULL"),
            size => {
                let start = out.len();
                decode(input.split_off(..usize::try_from(size).ok()?)?, element, out)?;
                quote_element(out, start);
            }
        }
    }
    out.push(b'}');
    Some(())
}
