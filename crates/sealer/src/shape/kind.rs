//! `Kind`: the type of a column in a table that shapes itself.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// The most digits of a decimal that all engines read.
pub(super) const DIGITS_MAX: u8 = 38;

/// The type of a column in a table that shapes itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
#[non_exhaustive]
pub enum Kind {
    /// An object, with a column for each key.
    Struct,
    /// An array, with one column for its items.
    List,
    /// Any value, as JSON text.
    Json,
    /// A text. Other values are shown as JSON.
    Text,
    /// True or false.
    Bool,
    /// A whole number of 64 bits.
    Long,
    /// A floating-point number of 64 bits.
    Double,
    /// An exact number with so many digits, of which so many follow the point.
    Decimal(u8, u8),
    /// A day.
    Date,
    /// A moment, in microseconds.
    Time,
    /// A day and a time without a zone, in microseconds.
    LocalTime,
}

const NAMES: [(&str, Kind); 10] = [
    ("struct", Kind::Struct),
    ("list", Kind::List),
    ("json", Kind::Json),
    ("text", Kind::Text),
    ("bool", Kind::Bool),
    ("long", Kind::Long),
    ("double", Kind::Double),
    ("date", Kind::Date),
    ("time", Kind::Time),
    ("local_time", Kind::LocalTime),
];

/// What SQL and Iceberg call the same types.
const OTHER_NAMES: [(&str, Kind); 6] = [
    ("string", Kind::Text),
    ("varchar", Kind::Text),
    ("boolean", Kind::Bool),
    ("bigint", Kind::Long),
    ("timestamptz", Kind::Time),
    ("timestamp", Kind::LocalTime),
];

impl Kind {
    pub(super) fn is_nested(self) -> bool {
        matches!(self, Kind::Struct | Kind::List)
    }
}

impl FromStr for Kind {
    type Err = String;

    fn from_str(text: &str) -> Result<Kind, String> {
        let name = text.to_ascii_lowercase().replace(' ', "");
        let decimal = || {
            let numbers = name.strip_prefix("decimal(")?.strip_suffix(')')?;
            let (digits, scale) = numbers.split_once(',').unwrap_or((numbers, "0"));
            let digits = digits.parse().ok()?;
            let scale = scale.parse().ok()?;
            ((1..=DIGITS_MAX).contains(&digits) && scale <= digits).then_some(Kind::Decimal(digits, scale))
        };
        let named = NAMES.iter().chain(&OTHER_NAMES).find(|(known, _)| *known == name);
        named.map(|(_, kind)| *kind).or_else(decimal).ok_or_else(|| {
            format!(
                "{text:?} is not one of the types text, json, bool, long, double, decimal(P,S) with up to \
                 {DIGITS_MAX} digits, date, time and local_time"
            )
        })
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Kind::Decimal(digits, scale) = self {
            return write!(f, "decimal({digits},{scale})");
        }
        f.write_str(NAMES.iter().find(|(_, kind)| kind == self).map_or("", |(name, _)| name))
    }
}

impl From<Kind> for String {
    fn from(kind: Kind) -> String {
        kind.to_string()
    }
}

impl TryFrom<String> for Kind {
    type Error = String;

    fn try_from(text: String) -> Result<Kind, String> {
        text.parse()
    }
}
