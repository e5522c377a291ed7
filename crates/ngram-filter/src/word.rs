//! `Word`: finds a value as a whole word, such as one address among longer ones.

use regex::{Regex, RegexBuilder};

use crate::case::Case;
use crate::escapes::unescape;
use crate::search::Search;

/// These join words into a longer name, address or number if they stand between two of them.
const JOINERS: [char; 4] = ['.', '-', '@', '+'];

/// From here on, most scripts have no spaces between their words.
const FIRST_IDEOGRAPH: char = '\u{2e80}';

/// A value that is searched for in any case.
#[derive(Clone, Debug)]
pub struct Word {
    value: String,
    pattern: Regex,
}

impl Word {
    /// Returns `None` for a value without a letter or a digit, and for a huge one.
    pub fn new(value: &str) -> Option<Word> {
        let pattern = RegexBuilder::new(&regex::escape(value)).case_insensitive(true).build().ok()?;
        value.contains(char::is_alphanumeric).then(|| Word { value: value.to_owned(), pattern })
    }

    /// Returns what a filter must have for a match.
    pub fn search(&self) -> Search {
        Search::containing([self.value.as_str()], Case::Insensitive)
    }

    /// Returns whether a text has the value, also with the escapes of JSON.
    pub fn is_in(&self, text: &str) -> bool {
        self.is_plainly_in(text)
            || (text.contains('\\') && text.contains('"') && self.is_plainly_in(&unescape(text)))
    }

    /// Returns a text with an ellipsis wherever it has the value, even within a word.
    pub fn redact(&self, text: &str) -> String {
        self.pattern.replace_all(text, "…").into_owned()
    }

    fn is_plainly_in(&self, text: &str) -> bool {
        let mut from = 0;
        while let Some(found) = self.pattern.find_at(text, from) {
            let (before, _) = text.split_at(found.start());
            let (_, after) = text.split_at(found.end());
            let continues_before = self.value.starts_with(is_letter) && continues_word(before.chars().rev());
            // The escape may stand for a letter, which only the text without escapes shows.
            let continues_after =
                self.value.ends_with(is_letter) && (continues_word(after.chars()) || is_escape(after));
            if !continues_before && !continues_after {
                return true;
            }
            from = text.ceil_char_boundary(found.start() + 1);
        }
        false
    }
}

fn is_letter(character: char) -> bool {
    let is_accent = ('\u{300}'..='\u{36f}').contains(&character);
    (character.is_alphanumeric() && character < FIRST_IDEOGRAPH) || character == '_' || is_accent
}

fn continues_word(mut neighbours: impl Iterator<Item = char>) -> bool {
    let next = neighbours.next();
    next.filter(|next| !JOINERS.contains(next)).or_else(|| neighbours.next()).is_some_and(is_letter)
}

fn is_escape(text: &str) -> bool {
    let digits = text.strip_prefix("\\u").and_then(|rest| rest.get(..4));
    digits.is_some_and(|digits| digits.bytes().all(|digit| digit.is_ascii_hexdigit()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_is_found_only_as_a_whole_word() {
        for (value, text, is_found) in [
            ("ann@example.com", "ANN@Example.com", true),
            ("ann@example.com", "from joann@example.com to <ann@example.com>.", true),
            ("ann@example.com", "write to ann@example.com.", true),
            ("ann@example.com", r#"{"to":"hello\nann\u0040example.com"}"#, true),
            ("ann@example.com", "joann@example.com mary.ann@example.com bob+ann@example.com", false),
            ("ann@example.com", "ann@example.com.au ann@example.community annXexample.com", false),
            ("10.0.0.1", "10.0.0.12 110.0.0.1 10.0.0.1.5", false),
            ("10.0.0.1", "10.0.0.1:443", true),
            ("José", r#""jos\u00c9""#, true),
            ("Jos", r#""Jos\u00e9""#, false),
            ("Ann Lee", "Ann Lee's order", true),
            ("+4712345678", "tel+4712345678", true),
            ("田中", "これは田中さん", true),
            ("a a", "aa a a", true),
        ] {
            assert_eq!(Word::new(value).unwrap().is_in(text), is_found, "{value} in {text}");
        }
        assert!(Word::new(" @.").is_none());
    }
}
