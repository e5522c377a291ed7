//! Finds `--where` conditions of `loghold stream erase` that are valid SQL, but may not mean what their author expects.
//! No I/O.

use api::reports::stream::ColumnReport;

use crate::sql_tokens::{Kind, tokens};

/// Returns the keywords and the identifiers, without their quotes.
fn words(condition: &str) -> Vec<String> {
    tokens(condition).filter_map(|token| token.name()).collect()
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
        words.iter().any(|word| word == key)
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
    let mut copied = 0;
    let mut follows_match = false;
    for token in tokens(condition).filter(|token| token.kind != Kind::Comment) {
        if follows_match && token.kind == Kind::String {
            rewritten.extend([
                &condition[copied..token.start],
                "('(?s:.*)(?:' || ",
                token.text,
                " || ')(?s:.*)')",
            ]);
            copied = token.end();
        }
        follows_match = token.text == "~" && !condition[..token.start].ends_with('~');
    }
    rewritten.push_str(&condition[copied..]);
    (rewritten != condition).then_some(rewritten)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_in_string_literals_are_not_identifiers() {
        assert_eq!(words(r#"a.b = 'it''s c' OR "d é">1"#), ["a", "b", "OR", "d é", "1"]);
        assert_eq!(words("a = $$_rest$$ /* it's _rest */ OR `b`"), ["a", "OR", "b"]);
    }

    #[test]
    fn only_the_patterns_of_the_regex_operators_are_widened() {
        assert_eq!(
            with_partial_matches("s ~ /* ' */ $$a$$ --").unwrap(),
            "s ~ /* ' */ ('(?s:.*)(?:' || $$a$$ || ')(?s:.*)') --"
        );
        assert_eq!(with_partial_matches("s ~~ 'a' AND t = '~' AND u ~* 'b'"), None);
        assert_eq!(with_partial_matches("f(s)!~ 'a'").unwrap(), "f(s)!~ ('(?s:.*)(?:' || 'a' || ')(?s:.*)')");
    }
}
