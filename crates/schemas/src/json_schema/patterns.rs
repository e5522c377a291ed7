//! Matches the names of properties against the keys of `patternProperties`.

use regex::{Regex, RegexBuilder};

use crate::json_schema::compatibility::{BYTES_PER_STEP, Checker};

const PATTERN_BYTES_MAX: usize = 4096;

/// The library does not tell the size of a compiled pattern, so it is the first of these limits that suffices.
const COMPILED_BYTES: [usize; 3] = [32 << 10, 256 << 10, 1 << 20];

pub(super) struct Pattern {
    regex: Regex,
    bytes: usize,
}

impl<'s> Checker<'s> {
    pub(super) fn is_match(&mut self, pattern: &'s str, name: &str) -> Result<bool, String> {
        let compiled = match self.patterns.remove(pattern) {
            Some(compiled) => compiled,
            None => self.compile(pattern)?,
        };
        // At worst, each byte of the name visits the whole pattern.
        self.spend(name.len().saturating_mul(compiled.bytes) >> 20)?;
        let is_match = compiled.regex.is_match(name);
        self.patterns.insert(pattern, compiled);
        Ok(is_match)
    }

    fn compile(&mut self, pattern: &str) -> Result<Pattern, String> {
        if pattern.len() <= PATTERN_BYTES_MAX {
            let translated = with_ascii_classes(pattern);
            for bytes in COMPILED_BYTES {
                self.spend(bytes / BYTES_PER_STEP + 10 * pattern.len())?;
                if let Ok(regex) =
                    RegexBuilder::new(&translated).size_limit(bytes).dfa_size_limit(bytes).build()
                {
                    return Ok(Pattern { regex, bytes });
                }
            }
        }
        Err(self.give_up(&format!("the pattern {pattern:?} cannot be checked")))
    }
}

/// Returns false only if no name can match both patterns.
pub(super) fn may_overlap(one: &str, other: &str) -> bool {
    prefix(one).starts_with(prefix(other)) || prefix(other).starts_with(prefix(one))
}

/// Returns a text that each matching name begins with.
fn prefix(pattern: &str) -> &str {
    let Some(rest) = pattern.strip_prefix('^').filter(|rest| !rest.contains('|')) else { return "" };
    let len = rest.bytes().take_while(|byte| byte.is_ascii_alphanumeric() || b"_-".contains(byte)).count();
    let is_last_optional = rest[len..].starts_with(['?', '*', '{']);
    &rest[..len.saturating_sub(usize::from(is_last_optional))]
}

/// In ECMA 262, digits and words are ASCII, and a class has no operators or inner classes.
fn with_ascii_classes(pattern: &str) -> String {
    let mut translated = String::new();
    let mut is_in_class = false;
    let mut letters = pattern.chars();
    while let Some(letter) = letters.next() {
        match letter {
            '\\' => match letters.next() {
                Some('d') => translated.push_str("[0-9]"),
                Some('D') => translated.push_str("[^0-9]"),
                Some('w') => translated.push_str("[0-9A-Za-z_]"),
                Some('W') => translated.push_str("[^0-9A-Za-z_]"),
                Some('b') if is_in_class => translated.push_str(r"\x08"),
                Some('b') => translated.push_str(r"(?-u:\b)"),
                Some('B') => translated.push_str(r"(?-u:\B)"),
                Some(plain @ ('<' | '>')) => translated.push(plain),
                other => translated.extend([letter].into_iter().chain(other)),
            },
            '[' | '&' | '~' if is_in_class => translated.extend(['\\', letter]),
            _ => {
                is_in_class = letter == '[' || (is_in_class && letter != ']');
                translated.push(letter);
            }
        }
    }
    translated
}
