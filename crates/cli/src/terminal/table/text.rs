//! Sanitizes, measures and wraps text for a terminal.

use std::borrow::Cow;

use unicode_width::UnicodeWidthChar;

const TAB: &str = "    ";
const SOFT_HYPHEN: char = '\u{ad}';
/// The variation selector that turns the narrow character before it into a wide emoji.
const EMOJI_SELECTOR: char = '\u{fe0f}';

/// Makes a value safe to print. Line feeds stay, tabs become spaces, and other control characters are escaped.
pub(super) fn sanitize(text: &str) -> Cow<'_, str> {
    if !text.chars().any(|letter| letter != '\n' && is_control(letter)) {
        return Cow::Borrowed(text);
    }
    let mut safe = String::with_capacity(text.len());
    for letter in text.chars() {
        match letter {
            '\n' => safe.push(letter),
            '\t' => safe.push_str(TAB),
            _ if is_control(letter) => safe.extend(letter.escape_default()),
            _ => safe.push(letter),
        }
    }
    Cow::Owned(safe)
}

/// Like [`sanitize`], but the result is a single line.
pub(super) fn sanitize_name(name: &str) -> String {
    sanitize(name).replace('\n', "\\n")
}

/// Includes Unicode's line separators and bidirectional controls, which could reorder the rest of a line.
fn is_control(letter: char) -> bool {
    letter.is_control() || matches!(letter, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Returns the display width of the widest line of a sanitized text.
///
/// Terminals disagree on whether an emoji sequence is one glyph. Adding up the characters gives the larger width, so
/// such a line may be misaligned, but never overflows.
pub(super) fn display_width(text: &str) -> usize {
    let line_width =
        |line: &str| if line.is_ascii() { line.len() } else { line.chars().map(char_width).sum() };
    text.split('\n').map(line_width).max().unwrap_or(0)
}

fn char_width(letter: char) -> usize {
    match letter {
        SOFT_HYPHEN | EMOJI_SELECTOR => 1,
        _ => letter.width().unwrap_or(0),
    }
}

/// Splits a sanitized text into lines of at most `width` cells. It drops nothing but the line feeds.
pub(super) fn wrap(text: &str, width: usize) -> Vec<&str> {
    let mut lines = Vec::new();
    for mut rest in text.split('\n') {
        while let Some(end) = find_break(rest, width) {
            let (line, after) = rest.split_at(end);
            lines.push(line);
            rest = after;
        }
        lines.push(rest);
    }
    lines
}

/// Returns where a line has to break, or `None` if it fits. Prefers a space or a comma in the second half of `width`.
fn find_break(line: &str, width: usize) -> Option<usize> {
    let mut used = 0;
    let mut after_word = None;
    let mut previous = 0;
    for (at, letter) in line.char_indices() {
        used += char_width(letter);
        // The first character always stays, so that wrapping makes progress.
        if used > width && at > 0 {
            let before_glyph = if letter == EMOJI_SELECTOR && previous > 0 { previous } else { at };
            return Some(after_word.unwrap_or(before_glyph));
        }
        if matches!(letter, ' ' | ',') && used > width / 2 {
            after_word = Some(at + 1);
        }
        previous = at;
    }
    None
}
