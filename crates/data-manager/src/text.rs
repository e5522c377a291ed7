//! Helpers for untrusted strings: strict integer parsing, and quoting for error messages. Pure.

/// The maximum number of characters of an invalid name that are shown in a message.
const QUOTED_CHARACTERS_MAX: usize = 64;

/// Parses digits only. The standard parser accepts a sign too.
pub(crate) fn parse_digits(text: &str) -> Option<u64> {
    if text.bytes().all(|byte| byte.is_ascii_digit()) { text.parse().ok() } else { None }
}

/// Returns an untrusted string escaped, truncated and quoted, for an error message.
pub(crate) fn quoted(text: &str) -> String {
    let mut escaped = text.escape_debug();
    let prefix: String = escaped.by_ref().take(QUOTED_CHARACTERS_MAX).collect();
    let ellipsis = if escaped.next().is_some() { "..." } else { "" };
    format!("\"{prefix}{ellipsis}\"")
}
