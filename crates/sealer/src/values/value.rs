//! Converts one JSON value to the type that a plan gives its column. `Column::fill` calls this for each value of a
//! record. The result is a *cell*: the column's value in one row.
//!
//! A value that would lose digits is rejected, with two exceptions: an `f64` column gets the nearest double, and
//! timestamps are truncated to the microseconds that every engine supports.

use std::borrow::Cow;
use std::mem;

use arrow_schema::TimeUnit;
use base64::Engine;
use base64::alphabet;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use chrono::FixedOffset;

use crate::values::column::{Encoding, Type, TypeSet};
use crate::values::json::Json;
use crate::values::time_text::{TextTime, date_of_text, time_in_text};

/// A value that has been converted to its column's type.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Cell<'a> {
    Null,
    Bool(bool),
    /// An integer, the unscaled value of a decimal, a date in days since 1970, or a timestamp.
    Integer(i128),
    F64(f64),
    Text(Cow<'a, str>),
    Bytes(Cow<'a, [u8]>),
    List(Vec<Cell<'a>>),
}

/// The options for converting a value, besides the type of its column.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ParseOptions {
    pub(crate) types: TypeSet,
    pub(crate) encoding: Encoding,
    /// The zone of timestamps that have none.
    pub(crate) zone: Option<FixedOffset>,
}

/// The error of a conversion: a hint for the user. It is empty if the caller's message, which names the value and the
/// type, says enough.
type Advice = &'static str;

/// Converts a value to `column_type`, and stores it in `cell`, which must be null. The cell is written in place,
/// because returning it would cost as much as the conversion.
#[expect(
    clippy::inline_always,
    reason = "most values have the type of their column, and a call takes longer than they do"
)]
#[inline(always)]
pub(crate) fn fill<'a>(
    cell: &mut Cell<'a>,
    column_type: &Type,
    value: &'a Json<'_>,
    options: ParseOptions,
) -> Result<(), Advice> {
    let new_cell = match (column_type, value) {
        (Type::Utf8, Json::Text(text)) => Cell::Text(Cow::Borrowed(text)),
        (Type::I64, Json::Integer(number)) if i64::try_from(*number).is_ok() => Cell::Integer(*number),
        (Type::U64, Json::Integer(number)) if u64::try_from(*number).is_ok() => Cell::Integer(*number),
        _ => return convert(cell, column_type, value, options),
    };
    // The old cell is null and owns nothing, so forgetting it saves the call of its destructor.
    mem::forget(mem::replace(cell, new_cell));
    Ok(())
}

/// The slow path of [`fill`], which handles any value.
fn convert<'a>(
    cell: &mut Cell<'a>,
    column_type: &Type,
    value: &'a Json<'_>,
    options: ParseOptions,
) -> Result<(), Advice> {
    let is_text = matches!(column_type, Type::Utf8 | Type::Json);
    // Outside text columns, a blank string means null.
    if !is_text && value.text().is_some_and(|text| text.chars().all(char::is_whitespace)) {
        return Ok(());
    }

    *cell = match (column_type, value) {
        (Type::Bool, _) => Cell::Bool(boolean(value).ok_or("")?),
        (Type::I64, _) => Cell::Integer(i64::try_from(integer(value).ok_or("")?).map_err(|_| "")?.into()),
        (Type::U64, _) => Cell::Integer(u64::try_from(integer(value).ok_or("")?).map_err(|_| "")?.into()),
        (Type::F64, _) => Cell::F64(float(value).ok_or("")?),
        (Type::Utf8, Json::Text(text)) => Cell::Text(Cow::Borrowed(text)),
        (Type::Utf8, Json::Integer(_) | Json::Decimal(_)) => Cell::Text(number_text(value).ok_or("")?),
        (Type::Utf8, Json::Bool(is_true)) => Cell::Text(is_true.to_string().into()),
        (Type::Utf8, _) => return Err("`json` takes any value"),
        (Type::Json, _) => Cell::Text(value.to_string().into()),
        (Type::Binary, Json::Text(text)) => {
            let bytes = match options.encoding {
                Encoding::Hex => bytes_of_hex(text.strip_prefix("0x").unwrap_or(text)),
                Encoding::Base64 => base64(text),
            };
            Cell::Bytes(bytes.ok_or("")?.into())
        }
        (Type::Binary, _) => return Err(""),
        (Type::Timestamp(unit), _) => Cell::Integer(timestamp(value, *unit, options)?.into()),
        (Type::Date, _) => Cell::Integer(date(value).ok_or("")?.into()),
        (Type::Decimal(decimal), _) if options.encoding == Encoding::Base64 => {
            let bytes = value.text().and_then(base64).ok_or("")?;
            Cell::Integer(decimal.of_bytes(&bytes).ok_or("")?)
        }
        (Type::Decimal(decimal), _) => Cell::Integer(decimal.read(value).ok_or("")?),
        (Type::List(item_type), Json::List(list)) => {
            let mut cells = Vec::with_capacity(list.len());
            for item in list {
                let cell = cells.push_mut(Cell::Null);
                if !matches!(item, Json::Null) {
                    fill(cell, item_type, item, options)?;
                }
            }
            Cell::List(cells)
        }
        (Type::List(_), _) => return Err("it is no list"),
    };
    Ok(())
}

/// The maximum number of characters of a value in a message.
const PREVIEW_CHARS_MAX: usize = 80;

/// Formats a value for a message, truncated if it is long.
pub(crate) fn preview(value: &Json<'_>) -> String {
    let text = value.to_string();
    let mut preview: String = text.chars().take(PREVIEW_CHARS_MAX).collect();
    if preview.len() < text.len() {
        preview.push('…');
    }
    preview
}

/// Returns the text of a number, or a trimmed string, which may contain a number.
fn number_text<'a>(value: &'a Json<'_>) -> Option<Cow<'a, str>> {
    match value {
        Json::Integer(number) => Some(number.to_string().into()),
        Json::Decimal(text) => Some(Cow::Borrowed(text)),
        Json::Text(text) => Some(Cow::Borrowed(text.trim())),
        _ => None,
    }
}

/// Returns the number times 10^`places`, if that is an integer. The number may be a string, in decimal or with `0x`.
pub(crate) fn unscaled(value: &Json<'_>, places: u8) -> Option<i128> {
    let factor = || 10i128.checked_pow(places.into());
    match value {
        Json::Integer(number) => number.checked_mul(factor()?),
        Json::Decimal(text) => parse_unscaled(text, places.into()),
        Json::Text(text) => {
            let text = text.trim();
            match text.strip_prefix("0x").or_else(|| text.strip_prefix("0X")) {
                Some(digits) if digits.bytes().all(|digit| digit.is_ascii_hexdigit()) => {
                    i128::from_str_radix(digits, 16).ok()?.checked_mul(factor()?)
                }
                Some(_) => None,
                None => parse_unscaled(text, places.into()),
            }
        }
        _ => None,
    }
}

/// Returns the number if it is an integer.
#[inline]
pub(crate) fn integer(value: &Json<'_>) -> Option<i128> {
    if let Json::Integer(number) = value { Some(*number) } else { unscaled(value, 0) }
}

fn float(value: &Json<'_>) -> Option<f64> {
    let text = number_text(value)?;
    // The second attempt handles hexadecimal strings.
    nearest(&text).or_else(|| nearest(&integer(value)?.to_string()))
}

fn boolean(value: &Json<'_>) -> Option<bool> {
    match value {
        Json::Bool(is_true) => Some(*is_true),
        Json::Integer(0) => Some(false),
        Json::Integer(1) => Some(true),
        Json::Text(text) => match text.trim().to_ascii_lowercase().as_str() {
            "true" | "t" | "yes" | "1" => Some(true),
            "false" | "f" | "no" | "0" => Some(false),
            _ => None,
        },
        _ => None,
    }
}

/// Decodes base64 with or without `=` at its end, in the standard or the URL-safe alphabet.
fn base64(text: &str) -> Option<Vec<u8>> {
    const CONFIG: GeneralPurposeConfig =
        GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent);
    const STANDARD: GeneralPurpose = GeneralPurpose::new(&alphabet::STANDARD, CONFIG);
    const URL_SAFE: GeneralPurpose = GeneralPurpose::new(&alphabet::URL_SAFE, CONFIG);
    STANDARD.decode(text).or_else(|_| URL_SAFE.decode(text)).ok()
}

/// The last day of the year 9999, in days since 1970.
const DAYS_MAX: i128 = 2_932_896;

/// Parses a date from a string, from a number such as 20240501, or from a number of days since 1970.
fn date(value: &Json<'_>) -> Option<i32> {
    if let Some(days) = value.text().and_then(date_of_text) {
        return Some(days);
    }
    let number = integer(value)?;
    if (10_000_101..=99_991_231).contains(&number) {
        return date_of_text(&number.to_string());
    }
    i32::try_from(number).ok().filter(|_| number.abs() <= DAYS_MAX)
}

/// The last second of the year 9999. A later timestamp means that the plan has the wrong unit.
const SECONDS_MAX: i128 = 253_402_300_799;

/// How many excess digits of a timestamp may be truncated. Programs that keep seconds in a double print this many.
const TRUNCATED_DIGITS_MAX: u8 = 15;

/// Converts a timestamp to the unit in which the table stores it. `unit` is the unit of the input, if that is a number.
fn timestamp(value: &Json<'_>, unit: TimeUnit, options: ParseOptions) -> Result<i64, Advice> {
    // The decimal places of a second in the input, and in the table.
    let input_places: u8 = match unit {
        TimeUnit::Second => 0,
        TimeUnit::Millisecond => 3,
        TimeUnit::Microsecond => 6,
        TimeUnit::Nanosecond => 9,
    };
    let (stored_places, truncated_digits_max) = match options.types {
        TypeSet::Common => (6, TRUNCATED_DIGITS_MAX),
        // Seconds are stored as milliseconds, and nothing is truncated.
        TypeSet::First => (input_places.max(3), 0),
    };
    let power_of_ten = |places: u8| 10i128.pow(places.into());

    let parsed_text = value.text().map_or(TextTime::None, |text| time_in_text(text, options.zone));
    let units = match parsed_text {
        TextTime::Nanos(nanos) => {
            let nanos_per_unit = power_of_ten(9 - stored_places);
            (truncated_digits_max > 0 || nanos % nanos_per_unit == 0)
                .then(|| nanos.div_euclid(nanos_per_unit))
        }
        TextTime::None => {
            // The value is a number. Scale it until it is an integer, and then drop the digits that the table lacks.
            let missing_places = stored_places.saturating_sub(input_places);
            let excess_places = input_places.saturating_sub(stored_places);
            let truncate =
                |digits| Some(unscaled(value, missing_places + digits)?.div_euclid(power_of_ten(digits)));
            (0..=truncated_digits_max)
                .find_map(truncate)
                .map(|units| units.div_euclid(power_of_ten(excess_places)))
        }
        TextTime::NoZone => {
            return Err("it names no zone: `zone = \"UTC\"` in the plan says which one is meant");
        }
        TextTime::Year => return Err("it is a year"),
        TextTime::Day => {
            return Err(
                "it is a day: the type `date` takes it, or a `zone` in the plan makes it its midnight",
            );
        }
    };

    let units = units.ok_or("")?;
    if units.abs() > SECONDS_MAX * power_of_ten(stored_places) {
        return Err("that is after the year 9999: it counts another unit than the column's");
    }
    i64::try_from(units).map_err(|_| "")
}

/// Parses a number such as `12`, `1.0` or `2.5e3`, and returns it times 10^`places`, if that is an integer: `1.25`
/// with two places is 125.
fn parse_unscaled(text: &str, places: i64) -> Option<i128> {
    let (is_negative, digits) = match text.strip_prefix('-') {
        Some(digits) => (true, digits),
        None => (false, text.strip_prefix('+').unwrap_or(text)),
    };
    let (digits, exponent) = match digits.split_once(['e', 'E']) {
        Some((digits, exponent)) => (digits, exponent.parse::<i64>().ok()?),
        None => (digits, 0),
    };
    let (integer_part, fraction) = digits.split_once('.').unwrap_or((digits, ""));
    if integer_part.is_empty() && fraction.is_empty() {
        return None;
    }

    // Trailing zeros go into the exponent, so that `1200e-2` is an integer.
    let fraction = fraction.trim_end_matches('0');
    let trimmed_integer = if fraction.is_empty() { integer_part.trim_end_matches('0') } else { integer_part };
    let factor = 10i128.checked_pow(u32::try_from(fraction.len()).ok()?);
    let digits = match (parse_digits(trimmed_integer)?, parse_digits(fraction)?) {
        (0, 0) => return Some(0),
        (0, fraction) => fraction,
        (trimmed_integer, fraction) => trimmed_integer.checked_mul(factor?)?.checked_add(fraction)?,
    };

    // The result is `digits` times 10^`power`. A negative power means that it is not an integer.
    let power = i64::try_from(integer_part.len() - trimmed_integer.len())
        .ok()?
        .checked_sub(i64::try_from(fraction.len()).ok()?)?;
    let power = u32::try_from(power.checked_add(exponent)?.checked_add(places)?).ok()?;
    let value = digits.checked_mul(10i128.checked_pow(power)?)?;
    Some(if is_negative { -value } else { value })
}

/// Returns the value of these digits; 0 if there are none.
fn parse_digits(digits: &str) -> Option<i128> {
    /// Numbers with up to this many digits fit into 64 bits. Most numbers do.
    const U64_DIGITS_MAX: usize = 19;
    if !digits.bytes().all(|digit| digit.is_ascii_digit()) {
        return None;
    }
    match digits.len() {
        0 => Some(0),
        1..=U64_DIGITS_MAX => digits.parse::<u64>().ok().map(i128::from),
        _ => digits.parse().ok(),
    }
}

/// Returns the nearest `f64`; `None` for words such as `nan`.
fn nearest(text: &str) -> Option<f64> {
    text.parse().ok().filter(|value: &f64| value.is_finite())
}

/// Decodes hexadecimal digits in a tenth of the time that the crate `hex` takes, because no branch depends
/// on a digit. `None` for an odd number of digits, or for any other character.
fn bytes_of_hex(text: &str) -> Option<Vec<u8>> {
    let (pairs, []) = text.as_bytes().as_chunks::<2>() else { return None };
    let is_hex = text.bytes().fold(true, |is_hex, digit| is_hex & digit.is_ascii_hexdigit());
    // Only letters have the seventh bit set, and the last four bits of `a` and `A` are 1.
    let nibble = |digit: u8| (digit & 0x0f) + 9 * (digit >> 6);
    is_hex.then(|| pairs.iter().map(|&[high, low]| nibble(high) << 4 | nibble(low)).collect())
}

#[cfg(test)]
mod tests {
    use host::sim::Random;

    use super::*;

    fn read(kind: &str, json: &str, options: ParseOptions) -> Result<Cell<'static>, Advice> {
        let document = Json::parse(json.as_bytes()).unwrap();
        let mut cell = Cell::Null;
        fill(&mut cell, &Type::of_name(kind).unwrap(), &document, options).map(|()| owned(cell))
    }

    fn owned(cell: Cell<'_>) -> Cell<'static> {
        match cell {
            Cell::Null => Cell::Null,
            Cell::Bool(value) => Cell::Bool(value),
            Cell::Integer(value) => Cell::Integer(value),
            Cell::F64(value) => Cell::F64(value),
            Cell::Text(text) => Cell::Text(text.into_owned().into()),
            Cell::Bytes(bytes) => Cell::Bytes(bytes.into_owned().into()),
            Cell::List(cells) => Cell::List(cells.into_iter().map(owned).collect()),
        }
    }

    const PLAIN: ParseOptions = ParseOptions { types: TypeSet::Common, encoding: Encoding::Hex, zone: None };
    const FIRST: ParseOptions = ParseOptions { types: TypeSet::First, ..PLAIN };

    #[test]
    fn one_value_has_the_same_spellings_in_each_type_of_number() {
        for spelled in
            ["255", "255.0", "2.55e2", "\"255\"", "\" 255 \"", "\"0xff\"", "\"0XFF\"", "\"+255.0\""]
        {
            assert_eq!(read("i64", spelled, PLAIN), Ok(Cell::Integer(255)), "{spelled}");
            assert_eq!(read("u64", spelled, PLAIN), Ok(Cell::Integer(255)), "{spelled}");
            assert_eq!(read("u64", spelled, FIRST), Ok(Cell::Integer(255)), "{spelled}");
            assert_eq!(read("f64", spelled, PLAIN), Ok(Cell::F64(255.0)), "{spelled}");
            assert_eq!(read("decimal(10, 2)", spelled, PLAIN), Ok(Cell::Integer(25_500)), "{spelled}");
            assert_eq!(read("timestamp_s", spelled, PLAIN), Ok(Cell::Integer(255_000_000)), "{spelled}");
            assert_eq!(read("date", spelled, PLAIN), Ok(Cell::Integer(255)), "{spelled}");
        }
        for kind in ["i64", "u64", "f64", "decimal(10, 2)", "timestamp_s", "date", "bool"] {
            assert_eq!(read(kind, "\"\"", PLAIN), Ok(Cell::Null), "{kind}");
            for spelled in ["\"many\"", "\"0x\"x", "\"0x-1\"", "[1]", "{}"] {
                let spelled = spelled.trim_end_matches('x');
                assert!(read(kind, spelled, PLAIN).is_err(), "{kind} {spelled}");
            }
        }
    }

    #[test]
    fn values_fit_their_columns_without_loss() {
        for (kind, json, expected) in [
            ("u64", "18446744073709551615", Cell::Integer(u64::MAX.into())),
            ("i64", "\"-5\"", Cell::Integer(-5)),
            ("utf8", "12", Cell::Text("12".into())),
            ("utf8", "1.50", Cell::Text("1.50".into())),
            ("utf8", "true", Cell::Text("true".into())),
            ("utf8", "\"\"", Cell::Text("".into())),
            ("json", r#"["a", 1]"#, Cell::Text("[\"a\",1]".into())),
            ("binary", "\"0x0aFF\"", Cell::Bytes(vec![10, 255].into())),
            ("f64", "\"0.00001000\"", Cell::F64(1e-5)),
            ("bool", "1", Cell::Bool(true)),
            ("bool", "\"False\"", Cell::Bool(false)),
            (
                "list(i64)",
                "[1, \"0x2\", null]",
                Cell::List(vec![Cell::Integer(1), Cell::Integer(2), Cell::Null]),
            ),
            ("date", "\"2024-05-01\"", Cell::Integer(19_844)),
            ("date", "20240501", Cell::Integer(19_844)),
            ("date", "\"2024-05-01T00:00:00Z\"", Cell::Integer(19_844)),
        ] {
            assert_eq!(read(kind, json, PLAIN), Ok(expected), "{kind} {json}");
        }
        for (kind, json) in [
            ("u64", "-1"),
            ("u64", "1.5"),
            ("u64", "\"0x10000000000000000\""),
            ("i64", "9223372036854775808"),
            ("bool", "2"),
            ("binary", "\"0xabc\""),
            ("binary", "\"zz\""),
            ("f64", "true"),
            ("utf8", "[1]"),
            ("list(i64)", "1"),
            ("list(i64)", "[1.5]"),
            ("date", "\"2024-05-01T00:00:01Z\""),
            ("date", "20241301"),
        ] {
            assert!(read(kind, json, PLAIN).is_err(), "{kind} {json}");
        }
    }

    #[test]
    fn base64_is_read_where_the_plan_says_so() {
        let options = ParseOptions { encoding: Encoding::Base64, ..PLAIN };
        for (json, bytes) in
            [("\"wP/u\"", vec![0xc0, 0xff, 0xee]), ("\"_w==\"", vec![255]), ("\"_w\"", vec![255])]
        {
            assert_eq!(read("binary", json, options), Ok(Cell::Bytes(bytes.into())), "{json}");
        }
        assert_eq!(read("decimal(10, 2)", "\"AfQ=\"", options), Ok(Cell::Integer(500)));
        assert_eq!(read("decimal(10, 2)", "\"/w==\"", options), Ok(Cell::Integer(-1)));
        assert!(read("binary", "\"%\"", options).is_err());
    }

    #[test]
    fn a_time_is_kept_to_the_microsecond_in_whatever_unit_it_came() {
        const MICROS: i128 = 1_699_999_999_123_456;
        for (kind, json) in [
            ("timestamp_s", "1699999999.123456"),
            ("timestamp_s", "1699999999.1234567"),
            ("timestamp_s", "\"1699999999.123456789012\""),
            ("timestamp_ms", "1699999999123.456"),
            ("timestamp_us", "1699999999123456"),
            ("timestamp_us", "\"0x60a241810e000\""),
            ("timestamp_ns", "1699999999123456789"),
            ("timestamp_us", "\"2023-11-14T22:13:19.123456789Z\""),
        ] {
            assert_eq!(read(kind, json, PLAIN), Ok(Cell::Integer(MICROS)), "{kind} {json}");
        }
        assert_eq!(read("timestamp_s", "\"0x64b03553\"", PLAIN), Ok(Cell::Integer(1_689_269_587_000_000)));
        assert_eq!(
            read("timestamp_s", "\"1534614057.321\"", PLAIN),
            Ok(Cell::Integer(1_534_614_057_321_000))
        );
        assert!(read("timestamp_s", "1689269891000", PLAIN).unwrap_err().contains("another unit"));
        assert_eq!(read("timestamp_s", "\"2023\"", PLAIN), Err("it is a year"));
    }

    #[test]
    fn a_time_without_a_zone_has_that_of_the_plan() {
        let zone = |text: &str| ParseOptions { zone: Some(text.parse().unwrap()), ..PLAIN };
        let noon = 1_714_557_600_000_000;
        assert!(read("timestamp_us", "\"2024-05-01 10:00:00\"", PLAIN).unwrap_err().contains("zone"));
        assert!(read("timestamp_us", "\"2024-05-01\"", PLAIN).unwrap_err().contains("`date`"));
        assert_eq!(read("timestamp_us", "\"2024-05-01 10:00:00\"", zone("+00:00")), Ok(Cell::Integer(noon)));
        assert_eq!(
            read("timestamp_us", "\"2024-05-01T12:00:00.0\"", zone("+02:00")),
            Ok(Cell::Integer(noon))
        );
        assert_eq!(
            read("timestamp_us", "\"2024-05-01\"", zone("+14:00")),
            Ok(Cell::Integer(noon - 24 * 3_600_000_000))
        );
        assert_eq!(read("timestamp_us", "\"2024-05-01 10:00:00Z\"", zone("+05:00")), Ok(Cell::Integer(noon)));
    }

    #[test]
    fn a_store_of_the_first_releases_keeps_its_units_and_loses_nothing() {
        for (kind, json, expected) in [
            ("timestamp_s", "1.25", Some(1250)),
            ("timestamp_s", "1.2501", None),
            ("timestamp_ms", "\"1970-01-01T00:00:01.5Z\"", Some(1500)),
            ("timestamp_ms", "\"1970-01-01T00:00:01.123456Z\"", None),
            ("timestamp_us", "0.5", None),
            ("timestamp_ns", "\"1970-01-01T00:00:01.000000005Z\"", Some(1_000_000_005)),
        ] {
            assert_eq!(read(kind, json, FIRST).ok(), expected.map(Cell::Integer), "{kind} {json}");
        }
    }

    #[test]
    fn a_long_value_is_shown_by_its_beginning() {
        let long = format!("\"{}\"", "x".repeat(100));
        assert_eq!(preview(&Json::parse(long.as_bytes()).unwrap()), format!("{}…", &long[..80]));
    }

    #[test]
    fn whole_numbers_are_read_in_each_spelling() {
        for (text, places, value) in [
            ("0", 0, Some(0)),
            ("-0.00", 0, Some(0)),
            ("12", 0, Some(12)),
            ("+12", 0, Some(12)),
            ("1.0", 0, Some(1)),
            ("-2.5e3", 0, Some(-2500)),
            ("1200E-2", 0, Some(12)),
            ("00012.500", 1, Some(125)),
            ("1534614057.321597", 6, Some(1_534_614_057_321_597)),
            ("340282366920938463463", 0, Some(340_282_366_920_938_463_463)),
            ("1.5", 0, None),
            ("1e400", 0, None),
            ("1e99999999999999999999", 0, None),
            ("", 0, None),
            (".", 0, None),
            ("1.2.3", 0, None),
            ("0x1", 0, None),
            ("1 ", 0, None),
            ("é", 0, None),
        ] {
            assert_eq!(parse_unscaled(text, places), value, "{text:?}");
        }
    }

    #[test]
    fn a_number_is_the_same_wherever_its_point_stands() {
        let seed = std::env::var("LOGHOLD_SEED").map_or(1, |seed| seed.parse().unwrap());
        let mut dice = Random::new(seed);
        for _ in 0..20_000 {
            let digits = (u128::from(dice.next()) << 62 | u128::from(dice.next() >> 2)) >> dice.below(126);
            let places = dice.below(25);
            let zeros = dice.below(4);
            let mut text = format!("{digits:040}{:0<1$}", "", usize::try_from(zeros).unwrap());
            // Moves the point to the left, and adds the exponent that undoes this.
            let moved = dice.below(40);
            text.insert(text.len() - usize::try_from(moved).unwrap(), '.');
            let exponent = i128::from(moved) - i128::from(zeros) - i128::from(places);
            let text = format!("{text}e{exponent}");
            let expected = i128::try_from(digits).unwrap();
            assert_eq!(
                parse_unscaled(&text, i64::try_from(places).unwrap()),
                Some(expected),
                "seed {seed}: {text}"
            );
            let is_whole = digits.is_multiple_of(10);
            assert_eq!(
                parse_unscaled(&text, i64::try_from(places).unwrap() - 1).is_some(),
                is_whole,
                "seed {seed}: {text}"
            );
        }
    }

    #[test]
    fn the_nearest_number_is_the_one_that_others_read() {
        assert_eq!(nearest("91001.70563155565"), Some(91_001.705_631_555_65));
        assert_eq!(nearest("0.00001000"), Some(1e-5));
        for text in ["nan", "inf", "1e999", "", "1_000", "0x1"] {
            assert_eq!(nearest(text), None, "{text:?}");
        }
    }

    #[test]
    fn the_same_texts_are_hexadecimal_as_for_the_crate() {
        let seed = std::env::var("LOGHOLD_SEED").map_or(1, |seed| seed.parse().unwrap());
        let mut dice = Random::new(seed);
        for _ in 0..5_000 {
            let mut text: String = (0..dice.below(70))
                .map(|_| char::from(b"0123456789abcdefABCDEF"[usize::try_from(dice.below(22)).unwrap()]))
                .collect();
            if dice.once_in(3) {
                // Also the neighbours of the digits in ASCII, and characters that are longer than a byte.
                text.push(
                    ['/', ':', '@', 'G', '`', 'g', ' ', '\0', 'é', 'ａ']
                        [usize::try_from(dice.below(10)).unwrap()],
                );
                text.push_str(["", "0"][usize::try_from(dice.below(2)).unwrap()]);
            }
            assert_eq!(bytes_of_hex(&text), hex::decode(&text).ok(), "seed {seed}: {text:?}");
        }
    }
}
