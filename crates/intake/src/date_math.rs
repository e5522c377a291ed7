//! Resolves Elasticsearch's date math in index names, such as `<logs-{now/d}>` or `<logs-{now-1M{yyyy.MM|+01:00}}>`.

use std::fmt::Write;
use std::time::SystemTime;

use chrono::{DateTime, Datelike, FixedOffset, Months, NaiveDateTime, NaiveTime, TimeDelta, Timelike, Utc};

/// Elasticsearch's length limit of an index name. It also limits the work for each item of a request.
const NAME_BYTES_MAX: usize = 255;

const DEFAULT_FORMAT: &str = "yyyy.MM.dd";

/// Returns the index that a name in angle brackets stands for at the time `now`, or why it cannot be resolved.
pub(crate) fn resolve(name: &str, now: SystemTime) -> Result<String, &'static str> {
    let unsupported = "unsupported date math in the index name: use now, units from y to s, a numeric format and an \
        offset, as in <logs-{now-1d/d{yyyy.MM.dd|+01:00}}>";
    resolve_expressions(name, now.into()).ok_or(unsupported)
}

fn resolve_expressions(name: &str, now: DateTime<Utc>) -> Option<String> {
    let mut rest = name.strip_circumfix('<', '>').filter(|_| name.len() <= NAME_BYTES_MAX)?;
    let mut index = String::new();
    while let Some((text, expression)) = rest.split_once('{') {
        let (math, after_math) = expression.split_at(expression.find(['{', '}'])?);
        let (options, after) = match after_math.strip_prefix('{') {
            Some(options) => options.split_once("}}")?,
            None => (DEFAULT_FORMAT, after_math.strip_prefix('}')?),
        };
        let (format, zone) = options.split_once('|').unwrap_or((options, "UTC"));
        let offset: FixedOffset = if matches!(zone, "UTC" | "Z") { "+00:00" } else { zone }.parse().ok()?;
        let time = evaluate(math.strip_prefix("now")?, now.with_timezone(&offset).naive_local())?;
        index.push_str(text);
        write_time(&mut index, time, format)?;
        rest = after;
    }
    Some(index + rest)
}

/// Applies operations such as `-1d` and `/M` from left to right.
fn evaluate(mut operations: &str, mut time: NaiveDateTime) -> Option<NaiveDateTime> {
    while !operations.is_empty() {
        let (operator, operand) = operations.split_at_checked(1)?;
        let (digits, rest) = operand.split_at(operand.find(|letter: char| !letter.is_ascii_digit())?);
        let (unit, rest) = rest.split_at_checked(1)?;
        let count: i32 = if digits.is_empty() { 1 } else { digits.parse().ok()? };
        time = match operator {
            "+" => add(time, count, unit)?,
            "-" => add(time, -count, unit)?,
            "/" if count == 1 => round_down(time, unit)?,
            _ => return None,
        };
        operations = rest;
    }
    Some(time)
}

fn add(time: NaiveDateTime, count: i32, unit: &str) -> Option<NaiveDateTime> {
    let unit_seconds = match unit {
        "y" => return add(time, count.checked_mul(12)?, "M"),
        "M" if count < 0 => return time.checked_sub_months(Months::new(count.unsigned_abs())),
        "M" => return time.checked_add_months(Months::new(count.unsigned_abs())),
        "w" => 7 * 86_400,
        "d" => 86_400,
        "h" | "H" => 3600,
        "m" => 60,
        "s" => 1,
        _ => return None,
    };
    time.checked_add_signed(TimeDelta::try_seconds(i64::from(count) * unit_seconds)?)
}

fn round_down(time: NaiveDateTime, unit: &str) -> Option<NaiveDateTime> {
    let midnight = time.date().and_time(NaiveTime::MIN);
    match unit {
        "y" => midnight.with_ordinal(1),
        "M" => midnight.with_day(1),
        "w" => add(midnight, -time.weekday().num_days_from_monday().cast_signed(), "d"),
        "d" => Some(midnight),
        "h" | "H" => midnight.with_hour(time.hour()),
        "m" => time.with_second(0),
        "s" => Some(time),
        _ => None,
    }
}

/// Formats a time by the numeric pattern letters of Java's `DateTimeFormatter`.
fn write_time(out: &mut String, time: NaiveDateTime, format: &str) -> Option<()> {
    let year = u32::try_from(time.year()).ok()?;
    for letters in format.as_bytes().chunk_by(|left, right| left == right) {
        let number = match letters {
            b"yyyy" | b"uuuu" => year,
            b"yy" | b"uu" => year % 100,
            b"YYYY" => u32::try_from(time.iso_week().year()).ok()?,
            b"M" | b"MM" => time.month(),
            b"w" | b"ww" => time.iso_week().week(),
            b"d" | b"dd" => time.day(),
            b"H" | b"HH" => time.hour(),
            b"m" | b"mm" => time.minute(),
            b"s" | b"ss" => time.second(),
            [separator @ (b'.' | b'-' | b'_')] => {
                out.push(char::from(*separator));
                continue;
            }
            _ => return None,
        };
        write!(out, "{number:0width$}", width = letters.len()).ok()?;
    }
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn resolved(name: &str) -> Option<String> {
        resolve_expressions(name, "2024-03-22T12:00:00Z".parse().unwrap())
    }

    #[test]
    fn date_math_gives_the_names_that_elasticsearch_gives() {
        for (name, index) in [
            ("<logs-{now/d}>", "logs-2024.03.22"),
            ("<logs-{now/M}>", "logs-2024.03.01"),
            ("<logs-{now/M{yyyy.MM}}>", "logs-2024.03"),
            ("<logs-{now/M-1M{yyyy.MM}}>", "logs-2024.02"),
            ("<logs-{now/d{yyyy.MM.dd|+12:00}}>", "logs-2024.03.23"),
            ("<logs-{now/w}-000001>", "logs-2024.03.18-000001"),
            ("<{now+1y/y{yy}}_{now-13h/H{d-HH}}>", "25_21-23"),
            ("<logs>", "logs"),
        ] {
            assert_eq!(resolved(name).as_deref(), Some(index), "{name}");
        }
    }

    #[test]
    fn what_cannot_be_resolved_exactly_is_rejected() {
        for name in [
            "<logs-{now/d}",
            "<logs-{now/d>",
            "<logs-{today}>",
            "<logs-{now/2d}>",
            "<logs-{now+é}>",
            "<logs-{now+999999999y}>",
            "<logs-{now{MMM}}>",
            "<logs-{now{yyyy|Europe/Berlin}}>",
        ] {
            assert_eq!(resolved(name), None, "{name}");
        }
    }
}
