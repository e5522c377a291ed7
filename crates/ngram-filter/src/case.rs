//! Case folding. It is part of the stored format, so it uses a fixed table instead of that of a Unicode version.
//!
//! Each character is folded by itself, so a folded substring is a substring of the folded text. ASCII letters are
//! folded later, while the n-grams are hashed.

/// How a search compares letters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Case {
    /// Exactly, like `LIKE` and `=`.
    Sensitive,
    /// By Unicode's simple case folding, like `ILIKE`.
    Insensitive,
    /// With the stored text in lower case, like `lower(text) LIKE …`.
    Lowered,
}

impl Case {
    /// Returns whether everything that matches this character of a search is folded to the same as the character.
    pub(crate) fn is_folded_alike(self, character: char) -> bool {
        match self {
            Case::Sensitive => true,
            Case::Lowered => character.is_ascii(),
            Case::Insensitive => {
                matches!(character, '\0'..='\x7f' | 'À'..='ÿ' | 'Ѐ'..='џ') || !has_case(character)
            }
        }
    }
}

fn has_case(character: char) -> bool {
    character.is_lowercase() || character.is_uppercase() || character.to_lowercase().ne([character])
}

/// Folds the letters of Latin-1 and basic Cyrillic, and all other characters that match one of them or an ASCII letter.
pub(crate) fn fold(text: &str) -> String {
    let mut folded = String::with_capacity(text.len());
    for character in text.chars() {
        let shifted = |distance| char::from_u32(u32::from(character) + distance).unwrap_or(character);
        let lower = match character {
            'À'..='Ö' | 'Ø'..='Þ' | '\u{410}'..='\u{42f}' => shifted(0x20),
            '\u{400}'..='\u{40f}' => shifted(0x50),
            // The lower case of `İ` is an `i` and a combining dot.
            '\u{130}' => {
                folded.push('i');
                '\u{307}'
            }
            '\u{178}' => 'ÿ',
            '\u{17f}' => 's',
            '\u{1c80}' => '\u{432}',
            '\u{1c81}' => '\u{434}',
            '\u{1c82}' => '\u{43e}',
            '\u{1c83}' => '\u{441}',
            '\u{1c84}' | '\u{1c85}' => '\u{442}',
            '\u{1c86}' => '\u{44a}',
            '\u{1e9e}' => 'ß',
            '\u{212a}' => 'k',
            '\u{212b}' => 'å',
            other => other,
        };
        folded.push(lower);
    }
    folded
}

#[cfg(test)]
mod tests {
    use regex::Regex;

    use super::*;

    fn folded(text: &str) -> String {
        fold(text).to_ascii_lowercase()
    }

    /// Arrow evaluates `ILIKE` with the `regex` crate.
    #[test]
    fn all_characters_that_ilike_takes_for_equal_are_folded_alike() {
        let all: String = ('\0'..=char::MAX).collect();
        let cased = Regex::new(r"[\p{Cased}\p{Changes_When_Casemapped}]").unwrap();
        let cased: String = cased.find_iter(&all).map(|found| found.as_str()).collect();
        for character in cased.chars().filter(|character| Case::Insensitive.is_folded_alike(*character)) {
            for equal in Regex::new(&format!("(?i){character}")).unwrap().find_iter(&cased) {
                assert_eq!(folded(equal.as_str()), folded(&character.to_string()), "{:?}", equal.as_str());
            }
        }
    }

    #[test]
    fn a_character_whose_lower_case_has_an_ascii_letter_is_folded_to_that() {
        for character in '\u{80}'..=char::MAX {
            if character.to_lowercase().any(|lower| lower.is_ascii()) {
                assert_eq!(folded(&character.to_string()), character.to_lowercase().to_string());
            }
        }
    }
}
