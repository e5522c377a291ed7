//! Matches the literals of a pattern of version 2, in which a run of spaces stands for any run of spaces.

/// Returns the text after a literal at its start.
pub(crate) fn strip_prefix<'a>(mut text: &'a str, mut literal: &str) -> Option<&'a str> {
    while let Some((word, after)) = literal.split_once(' ') {
        text = text.strip_prefix(word)?.strip_prefix(' ')?.trim_start_matches(' ');
        literal = after.trim_start_matches(' ');
    }
    text.strip_prefix(literal)
}

/// Returns the text before a literal at its end.
pub(crate) fn strip_suffix<'a>(mut text: &'a str, mut literal: &str) -> Option<&'a str> {
    while let Some((before, word)) = literal.rsplit_once(' ') {
        text = text.strip_suffix(word)?.strip_suffix(' ')?.trim_end_matches(' ');
        literal = before.trim_end_matches(' ');
    }
    text.strip_suffix(literal)
}

/// Splits a text at the first occurrence of a literal. It has to begin in the first line, because a stack trace below that
/// line has all kinds of separators.
pub(crate) fn split_once<'a>(text: &'a str, literal: &str) -> Option<(&'a str, &'a str)> {
    let bytes = text.as_bytes();
    let first = *literal.as_bytes().first()?;
    for at in memchr::memchr2_iter(first, b'\n', bytes) {
        let (before, rest) = text.split_at(at);
        // Trying each space of a long run would take quadratic time.
        let is_within_run = first == b' ' && before.ends_with(' ');
        if !is_within_run && let Some(after) = strip_prefix(rest, literal) {
            return Some((before, after));
        }
        if rest.starts_with('\n') {
            break;
        }
    }
    None
}
