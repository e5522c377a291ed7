//! `JsonText`: which parts of a search in `to_json(column)` can only come from the column's strings.

use datafusion::arrow::datatypes::DataType;
use engine_rows::is_string;

const SYNTAX: [char; 8] = ['"', '\\', '[', ']', '{', '}', ',', ':'];

/// What can precede the rest of a string: the ends of `\u001f`, and the letters of escapes such as `\n`.
const ESCAPE: [&str; 5] = ["u", "0", "0", "01", "0123456789abcdef"];
const ESCAPE_LETTERS: &str = "bfnrt";

/// The characters of numbers, dates and timestamps.
const SCALAR_CHARACTERS: &str = "0123456789+-.etz ";

/// The text that `to_json` adds to the strings of a type, in lower case.
#[derive(Debug, Default)]
pub(super) struct JsonText {
    /// The keys of structs, and the names of values.
    words: Vec<String>,
    has_numbers: bool,
}

impl JsonText {
    /// Returns `None` for a type whose text is not known.
    pub(super) fn of(data_type: &DataType) -> Option<JsonText> {
        let mut text = JsonText::default();
        text.add(data_type)?;
        Some(text)
    }

    /// Returns the parts of a searched text that a match has in one of its strings.
    pub(super) fn stored_parts<'t>(&self, searched: &'t str) -> impl Iterator<Item = &'t str> {
        searched.split(SYNTAX).filter(|part| !self.may_add(part)).map(after_escape)
    }

    fn add(&mut self, data_type: &DataType) -> Option<()> {
        match data_type {
            DataType::List(item) => self.add(item.data_type())?,
            DataType::Struct(fields) => {
                for field in fields {
                    // Metadata may give a field another key.
                    let is_plain =
                        field.name().bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
                    if !is_plain || !field.metadata().is_empty() {
                        return None;
                    }
                    self.words.push(field.name().to_ascii_lowercase());
                    self.add(field.data_type())?;
                }
            }
            DataType::Boolean => self.words.push("false".to_owned()),
            DataType::Float64 => {
                self.words.push("-infinity".to_owned());
                self.has_numbers = true;
            }
            DataType::Int64 | DataType::Decimal128(..) | DataType::Date32 | DataType::Timestamp(..) => {
                self.has_numbers = true;
            }
            other => is_string(other).then_some(())?,
        }
        Some(())
    }

    fn may_add(&self, part: &str) -> bool {
        // Two other letters match ASCII ones in `ILIKE`.
        let part = part.to_ascii_lowercase().replace('\u{17f}', "s").replace('\u{212a}', "k");
        self.words.iter().any(|word| word.contains(&part))
            || (self.has_numbers && part.chars().all(|character| SCALAR_CHARACTERS.contains(character)))
    }
}

/// Removes the longest beginning that may be the end of an escape.
fn after_escape(part: &str) -> &str {
    let is_among = |character: char, allowed: &str| allowed.contains(character.to_ascii_lowercase());
    for skipped in 0..ESCAPE.len() {
        let mut characters = part.chars();
        if ESCAPE
            .iter()
            .skip(skipped)
            .all(|allowed| characters.next().is_some_and(|it| is_among(it, allowed)))
        {
            return characters.as_str();
        }
    }
    part.strip_prefix(|character| is_among(character, ESCAPE_LETTERS)).unwrap_or(part)
}
