//! The values that each setting accepts.

use crate::settings::definition::{Definition, error};
use crate::settings::time_zone::TimeZone;
use crate::settings::{numbers, search_path};
use crate::{PostgresSession, QueryError};

/// The settings that change what a statement means or what follows an error. The server implements only their defaults.
const DEFAULT_ONLY: [&str; 6] = [
    "array_nulls",
    "default_with_oids",
    "exit_on_error",
    "quote_all_identifiers",
    "timezone_abbreviations",
    "transform_null_equals",
];

/// The spellings of `DateStyle`'s two parts, and their canonical forms.
const DATE_FORMATS: [(&str, &str); 4] =
    [("iso", "ISO"), ("sql", "SQL"), ("postgres", "Postgres"), ("german", "German")];
const DATE_ORDERS: [(&str, &str); 8] = [
    ("ymd", "YMD"),
    ("dmy", "DMY"),
    ("euro", "DMY"),
    ("european", "DMY"),
    ("mdy", "MDY"),
    ("us", "MDY"),
    ("noneuro", "MDY"),
    ("noneuropean", "MDY"),
];

/// Checks a new value of a setting for a connection, and returns it as `SHOW` prints it. A custom setting takes any.
pub fn normalize(name: &str, value: &str, session: &PostgresSession) -> Result<String, QueryError> {
    let Some(definition) = Definition::find(name) else { return Ok(value.to_owned()) };
    definition.ensure_changeable()?;

    let name = definition.name;
    let invalid = || error("22023", format!("invalid value for parameter \"{name}\": \"{value}\""));
    let unsupported = |hint: &str| {
        error("0A000", format!("unsupported value for parameter \"{name}\": \"{value}\"")).hint(hint)
    };
    let is_default = boolean(value).unwrap_or(value).eq_ignore_ascii_case(&definition.default);

    match name {
        "role" | "session_authorization" if value == session.user => Ok(value.to_owned()),
        "role" | "session_authorization" if is_default => Ok(definition.default.clone()),
        "role" | "session_authorization" => {
            Err(unsupported("the token determines the permissions: connect with another token"))
        }
        _ if DEFAULT_ONLY.contains(&name) && is_default => Ok(definition.default.clone()),
        _ if DEFAULT_ONLY.contains(&name) => {
            Err(unsupported(&format!("only \"{}\" is supported", definition.default)))
        }
        "client_encoding" => {
            encoding(value).map(str::to_owned).ok_or_else(|| unsupported("set the encoding to UTF8"))
        }
        "client_min_messages" if value.eq_ignore_ascii_case("debug") => Ok("debug2".to_owned()),
        "client_min_messages" if value.eq_ignore_ascii_case("info") => Ok("info".to_owned()),
        "DateStyle" => date_style(value, crate::settings::value_of(session, name).unwrap_or_default())
            .ok_or_else(invalid),
        "search_path" => search_path::parse(value).map(|_| value.to_owned()).ok_or_else(invalid),
        "TimeZone" => TimeZone::parse(value).map(|zone| zone.shown).ok_or_else(|| {
            invalid().hint("use a name such as 'Europe/Berlin', or the hours east of UTC such as 5.5")
        }),
        _ => by_type(definition, value).ok_or_else(invalid),
    }
}

fn by_type(definition: &Definition, value: &str) -> Option<String> {
    match definition.kind {
        "bool" => boolean(value).map(str::to_owned),
        "enum" => {
            let value = boolean(value).unwrap_or(value);
            definition.choices.split(',').find(|choice| choice.eq_ignore_ascii_case(value)).map(str::to_owned)
        }
        "integer" | "real" => {
            let number = definition.number(value)?;
            let range = definition.minimum.parse::<f64>().ok()?..=definition.maximum.parse().ok()?;
            range.contains(&number).then(|| numbers::show(number, definition.unit))
        }
        _ => Some(value.to_owned()),
    }
}

fn boolean(value: &str) -> Option<&'static str> {
    match value.to_ascii_lowercase().as_str() {
        "on" | "true" | "t" | "yes" | "y" | "1" => Some("on"),
        "off" | "false" | "f" | "no" | "n" | "0" => Some("off"),
        _ => None,
    }
}

/// Punctuation does not count: asyncpg sends `'utf-8'` with the quotes. `SQL_ASCII`, which psql sends in the C locale,
/// means no conversion, and so also gets UTF-8 from `PostgreSQL`.
fn encoding(value: &str) -> Option<&'static str> {
    let letters: String = value.chars().filter(char::is_ascii_alphanumeric).collect();
    match letters.to_ascii_lowercase().as_str() {
        "utf8" | "unicode" => Some("UTF8"),
        "sqlascii" => Some("SQL_ASCII"),
        _ => None,
    }
}

/// A part that `value` lacks stays as it is, except that `German` implies `DMY`.
fn date_style(value: &str, current: &str) -> Option<String> {
    let find = |spellings: &[(&str, &'static str)], word: &str| {
        spellings
            .iter()
            .find(|(spelling, _)| spelling.eq_ignore_ascii_case(word))
            .map(|(_, canonical)| *canonical)
    };
    let mut format = None;
    let mut order = None;
    let mut fallback = current;
    for word in value.split(',').map(str::trim) {
        if let Some(found) = find(&DATE_FORMATS, word) {
            format = Some(found);
        } else if word.eq_ignore_ascii_case("default") {
            fallback = "ISO, MDY";
        } else {
            order = Some(find(&DATE_ORDERS, word)?);
        }
    }
    let (old_format, old_order) = fallback.split_once(", ")?;
    let implied_order = if format == Some("German") { "DMY" } else { old_order };
    Some(format!("{}, {}", format.unwrap_or(old_format), order.unwrap_or(implied_order)))
}
