//! `Choice`: what a pin says about its column. Users and the stored formats write it as the pin's type.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use text_fields::{LineFormat, TimeFormat};

use crate::shape::decimal_mark::DecimalMark;
use crate::shape::kind::Kind;
use crate::shape::names::{TEXT, is_data};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub(super) enum Choice {
    Type(Kind),
    /// A date or a timestamp that is read with a format.
    Formatted(Kind, TimeFormat),
    /// A double whose strings are read with this decimal mark.
    Number(DecimalMark),
    /// A string that is split into fields.
    Fields(Parser),
    /// The type is inferred. This choice removes a pin, so no shape stores it.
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
    /// Says why a new pin would match hardly any value, although its type is valid.
    pub(super) fn mistake(&self) -> Option<String> {
        match self {
            Choice::Formatted(_, format) => format.mistake(),
            Choice::Fields(Parser::Line(LineFormat::Pattern(pattern))) => pattern.mistake(),
            _ => None,
        }
    }
}

impl Parser {
    /// Returns whether some string can have a field with this key.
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
        let format = text.parse()?;
        if let LineFormat::Pattern(pattern) = &format
            && let Some(key) = pattern.keys().find(|key| *key == TEXT || is_data(key))
        {
            return Err(format!("<{key}> would get no column of its own: give it another name"));
        }
        Ok(Parser::Line(format))
    }
}

impl FromStr for Choice {
    type Err = String;

    fn from_str(text: &str) -> Result<Choice, String> {
        let call = text.trim().strip_suffix(')').and_then(|call| call.split_once('('));
        let (name, argument) = call.map_or((text, None), |(name, argument)| (name, Some(argument)));
        let name = name.trim().to_ascii_lowercase();
        match (name.as_str(), argument) {
            ("auto", None) => Ok(Choice::Auto),
            ("dropped", None) => Ok(Choice::Dropped),
            ("fields", Some(parser)) => parser.parse().map(Choice::Fields),
            ("double", Some(example)) => DecimalMark::from_example(example).map(Choice::Number),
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
            Choice::Number(mark) => write!(f, "double({})", mark.example()),
            Choice::Fields(Parser::Json) => f.write_str("fields(json)"),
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
