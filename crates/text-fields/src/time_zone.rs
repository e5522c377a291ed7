//! `TimeZone`: the zone in which timestamps without an offset are written.

use std::fmt;
use std::str::FromStr;

use chrono::{DateTime, TimeZone as _};
use chrono_tz::{TZ_VARIANTS, Tz};
use serde::{Deserialize, Serialize};

/// A zone of the IANA database, such as `Europe/Berlin`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct TimeZone(Tz);

impl TimeZone {
    /// Converts a local time to UTC, both in microseconds since 1970. A time that occurs twice, because the clocks go back,
    /// counts as the first. One that they skip gives `None`.
    pub fn to_utc(self, local_micros: i64) -> Option<i64> {
        let local = DateTime::from_timestamp_micros(local_micros)?.naive_utc();
        self.0.from_local_datetime(&local).earliest().map(|time| time.timestamp_micros())
    }
}

impl FromStr for TimeZone {
    type Err = String;

    fn from_str(text: &str) -> Result<TimeZone, String> {
        let zone = TZ_VARIANTS.iter().find(|zone| zone.name().eq_ignore_ascii_case(text));
        zone.copied()
            .map(TimeZone)
            .ok_or_else(|| format!("{text:?} is not a time zone such as Europe/Berlin or America/New_York"))
    }
}

impl fmt::Display for TimeZone {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0.name())
    }
}

impl From<TimeZone> for String {
    fn from(zone: TimeZone) -> String {
        zone.to_string()
    }
}

impl TryFrom<String> for TimeZone {
    type Error = String;

    fn try_from(text: String) -> Result<TimeZone, String> {
        text.parse()
    }
}
