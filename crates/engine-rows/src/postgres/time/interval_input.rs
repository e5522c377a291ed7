//! Parses intervals: `1 day 2 hours ago`, `1h30m`, `1 day 02:30:00`, `1-6` and `P1DT2H`.

use datafusion::error::Result;

use crate::kernels::{to_float, to_integer};
use crate::postgres::time::calendar::{make_interval, negate, rounded};
use crate::postgres::time::fields::Unit;
use crate::postgres::time::{DAY, HOUR, Interval, MINUTE, SECOND, out_of_range, rejected};

/// The sums of the parts that have been read. They cannot overflow, because each amount has at most 64 bits.
#[derive(Default)]
struct Total {
    months: i128,
    days: i128,
    microseconds: i128,
}

/// Parses an interval as `PostgreSQL` does. A last number without a unit means seconds.
pub fn parse_interval(text: &str) -> Result<Interval> {
    let lowercase = text.trim().to_ascii_lowercase();
    let (words, is_ago) = lowercase.strip_suffix(" ago").map_or((lowercase.as_str(), false), |it| (it, true));
    let mut total = Total::default();
    let is_valid = match words.strip_prefix('p') {
        Some(designators) => total.add_iso(designators),
        None => total.add_words(words.trim_start_matches('@')),
    };
    is_valid.ok_or_else(|| {
        let message = format!("invalid input syntax for type interval: \"{text}\"");
        rejected("22007", message, "write it as '2 days 3 hours' or '01:30:00'")
    })?;
    let narrow = |part: i128| i64::try_from(part).map_err(|_| out_of_range("interval"));
    let interval = make_interval(narrow(total.months)?, narrow(total.days)?, narrow(total.microseconds)?)?;
    if is_ago { negate(interval) } else { Ok(interval) }
}

/// Splits off the leading amount, and the letters after it.
fn next_term(text: &str) -> (&str, &str, &str) {
    let unsigned = text.strip_prefix(['+', '-']).unwrap_or(text);
    let rest = unsigned.trim_start_matches(|it: char| it.is_ascii_digit() || ".:-".contains(it));
    let amount = text.strip_suffix(rest).unwrap_or_default();
    let word = rest.trim_start();
    let rest = word.trim_start_matches(|it: char| it.is_ascii_alphabetic());
    (amount, word.strip_suffix(rest).unwrap_or_default(), rest.trim_start_matches([' ', ',']))
}

impl Total {
    fn add_words(&mut self, text: &str) -> Option<()> {
        let mut text = text.trim_start();
        loop {
            let (amount, unit, rest) = next_term(text);
            match unit {
                "" if amount.contains(':') => self.add_clock(amount)?,
                "" if amount.rfind('-').is_some_and(|position| position > 0) => {
                    self.add_years_and_months(amount)?;
                }
                "" if rest.is_empty() => self.add(amount, Unit::Second)?,
                "" if next_term(rest).0.contains(':') => self.add(amount, Unit::Day)?,
                _ => self.add(amount, Unit::find(unit)?)?,
            }
            if rest.is_empty() {
                return Some(());
            }
            text = rest;
        }
    }

    fn add_iso(&mut self, text: &str) -> Option<()> {
        let (date, time) = text.split_once('t').unwrap_or((text, ""));
        for (part, is_time) in [(date, false), (time, true)] {
            for term in part.split_inclusive(|it: char| it.is_ascii_alphabetic()) {
                let (amount, designator) = term.split_at_checked(term.len() - 1)?;
                let unit = match (designator, is_time) {
                    ("m", false) => Unit::Month,
                    ("y" | "w" | "d", false) | ("h" | "m" | "s", true) => Unit::find(designator)?,
                    _ => return None,
                };
                self.add(amount, unit)?;
            }
        }
        (!text.is_empty()).then_some(())
    }

    /// Adds `HOURS:MINUTES[:SECONDS[.FRACTION]]` or `MINUTES:SECONDS.FRACTION`. The sign applies to the whole.
    fn add_clock(&mut self, clock: &str) -> Option<()> {
        let (hours, minutes, seconds) =
            match *clock.trim_start_matches(['+', '-']).split(':').collect::<Vec<_>>() {
                [minutes, seconds] if seconds.contains('.') => ("0", minutes, seconds),
                [hours, minutes] => (hours, minutes, "0"),
                [hours, minutes, seconds] => (hours, minutes, seconds),
                _ => return None,
            };
        let minutes = minutes.parse::<u8>().ok().filter(|minutes| *minutes < 60)?;
        let (seconds, fraction) = split_number(seconds).filter(|(whole, _)| (0..=60).contains(whole))?;
        let within_hour = i64::from(minutes) * MINUTE + seconds * SECOND + rounded(fraction * 1e6).ok()?;
        let length = i128::from(hours.parse::<u32>().ok()?) * i128::from(HOUR) + i128::from(within_hour);
        self.microseconds += if clock.starts_with('-') { -length } else { length };
        Some(())
    }

    fn add_years_and_months(&mut self, amount: &str) -> Option<()> {
        let (years, months) = amount.trim_start_matches(['+', '-']).split_once('-')?;
        let months = months.parse::<u8>().ok().filter(|months| *months < 12)?;
        let length = i128::from(years.parse::<u32>().ok()?) * 12 + i128::from(months);
        self.months += if amount.starts_with('-') { -length } else { length };
        Some(())
    }

    /// A fraction of a year rounds to months. That of a month or a week becomes days, and then microseconds.
    fn add(&mut self, amount: &str, unit: Unit) -> Option<()> {
        let (whole, fraction) = split_number(amount)?;
        let times = |factor: i64| i128::from(whole) * i128::from(factor);
        match unit {
            Unit::Month => {
                self.months += times(1);
                self.add_fraction_of_days(fraction * 30.0)?;
            }
            Unit::Week => {
                self.days += times(7);
                self.add_fraction_of_days(fraction * 7.0)?;
            }
            Unit::Day => {
                self.days += times(1);
                self.add_fraction(fraction, DAY)?;
            }
            _ if let Some(months) = unit.months() => {
                self.months += times(months) + i128::from(rounded(fraction * to_float(months.into())).ok()?);
            }
            _ => {
                self.microseconds += times(unit.microseconds()?);
                self.add_fraction(fraction, unit.microseconds()?)?;
            }
        }
        Some(())
    }

    fn add_fraction_of_days(&mut self, days: f64) -> Option<()> {
        self.days += to_integer(days)?;
        self.add_fraction(days.fract(), DAY)
    }

    /// Half a microsecond rounds towards zero.
    fn add_fraction(&mut self, fraction: f64, unit: i64) -> Option<()> {
        let microseconds = fraction * to_float(unit.into());
        self.microseconds += to_integer(microseconds.trunc() + microseconds.fract().round_ties_even())?;
        Some(())
    }
}

/// Splits a decimal number into its integer part and its fraction, both with its sign.
fn split_number(number: &str) -> Option<(i64, f64)> {
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    if !fraction.bytes().all(|digit| digit.is_ascii_digit()) {
        return None;
    }
    let whole =
        if matches!(whole, "" | "+" | "-") && !fraction.is_empty() { 0 } else { whole.parse().ok()? };
    let fraction: f64 = format!("0.{fraction}").parse().ok()?;
    Some((whole, if number.starts_with('-') { -fraction } else { fraction }))
}
