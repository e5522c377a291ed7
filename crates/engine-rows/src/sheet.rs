//! Keeps text from being evaluated when a spreadsheet opens CSV. Quotes do not prevent that.

use std::borrow::Cow;

/// No longer text is taken for a number or a date, except for plain digits. Excel limits a string in a formula to 255
/// characters.
const VALUE_BYTES_MAX: usize = 255;

/// The words that numbers, dates and times may have: exponents, separators, and the beginnings of months.
const VALUE_WORDS: [&str; 7] = ["e", "t", "z", "a", "p", "am", "pm"];
const MONTHS: [&str; 12] = [
    "january",
    "february",
    "march",
    "april",
    "may",
    "june",
    "july",
    "august",
    "september",
    "october",
    "november",
    "december",
];

/// Prevents CSV injection: text that would be evaluated as a formula gets an apostrophe before it.
pub(crate) fn without_formula(text: &str) -> Cow<'_, str> {
    let is_formula = text.starts_with(['\t', '\r']) || text.trim_start().starts_with(['=', '+', '-', '@']);
    if is_formula { format!("'{text}").into() } else { text.into() }
}

/// Returns a cell that shows this text. One such as `007` becomes the constant formula `="007"`.
pub(crate) fn as_text(text: &str) -> Cow<'_, str> {
    match without_formula(text) {
        Cow::Borrowed(_) if may_be_value(text) && text.len() > VALUE_BYTES_MAX => format!("'{text}").into(),
        Cow::Borrowed(_) if may_be_value(text) => format!("=\"{text}\"").into(),
        cell => cell,
    }
}

/// Returns whether a spreadsheet may convert the text to a number, a date or a boolean. Such text has no quote.
fn may_be_value(text: &str) -> bool {
    let is_part = |letter: char| letter.is_ascii_alphanumeric() || " .,:/-+%()$€£¥'\u{a0}".contains(letter);
    let is_value_word = |word: &str| {
        let word = word.to_ascii_lowercase();
        VALUE_WORDS.contains(&word.as_str())
            || (word.len() >= 3 && MONTHS.iter().any(|month| month.starts_with(&word)))
    };
    let mut words = text.split(|letter: char| !letter.is_ascii_alphabetic()).filter(|word| !word.is_empty());
    let is_boolean = ["true", "false"].iter().any(|word| text.trim_matches(' ').eq_ignore_ascii_case(word));
    is_boolean
        || (text.bytes().any(|byte| byte.is_ascii_digit())
            && text.chars().all(is_part)
            && words.all(is_value_word))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_text_that_a_spreadsheet_would_change_is_protected() {
        for text in ["007", "1.10", "1e5", "3/4", "SEPT2", "2026-03-01", "9:30 pm", "(5)", "TRUE"] {
            assert_eq!(as_text(text), format!("=\"{text}\""));
        }
        for text in ["=1+1", "+49 30", "@SUM(A1)"] {
            assert_eq!(as_text(text), format!("'{text}"));
        }
        for text in ["order 17", "May", "1\"&A1", ""] {
            assert_eq!(as_text(text), text);
        }
    }
}
