//! Finds `--where` conditions of `loghold stream erase` that are valid SQL, but may not mean what their author expects.
//! No I/O.

use api::reports::stream::ColumnReport;

/// A lexical token of a SQL condition. Only the kinds that the ambiguity checks need are distinguished.
#[derive(Debug, PartialEq, Eq)]
enum Token<'a> {
    /// A keyword, or an identifier without its quotes.
    Word(&'a str),
    /// A string literal.
    Literal,
    /// Whitespace, or a run of operator characters and punctuation.
    Other(&'a str),
}

/// Splits `condition` into tokens, each with its source text. An unclosed quote extends to the end.
fn tokenize(condition: &str) -> Vec<(Token<'_>, &str)> {
    let is_word = |letter: char| letter.is_alphanumeric() || letter == '_';
    let is_quote = |letter: char| letter == '\'' || letter == '"';
    let mut tokens = Vec::new();
    let mut rest = condition;
    while let Some(first) = rest.chars().next() {
        let len = if is_quote(first) {
            quoted_len(rest, first)
        } else {
            let ends_run = |letter: char| {
                is_quote(letter)
                    || is_word(letter) != is_word(first)
                    || letter.is_whitespace() != first.is_whitespace()
            };
            rest.find(ends_run).unwrap_or(rest.len())
        };
        let (text, after) = rest.split_at(len);
        let token = match first {
            '\'' => Token::Literal,
            '"' => Token::Word(text.trim_matches('"')),
            _ if is_word(first) => Token::Word(text),
            _ => Token::Other(text),
        };
        tokens.push((token, text));
        rest = after;
    }
    tokens
}

/// Returns the length of the quoted text at the start of `text`. A doubled quote does not close it.
fn quoted_len(text: &str, quote: char) -> usize {
    let mut letters = text.char_indices().skip(1).peekable();
    while let Some((index, letter)) = letters.next() {
        if letter == quote && letters.next_if(|(_, next)| *next == quote).is_none() {
            return index + 1;
        }
    }
    text.len()
}

fn words(condition: &str) -> Vec<&str> {
    let tokens = tokenize(condition).into_iter();
    tokens.filter_map(|(token, _)| if let Token::Word(word) = token { Some(word) } else { None }).collect()
}

fn last_segment(path: &str) -> &str {
    path.rsplit_once('.').map_or(path, |(_, last)| last).trim_matches('"')
}

/// Returns a column that was renamed because its record key differs from another only in case, if `condition` uses that
/// key. SQL ignores case, so it would resolve `userid` to the column `userId`, and not to the column `userid_2` that
/// holds the key `userid`.
pub(crate) fn shadowed_column<'c>(condition: &str, columns: &'c [ColumnReport]) -> Option<&'c ColumnReport> {
    let words = words(condition);
    columns.iter().filter(|column| column.is_renamed).find(|column| {
        let key = last_segment(&column.path);
        let names = || columns.iter().map(|other| last_segment(&other.name));
        words.contains(&key)
            && names().any(|name| name.eq_ignore_ascii_case(key))
            && names().all(|name| name != key)
    })
}

/// Returns the columns in `condition` that have misfits (values that do not match the column's type). Such cells are
/// NULL although the records have a value. A condition that mentions `_rest`, the column that keeps those values, is
/// assumed to handle them.
pub(crate) fn columns_with_misfits<'c>(
    condition: &str,
    columns: &'c [ColumnReport],
) -> Vec<&'c ColumnReport> {
    mentioned_columns(condition, columns, "_rest").into_iter().filter(|column| column.misfits > 0).collect()
}

/// Returns the text columns in `condition` that have converted values, which may be objects or arrays. A condition that
/// mentions `_exact`, the column that keeps the originals, is assumed to handle them.
pub(crate) fn columns_with_conversions<'c>(
    condition: &str,
    columns: &'c [ColumnReport],
) -> Vec<&'c ColumnReport> {
    let mentioned = mentioned_columns(condition, columns, "_exact").into_iter();
    mentioned.filter(|column| column.kind == "text" && column.conversions > 0).collect()
}

/// Returns the columns that `condition` mentions, or none if it mentions the system column `unless`.
fn mentioned_columns<'c>(
    condition: &str,
    columns: &'c [ColumnReport],
    unless: &str,
) -> Vec<&'c ColumnReport> {
    if mentions(condition, unless) {
        return Vec::new();
    }
    columns.iter().filter(|column| mentions(condition, last_segment(&column.name))).collect()
}

pub(crate) fn mentions(condition: &str, column: &str) -> bool {
    words(condition).iter().any(|word| word.eq_ignore_ascii_case(column))
}

/// Returns an SQL expression that is not NULL in the rows whose value did not match the type of `column`.
pub(crate) fn misfit_expression(column: &ColumnReport) -> String {
    if has_plain_path(column) { format!("_rest->'$.{}'", column.path) } else { "_rest".to_owned() }
}

/// Returns an SQL expression for the text of a converted value of `column`. If the column's path is no JSON path, the
/// expression is the object with all of the row's originals.
pub(crate) fn original_expression(column: &ColumnReport) -> String {
    if has_plain_path(column) { format!("(_exact->>'$.{}')", column.path) } else { "_exact".to_owned() }
}

fn has_plain_path(column: &ColumnReport) -> bool {
    column.path.chars().all(|letter| letter.is_ascii_alphanumeric() || "_.".contains(letter))
}

/// Returns the condition as `PostgreSQL` and `DuckDB` 2 read it, if that differs. There `~` and `!~` search for a
/// match, while Loghold and `DuckDB` 1 match the whole string.
pub(crate) fn with_partial_matches(condition: &str) -> Option<String> {
    let mut rewritten = String::new();
    let mut follows_match = false;
    for (token, text) in tokenize(condition) {
        match token {
            Token::Literal if follows_match => {
                rewritten.extend(["('(?s:.*)(?:' || ", text, " || ')(?s:.*)')"]);
            }
            _ => rewritten.push_str(text),
        }
        if !text.trim().is_empty() {
            follows_match = matches!(token, Token::Other(operator) if operator.ends_with('~') && !operator.ends_with("~~"));
        }
    }
    (rewritten != condition).then_some(rewritten)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_in_string_literals_are_not_identifiers() {
        assert_eq!(words(r#"a.b = 'it''s c' OR "d é">1"#), ["a", "b", "OR", "d é", "1"]);
    }

    #[test]
    fn only_the_patterns_of_the_regex_operators_are_widened() {
        assert_eq!(with_partial_matches("s ~~ 'a' AND t = '~' AND u ~* 'b'"), None);
        assert_eq!(with_partial_matches("f(s)!~ 'a'").unwrap(), "f(s)!~ ('(?s:.*)(?:' || 'a' || ')(?s:.*)')");
    }
}
