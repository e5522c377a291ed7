//! `Pin`: an override of schema inference for one column, which sets its type, parses its strings, or drops it.
//!
//! A pin names its column by a *path* of *steps*. A step is a JSON key, or `[]` for the items of a list. Users set
//! most pins. A *guess* is a pin that a producer has declared, and that only sets the initial type.

use std::fmt;

use serde::{Deserialize, Serialize};
use text_fields::{TimeFormat, TimeZone};

use crate::inference::choice::{Choice, Parser};
use crate::inference::decimal_mark::DecimalMark;
use crate::inference::document::quoted;
use crate::inference::guesses::Guess;
use crate::inference::kind::Kind;
use crate::inference::names::{TEXT, plain_name};
use crate::inference::time::Unit;
use crate::inference::tree::DEPTH_MAX;

/// The step of a path that leads to the items of a list.
pub(super) const ITEMS: &str = "[]";

/// A user's override for a column, which sets its type, parses its strings, or drops it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[doc(alias("type override"))]
pub struct Pin {
    pub(super) path: Vec<String>,
    #[serde(rename = "type")]
    pub(super) choice: Choice,
    /// `Some` if the pin is a guess.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) guess: Option<Guess>,
}

impl Pin {
    /// Parses a path of keys such as `price`, `user.id`, `items[].price` or `"key.with.dots"`, and a type.
    ///
    /// Besides a [`Kind`], the type can be `date(FORMAT)` or `timestamp(FORMAT)` with strftime directives,
    /// `fields(FORMAT)` with `json`, `logfmt`, `access_log`, `syslog`, `cri` or a pattern, or `auto`, which removes the
    /// path's pin. `double(1,234.5)` and `double(1.234,5)` read strings with that decimal mark, and `time in ZONE`
    /// reads local times. `time(us)` and `date(days)` read numbers in that unit, which can also be `s`, `ms` or `ns`.
    ///
    /// `fields(FORMAT)` always means version 1 of a format here, so a program's tables keep their rows after an
    /// upgrade. `fields_v2(FORMAT)` ignores padding, and takes whole timestamps.
    ///
    /// # Errors
    /// The path or the type is invalid. The message explains the syntax.
    pub fn new(path: &str, kind: &str) -> Result<Pin, String> {
        let pin = Pin::parse(path, kind)?;
        if pin.is_dropped() {
            return Err("dropped is not a type: `loghold stream drop-column` drops a column".to_owned());
        }
        if let Some(mistake) = pin.choice.mistake() {
            return Err(mistake);
        }
        Ok(pin)
    }

    /// Like [`Pin::new`], for a table that has the `stored` pins. Here `fields(FORMAT)` means the newest version of
    /// the format. If the column already has version 1 of that format, it keeps it, so repeating a command changes
    /// nothing.
    ///
    /// # Errors
    /// Those of [`Pin::new`].
    pub fn newest(path: &str, kind: &str, stored: &[Pin]) -> Result<Pin, String> {
        let pin = Pin::new(path, kind)?;
        let is_stored = stored
            .iter()
            .any(|stored_pin| stored_pin.choice == pin.choice && is_similar(&stored_pin.path, &pin.path));
        if is_stored || kind.trim_start().to_ascii_lowercase().starts_with("fields_v1") {
            return Ok(pin);
        }
        Ok(Pin { choice: pin.choice.into_v2(), ..pin })
    }

    /// Returns the pin that removes all old and future values of a column from the table.
    ///
    /// # Errors
    /// The path is invalid. The message explains the syntax.
    pub fn dropped(path: &str) -> Result<Pin, String> {
        Pin::parse(path, "dropped")
    }

    /// Reads what [`Pin::path`] and [`Pin::type_text`] have written.
    pub(crate) fn parse(path: &str, kind: &str) -> Result<Pin, String> {
        let choice = kind.parse()?;
        let steps = parse_steps(path).filter(|steps| steps.len() <= DEPTH_MAX).ok_or_else(|| {
            format!(
                "{path:?} is not a path of up to {DEPTH_MAX} steps, such as price, user.id, items[].price or \
                 \"a.b\""
            )
        })?;
        Pin::of(steps, choice)
    }

    /// Creates a user's pin. Fails if `choice` is not allowed at this path.
    pub(super) fn of(path: Vec<String>, choice: Choice) -> Result<Pin, String> {
        let is_in_list = |steps: &[String]| steps.iter().any(|step| step == ITEMS);
        let reason = match &choice {
            Choice::Type(kind) if kind.is_nested() => {
                format!("a {kind} cannot be pinned: pin the columns in it, or pin it as json")
            }
            // Each list item would need a cell for every parsed field, which could exceed the per-record limits.
            Choice::Fields(_) if is_in_list(&path) || path.len() >= DEPTH_MAX => {
                format!("a string within a list, or {DEPTH_MAX} levels deep, cannot be split into fields")
            }
            Choice::Fields(Parser::Json) if path == [TEXT] => {
                format!(
                    "{TEXT} contains no JSON objects: a line that is a JSON object gets its columns without a pin"
                )
            }
            Choice::Dropped if path.len() > 1 && path.last().is_some_and(|step| step == ITEMS) => {
                "the items of a list cannot be dropped alone: drop the list, or a field of its items"
                    .to_owned()
            }
            _ => return Ok(Pin { path, choice, guess: None }),
        };
        Err(reason)
    }

    /// Returns the pin `auto` for the same path, which removes this pin.
    #[must_use]
    pub fn removal(&self) -> Pin {
        Pin { path: self.path.clone(), choice: Choice::Auto, guess: None }
    }

    /// Returns the path of keys, as [`Pin::new`] reads it.
    pub fn path(&self) -> String {
        path_text(self.path.iter().map(String::as_str))
    }

    /// Returns the keys of its path. `[]` leads to the items of a list.
    pub fn keys(&self) -> &[String] {
        &self.path
    }

    /// Returns the type of the pin's column. The pin `auto` and a drop have no type, and return [`Kind::Json`]. A
    /// guess without a type returns [`Kind::Text`].
    pub fn kind(&self) -> Kind {
        match self.choice {
            Choice::Type(kind) | Choice::Formatted(kind, _) | Choice::Counted(kind, _) => kind,
            Choice::Zoned(..) => Kind::Time,
            Choice::Number(_) => Kind::Double,
            // The fields of a line are top-level columns, and `_text` keeps the lines that do not match.
            Choice::Fields(_) if self.parses_lines() => Kind::Text,
            Choice::Fields(_) => Kind::Struct,
            Choice::Auto if self.is_guess() => Kind::Text,
            Choice::Auto | Choice::Dropped => Kind::Json,
        }
    }

    /// Returns the type with its format, as [`Pin::new`] reads it, or `dropped`.
    pub fn type_text(&self) -> String {
        self.choice.to_string()
    }

    /// Like [`Pin::type_text`] without the version of a line format, as [`Pin::newest`] reads it.
    pub fn unversioned_type_text(&self) -> String {
        match self.parser() {
            Some(Parser::Line(format)) => format!("fields({format})"),
            _ => self.type_text(),
        }
    }

    /// Returns the version of the pin's line format, if that format has several versions.
    pub fn format_version(&self) -> Option<u32> {
        let Some(Parser::Line(format)) = self.parser() else { return None };
        format.clone().into_v2().is_v2().then(|| if format.is_v2() { 2 } else { 1 })
    }

    /// Returns whether the pin at most chooses a [`Kind`]: it has no format, unit, zone or parser, and is no drop.
    pub fn is_plain(&self) -> bool {
        matches!(self.choice, Choice::Type(_)) || self.is_untyped()
    }

    /// Returns whether it is the pin `auto`.
    pub fn is_auto(&self) -> bool {
        matches!(self.choice, Choice::Auto) && !self.is_guess()
    }

    /// Returns whether it drops its column.
    pub fn is_dropped(&self) -> bool {
        matches!(self.choice, Choice::Dropped)
    }

    /// Returns whether it drops the column of another pin, or one that contains that column.
    pub fn drops(&self, other: &Pin) -> bool {
        let other_keys = || keys_of(&other.path);
        self.is_dropped() && self.spellings().iter().any(|keys| other_keys().take(keys.len()).eq(keys))
    }

    /// Returns the *spellings* of the pin's path: each sequence of keys that a drop of the path removes. Adjacent
    /// keys may be joined with a dot, so the path `a.b` has the spellings `["a", "b"]` and `["a.b"]`. No key is ever
    /// split.
    pub(super) fn spellings(&self) -> Vec<Vec<String>> {
        let mut spellings = vec![Vec::<String>::new()];
        for key in keys_of(&self.path) {
            let joined_spellings = spellings.iter().filter_map(|keys| {
                let (last, leading_keys) = keys.split_last()?;
                Some([leading_keys, &[format!("{last}.{key}")]].concat())
            });
            let joined_spellings: Vec<_> = joined_spellings.collect();
            for keys in &mut spellings {
                keys.push(key.to_owned());
            }
            spellings.extend(joined_spellings);
        }
        spellings
    }

    /// Returns the keys directly below the column at `parent` that lead to this pin's path, in any of its spellings.
    pub(super) fn keys_within(&self, parent: &[String]) -> Vec<String> {
        let parent: Vec<String> = keys_of(parent).map(str::to_owned).collect();
        let spellings = self.spellings();
        spellings.iter().filter_map(|keys| keys.strip_prefix(parent.as_slice())?.first().cloned()).collect()
    }

    /// Returns the path of the struct that receives the parsed fields. For lines, that is the root.
    pub(super) fn parent_of_fields(&self) -> &[String] {
        if self.path == [TEXT] { &[] } else { &self.path }
    }

    pub(super) fn parser(&self) -> Option<&Parser> {
        if let Choice::Fields(parser) = &self.choice { Some(parser) } else { None }
    }

    /// Returns whether the pin parses the records that are lines of text, rather than the strings of a key.
    pub(super) fn parses_lines(&self) -> bool {
        self.parser().is_some() && self.path == [TEXT]
    }

    pub(super) fn decimal_mark(&self) -> Option<DecimalMark> {
        if let Choice::Number(mark) = self.choice { Some(mark) } else { None }
    }

    pub(super) fn time_format(&self) -> Option<&TimeFormat> {
        match &self.choice {
            Choice::Formatted(_, format) | Choice::Zoned(Some(format), _) => Some(format),
            _ => None,
        }
    }

    pub(super) fn time_unit(&self) -> Option<Unit> {
        if let Choice::Counted(_, unit) = self.choice { Some(unit) } else { None }
    }

    pub(super) fn time_zone(&self) -> Option<TimeZone> {
        if let Choice::Zoned(_, zone) = self.choice { Some(zone) } else { None }
    }
}

impl fmt::Display for Pin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} as {}", self.path(), self.unversioned_type_text())
    }
}

/// Returns the steps of a path without those that lead into lists. The first step is always a key.
pub(super) fn keys_of(path: &[String]) -> impl Iterator<Item = &str> {
    path.iter()
        .enumerate()
        .filter(|(depth, step)| *depth == 0 || *step != ITEMS)
        .map(|(_, step)| step.as_str())
}

/// Returns whether two paths differ at most in their lists, in case, and in characters that SQL names lack.
pub(super) fn is_similar(one: &[String], other: &[String]) -> bool {
    let name = |key: &str| plain_name(key).to_lowercase();
    keys_of(one).map(name).eq(keys_of(other).map(name))
}

/// Parses a path into its steps: keys, and [`ITEMS`].
fn parse_steps(mut text: &str) -> Option<Vec<String>> {
    let mut steps = Vec::new();
    loop {
        let end = if text.starts_with('"') {
            let mut keys = serde_json::Deserializer::from_str(text).into_iter::<String>();
            steps.push(keys.next()?.ok()?);
            keys.byte_offset()
        } else {
            let key = text.split(['.', '[']).next().filter(|key| !key.is_empty())?;
            steps.push(key.to_owned());
            key.len()
        };
        text = text.get(end..)?;
        while let Some(rest) = text.strip_prefix(ITEMS) {
            steps.push(ITEMS.to_owned());
            text = rest;
        }
        if text.is_empty() {
            return Some(steps);
        }
        text = text.strip_prefix('.')?;
    }
}

/// Formats the steps of a path, with quotes around the keys that need them.
pub(super) fn path_text<'a>(steps: impl Iterator<Item = &'a str>) -> String {
    let mut text = String::new();
    for step in steps {
        let is_list = step == ITEMS && !text.is_empty();
        text.push_str(if is_list || text.is_empty() { "" } else { "." });
        let is_bare = is_list || !(step.is_empty() || step.contains(['.', '[', '"']));
        text.push_str(&if is_bare { step.to_owned() } else { quoted(step) });
    }
    text
}
