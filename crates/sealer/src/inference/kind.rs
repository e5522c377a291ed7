//! `Kind`: the type of a column in an inferred schema, and the names by which users and stored schemas refer to it.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// The maximum decimal precision that all engines support.
pub(super) const DIGITS_MAX: u8 = 38;

/// The type of a column in an inferred schema.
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
    /// A string. Other values are converted to JSON text.
    Text,
    /// True or false.
    Bool,
    /// A 64-bit integer.
    Long,
    /// A 64-bit floating-point number.
    Double,
    /// A decimal with this precision and scale.
    Decimal(u8, u8),
    /// A calendar date.
    Date,
    /// A timestamp with time zone, in microseconds.
    Time,
    /// A timestamp without time zone, in microseconds.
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

/// The names of the same types in SQL and Iceberg.
const ALIASES: [(&str, Kind); 6] = [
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
            let numbers = name.strip_circumfix("decimal(", ')')?;
            let (digits, scale) = numbers.split_once(',').unwrap_or((numbers, "0"));
            let digits = digits.parse().ok()?;
            let scale = scale.parse().ok()?;
            ((1..=DIGITS_MAX).contains(&digits) && scale <= digits).then_some(Kind::Decimal(digits, scale))
        };
        let named = NAMES.iter().chain(&ALIASES).find(|(known_name, _)| *known_name == name);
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
