//! `Choice`: what a pin (a user's override of schema inference) does with its column. This file also has its text
//! syntax, such as `long`, `date(%F)` or `fields(json)`, which commands and the stored formats share.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use text_fields::{LineFormat, TimeFormat, TimeZone};

use crate::inference::decimal_mark::DecimalMark;
use crate::inference::kind::Kind;
use crate::inference::names::{TEXT, looks_like_data};
use crate::inference::time::Unit;

/// What a pin does with its column.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub(super) enum Choice {
    /// A type without further options.
    Type(Kind),
    /// A date or a timestamp that is read with a format.
    Formatted(Kind, TimeFormat),
    /// A timestamp whose values without an offset are local times of a zone.
    Zoned(Option<TimeFormat>, TimeZone),
    /// A date or a timestamp whose numbers are Unix timestamps in this unit.
    Counted(Kind, Unit),
    /// A double whose strings are read with this decimal mark.
    Number(DecimalMark),
    /// A string that is split into fields.
    Fields(Parser),
    /// The type is inferred. From a user, this choice removes a pin. A schema stores it only for a *guess*: a column
    /// that a producer has declared, here without a type.
    Auto,
    /// The values are left out of the table.
    Dropped,
}

/// How a string is split into fields.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Parser {
    Json,
    Line(LineFormat),
}

impl Choice {
    /// Returns an explanation if the format is valid but probably a mistake, because it would match hardly any value.
    pub(super) fn mistake(&self) -> Option<String> {
        match self {
            Choice::Formatted(_, format) | Choice::Zoned(Some(format), _) => format.mistake(),
            Choice::Fields(Parser::Line(format)) => format.pattern()?.mistake(),
            _ => None,
        }
    }

    /// Upgrades the line format, if there is one, to version 2.
    pub(super) fn into_v2(self) -> Choice {
        match self {
            Choice::Fields(Parser::Line(format)) => Choice::Fields(Parser::Line(format.into_v2())),
            other => other,
        }
    }

    /// Reads `time in ZONE` and `time(FORMAT) in ZONE`.
    fn zoned(kind: &str, zone: &str) -> Result<Choice, String> {
        let format = match kind.parse()? {
            Choice::Type(Kind::Time | Kind::LocalTime) => None,
            Choice::Formatted(Kind::Time | Kind::LocalTime, format) if !format.has_zone() => Some(format),
            _ => {
                return Err(
                    "only a timestamp without an offset takes a zone, as in time in Europe/Berlin".to_owned()
                );
            }
        };
        Ok(Choice::Zoned(format, zone.trim().parse()?))
    }
}

impl Parser {
    /// Returns whether this parser can produce a field with this key.
    pub(super) fn may_have(&self, key: &str) -> bool {
        match self {
            Parser::Json => true,
            Parser::Line(format) => format.may_have(key),
        }
    }
}

impl FromStr for Parser {
    type Err = String;

    fn from_str(text: &str) -> Result<Parser, String> {
        if text.trim().eq_ignore_ascii_case("json") {
            return Ok(Parser::Json);
        }
        let format: LineFormat = text.parse()?;
        if let Some(pattern) = format.pattern()
            && let Some(key) = pattern.keys().find(|key| *key == TEXT || looks_like_data(key))
        {
            return Err(format!("<{key}> would get no column of its own: give it another name"));
        }
        Ok(Parser::Line(format))
    }
}

impl FromStr for Choice {
    type Err = String;

    fn from_str(text: &str) -> Result<Choice, String> {
        // `TYPE in ZONE`. An " in " within the parentheses of a format is part of that format.
        if let Some((kind, zone)) = text.rsplit_once(" in ")
            && !zone.contains(')')
            && (kind.ends_with(')') || !kind.contains(" in "))
        {
            return Choice::zoned(kind, zone);
        }

        // `NAME` or `NAME(ARGUMENT)`.
        let call = text.trim().strip_suffix(')').and_then(|call| call.split_once('('));
        let (name, argument) = call.map_or((text, None), |(name, argument)| (name, Some(argument)));
        let name = name.trim().to_ascii_lowercase();
        match (name.as_str(), argument) {
            ("auto", None) => Ok(Choice::Auto),
            ("dropped", None) => Ok(Choice::Dropped),
            ("fields" | "fields_v1", Some(parser)) => parser.parse().map(Choice::Fields),
            ("fields_v2", Some(parser)) => parser.parse().map(Choice::Fields).map(Choice::into_v2),
            ("double", Some(example)) => DecimalMark::from_example(example).map(Choice::Number),
            ("date" | "time" | "timestamp" | "timestamptz" | "local_time", Some(unit))
                if let Some(unit) = Unit::named(unit) =>
            {
                Ok(Choice::Counted(name.parse()?, unit))
            }
            ("timestamp", Some(format)) => {
                let format: TimeFormat = format.parse()?;
                Ok(Choice::Formatted(if format.has_zone() { Kind::Time } else { Kind::LocalTime }, format))
            }
            ("date" | "time" | "timestamptz" | "local_time", Some(format)) => {
                Ok(Choice::Formatted(name.parse()?, format.parse()?))
            }
            _ => text.parse().map(Choice::Type).map_err(|error| {
                format!("{error}, nor date(FORMAT), timestamp(FORMAT), fields(FORMAT) or auto")
            }),
        }
    }
}

impl fmt::Display for Choice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Choice::Type(kind) => kind.fmt(f),
            Choice::Formatted(kind, format) => write!(f, "{kind}({format})"),
            Choice::Counted(kind, unit) => write!(f, "{kind}({})", unit.name()),
            Choice::Zoned(None, zone) => write!(f, "time in {zone}"),
            Choice::Zoned(Some(format), zone) => write!(f, "time({format}) in {zone}"),
            Choice::Number(mark) => write!(f, "double({})", mark.example()),
            Choice::Fields(Parser::Json) => f.write_str("fields(json)"),
            Choice::Fields(Parser::Line(format)) if format.is_v2() => write!(f, "fields_v2({format})"),
            Choice::Fields(Parser::Line(format)) => write!(f, "fields({format})"),
            Choice::Auto => f.write_str("auto"),
            Choice::Dropped => f.write_str("dropped"),
        }
    }
}

impl From<Choice> for String {
    fn from(choice: Choice) -> String {
        choice.to_string()
    }
}

impl TryFrom<String> for Choice {
    type Error = String;

    fn try_from(text: String) -> Result<Choice, String> {
        text.parse()
    }
}
