//! Parses and formats human-readable sizes, rates and durations, and prints decimals and shell words.
//!
//! A size without a unit is in bytes, and a duration without a unit in seconds.

mod decimal;
mod shell;

use std::fmt::Display;
use std::time::Duration;

pub use crate::decimal::{TrailingZeros, show_decimal, write_decimal};
pub use crate::shell::shell_word;

/// The size units. The first four are used for output. A single letter means a power of 1,024, as in most download
/// tools.
const UNITS: [(&str, u64); 14] = [
    ("TiB", 1 << 40),
    ("GiB", 1 << 30),
    ("MiB", 1 << 20),
    ("KiB", 1 << 10),
    ("", 1),
    ("B", 1),
    ("TB", 1_000_000_000_000),
    ("GB", 1_000_000_000),
    ("MB", 1_000_000),
    ("kB", 1_000),
    ("T", 1 << 40),
    ("G", 1 << 30),
    ("M", 1 << 20),
    ("K", 1 << 10),
];

/// Parses `10MiB/s`, `10 MB` or `4096` as bytes per second.
pub fn parse_rate(text: &str) -> Result<u64, String> {
    let rate = parse_bytes(text.strip_suffix("/s").unwrap_or(text))?;
    if rate < 1_024 {
        return Err(format!("{rate} bytes per second is too low: the minimum is 1KiB/s"));
    }
    Ok(rate)
}

/// Parses `10MiB`, `1.5 GB` or `4096`.
pub fn parse_bytes(text: &str) -> Result<u64, String> {
    let (digits, unit) = split_unit(text);
    let Some((_, scale)) = UNITS.iter().find(|(name, _)| name.eq_ignore_ascii_case(unit)) else {
        let units = "use B, KiB, MiB, GiB, TiB, kB, MB, GB or TB, such as 10MiB";
        return Err(format!("{unit:?} is not a unit of size: {units}"));
    };
    parse_scaled(digits, *scale)
}

/// Parses `30`, `30s`, `1.5m`, `1h30m`, `10 min` or `500ms`.
pub fn parse_duration(text: &str) -> Result<Duration, String> {
    let mut remaining = text.trim();
    if split_unit(remaining).1.is_empty() {
        return parse_scaled(remaining, 1_000).map(Duration::from_millis);
    }
    let mut sum = Duration::ZERO;
    while !remaining.is_empty() {
        let (digits, unit) = split_unit(remaining);
        let end = unit.find(|ch: char| !ch.is_ascii_alphabetic()).unwrap_or(unit.len());
        let (unit, rest) = unit.split_at(end);
        // A capital `M` is rejected, because it could be read as months.
        let milliseconds = match unit {
            "ms" => 1,
            "s" | "sec" | "second" | "seconds" => 1_000,
            "m" | "min" | "minute" | "minutes" => 60_000,
            "h" | "hour" | "hours" => 3_600_000,
            "d" | "day" | "days" => 86_400_000,
            "w" => 604_800_000,
            _ => return Err(format!("{unit:?} is not a unit of time: use ms, s, m, h or d, such as 30s")),
        };
        let part = parse_scaled(digits, milliseconds).map(Duration::from_millis)?;
        sum = sum.checked_add(part).ok_or_else(|| format!("{text} is too large"))?;
        remaining = rest.trim_start();
    }
    Ok(sum)
}

/// Like [`parse_duration`], but requires a unit. Use it for retention periods, where guessing the unit could delete too
/// much data.
pub fn parse_age(text: &str) -> Result<Duration, String> {
    match split_unit(text) {
        (digits, "") => Err(format!("{digits:?} has no unit: write {digits}d for days, or h, m, s")),
        _ => parse_duration(text),
    }
}

/// Formats a size with three or four digits: `999 B`, `1.21 GiB`.
pub fn show_bytes(bytes: u64) -> String {
    for &(name, scale) in UNITS.iter().take(4) {
        if bytes >= scale {
            let hundredths = u128::from(bytes) * 100 / u128::from(scale);
            let integer = hundredths / 100;
            let fraction = hundredths % 100;
            return match integer {
                0..=9 => format!("{integer}.{fraction:02} {name}"),
                10..=99 => format!("{integer}.{} {name}", fraction / 10),
                _ => format!("{integer} {name}"),
            };
        }
    }
    format!("{bytes} B")
}

/// Formats a count with its noun, pluralized as needed: `1 chunk`, `2 chunks`.
pub fn counted<N: Copy + Display + PartialEq + From<u8>>(count: N, noun: &str) -> String {
    format!("{count} {noun}{}", if count == N::from(1) { "" } else { "s" })
}

/// Formats a duration in its two largest units: `1h 05m`, `2m 03s`, `12s`.
pub fn show_duration(duration: Duration) -> String {
    let seconds = duration.as_secs();
    match seconds {
        0 => format!("{}ms", duration.subsec_millis()),
        1..=59 => format!("{seconds}s"),
        60..=3_599 => format!("{}m {:02}s", seconds / 60, seconds % 60),
        3_600..=86_399 => format!("{}h {:02}m", seconds / 3_600, seconds % 3_600 / 60),
        _ => format!("{}d {:02}h", seconds / 86_400, seconds % 86_400 / 3_600),
    }
}

fn split_unit(text: &str) -> (&str, &str) {
    let text = text.trim();
    let unit_at = text.find(|c: char| c.is_ascii_alphabetic()).unwrap_or(text.len());
    let (digits, unit) = text.split_at(unit_at);
    (digits.trim_end(), unit)
}

/// Parses the decimal number `digits` and multiplies it by `scale`, without floating point. Allows up to six decimal
/// places.
fn parse_scaled(digits: &str, scale: u64) -> Result<u64, String> {
    let (integer, fraction) = digits.split_once('.').unwrap_or((digits, ""));
    let all_digits = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
    if integer.is_empty() || !all_digits(integer) || !all_digits(fraction) || fraction.len() > 6 {
        return Err(format!("{digits:?} is not a number, such as 10 or 1.5"));
    }
    let millionths = format!("{fraction:0<6}").parse::<u128>().unwrap_or_default();
    // The digits are already validated, so parsing can fail only by overflow.
    let integer = integer.parse::<u64>().map_or(u128::MAX, u128::from);
    let total =
        integer.saturating_mul(scale.into()).saturating_add(millionths * u128::from(scale) / 1_000_000);
    u64::try_from(total).map_err(|_| format!("{digits} of that unit is too large"))
}

/// Converts a duration to milliseconds for machine-readable reports. Saturates on overflow.
pub fn milliseconds(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_read_in_every_unit() {
        for (text, bytes) in [
            ("0", 0),
            ("4096", 4_096),
            ("4096B", 4_096),
            ("10MiB", 10 << 20),
            ("10 MiB", 10 << 20),
            ("10mib", 10 << 20),
            ("10M", 10 << 20),
            ("10MB", 10_000_000),
            ("1.5GiB", 3 << 29),
            ("0.25kB", 250),
            ("16TiB", 16 << 40),
        ] {
            assert_eq!(parse_bytes(text), Ok(bytes), "{text}");
        }
    }

    #[test]
    fn an_invalid_size_is_rejected() {
        for text in
            ["", "MiB", "-1", "1e9", "1,5MiB", "1.MiB.", ".5MiB", "5 parsecs", "99999999999TiB", "1.1234567B"]
        {
            assert!(parse_bytes(text).is_err(), "{text:?} was taken");
        }
        assert!(parse_bytes("18446744073709551616").is_err());
    }

    #[test]
    fn a_rate_may_end_in_per_second_and_has_a_lower_bound() {
        assert_eq!(parse_rate("10MiB/s"), Ok(10 << 20));
        assert_eq!(parse_rate("1KiB"), Ok(1_024));
        assert!(parse_rate("1000").is_err());
        assert!(parse_rate("10MiB/h").is_err());
    }

    #[test]
    fn times_are_read_in_every_unit() {
        for (text, milliseconds) in [
            ("30", 30_000),
            ("30s", 30_000),
            ("500ms", 500),
            ("1.5m", 90_000),
            ("2h", 7_200_000),
            ("1d", 86_400_000),
            ("1h30m", 5_400_000),
            ("1h 30m 5s", 5_405_000),
            ("10 min", 600_000),
            ("2 days", 172_800_000),
        ] {
            assert_eq!(parse_duration(text), Ok(Duration::from_millis(milliseconds)), "{text}");
        }
        for text in ["30M", "soon", "", "1h30", "1h-5m", "h", "99999999999999999999d"] {
            assert!(parse_duration(text).is_err(), "{text:?} was taken");
        }
        assert_eq!(parse_age("7d"), Ok(Duration::from_hours(168)));
        assert!(parse_age("7").unwrap_err().contains("write 7d"));
    }

    #[test]
    fn sizes_and_times_are_shown_short() {
        assert_eq!(show_bytes(999), "999 B");
        assert_eq!(show_bytes(1_024), "1.00 KiB");
        assert_eq!(show_bytes(u64::MAX), "16777215 TiB");
        assert_eq!(show_bytes(1_300_000_000), "1.21 GiB");
        assert_eq!(show_bytes(200 << 20), "200 MiB");
        assert_eq!(show_duration(Duration::from_millis(250)), "250ms");
        assert_eq!(show_duration(Duration::from_secs(62)), "1m 02s");
        assert_eq!(show_duration(Duration::from_mins(125)), "2h 05m");
    }
}
