//! Parses dates and times in the forms of ISO 8601, with the variations that drivers send.

use std::sync::LazyLock;

use datafusion::error::Result;
use regex::Regex;

use crate::postgres::time::calendar::{checked, make_date, make_time, rounded};
use crate::postgres::time::zone::parse_offset;
use crate::postgres::time::{DAY, Kind, SECOND, Zone, out_of_range, rejected};

/// An optional date, time of day and zone. The date has separators or eight digits.
static SYNTAX: LazyLock<Result<Regex, regex::Error>> = LazyLock::new(|| {
    Regex::new(
        r"(?xi-u) ^
        (?: (\d{4,6}) [-/] (\d\d?) [-/] (\d\d?) | (\d{4}) (\d\d) (\d\d) )?
        (?: (?: ^ | \s+ | T )
            (?: (\d\d?) : (\d\d?) (?: : (\d\d?) (\.\d+)? )? | (\d\d) (\d\d) (\d\d) (\.\d+)? )
            (?: \s* (AM|PM) \b )? )?
        \s* ( [-+] [\d:]+ | [A-Z] [-+/:\w]* )? $",
    )
});

/// The parts of a date or time as it was written.
struct Written {
    /// The local time at which the date begins.
    date: Option<i64>,
    time: Option<i64>,
    zone: Option<Zone>,
}

/// Parses a value of a kind of date or time. A date gives its days. Only an instant heeds a zone in the text.
pub(super) fn parse(text: &str, kind: Kind, session: Zone) -> Result<i64> {
    let value = match (kind, read(text.trim())?) {
        (Kind::Time, Some(Written { time, .. })) => time,
        (_, Some(Written { date: Some(date), time, zone })) => {
            let local = date + time.unwrap_or(0);
            Some(match kind {
                Kind::Date => date / DAY,
                Kind::Instant => checked(zone.unwrap_or(session).instant(local))?,
                _ => local,
            })
        }
        _ => None,
    };
    value.ok_or_else(|| {
        let message = format!("invalid input syntax for type {}: \"{text}\"", kind.name());
        rejected("22007", message, "write it as '2026-01-01', '09:30:00' or '2026-01-01 09:30:00+01'")
    })
}

fn read(text: &str) -> Result<Option<Written>> {
    if text.eq_ignore_ascii_case("epoch") {
        return Ok(Some(Written { date: Some(0), time: None, zone: Some(Zone::UTC) }));
    }
    if text.trim_start_matches(['+', '-']).eq_ignore_ascii_case("infinity") {
        let hint = "write a distant date, such as '0001-01-01' or '9999-12-31'";
        return Err(rejected("0A000", "infinite dates and times are not supported", hint));
    }

    let Some(groups) = SYNTAX.as_ref().ok().and_then(|syntax| syntax.captures(text)) else { return Ok(None) };
    // Each part has two groups, one for each of its spellings.
    let part = |first: usize, second: usize| Some(groups.get(first).or_else(|| groups.get(second))?.as_str());
    let number = |first, second| part(first, second).and_then(|digits| digits.parse::<i64>().ok());

    let date = match (number(1, 4), number(2, 5), number(3, 6)) {
        (Some(year), Some(month), Some(day)) => Some(make_date(year, month, day)?),
        _ => None,
    };

    let time = match (number(7, 11), number(8, 12)) {
        (Some(hour), Some(minute)) => {
            let hour = match groups.get(15) {
                Some(_) if hour > 12 => return Err(out_of_range("time field value")),
                Some(half) => hour % 12 + if half.as_str().eq_ignore_ascii_case("PM") { 12 } else { 0 },
                None => hour,
            };
            let fraction = part(10, 14).and_then(|digits| digits.parse().ok()).unwrap_or(0.0);
            Some(make_time(hour, minute, number(9, 13).unwrap_or(0) * SECOND + rounded(fraction * 1e6)?)?)
        }
        _ if date.is_none() => return Ok(None),
        _ => None,
    };

    let zone = match groups.get(16).map(|zone| zone.as_str()) {
        Some(offset) if offset.starts_with(['+', '-']) => match parse_offset(offset) {
            Some(east) => Some(Zone::Fixed(east)),
            None => return Ok(None),
        },
        // `PostgreSQL` reads this as a time after `T`.
        Some(rest) if !rest.trim_start_matches(['T', 't']).starts_with(char::is_alphabetic) => {
            return Ok(None);
        }
        Some(era) if era.eq_ignore_ascii_case("BC") => return Err(out_of_range("date")),
        Some(name) => Some(Zone::parse(name)?),
        None => None,
    };

    Ok(Some(Written { date, time, zone }))
}
