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

/// Returns a condition that holds in each row that `condition` may select, whatever the value of `column` is. It consists
/// of the operands of the outermost `AND` that do not mention that column.
pub(crate) fn without_column(condition: &str, column: &ColumnReport) -> String {
    let mut others = conjuncts(condition);
    others.retain(|conjunct| !mentions(conjunct, last_segment(&column.name)));
    // NULL may stand for a misfit of another column.
    let others = others.iter().map(|conjunct| format!("(\n{conjunct}\n) IS NOT FALSE AND "));
    others.chain(["true".to_owned()]).collect()
}

fn conjuncts(condition: &str) -> Vec<&str> {
    let mut conjuncts = Vec::new();
    let (mut start, mut depth, mut open_betweens) = (0, 0, 0);
    for token in tokens(condition) {
        match token.text.to_ascii_uppercase().as_str() {
            "(" | "[" | "{" | "CASE" => depth += 1,
            ")" | "]" | "}" | "END" => depth -= 1,
            // `end` may be the name of a field.
            _ if depth < 0 => return vec![condition],
            _ if depth > 0 => {}
            "OR" | "XOR" => return vec![condition],
            "BETWEEN" => open_betweens += 1,
            "AND" if open_betweens > 0 => open_betweens -= 1,
            "AND" => {
                conjuncts.push(&condition[start..token.start]);
                start = token.end();
            }
            _ => {}
        }
    }
    conjuncts.push(&condition[start..]);
    if depth == 0 { conjuncts } else { vec![condition] }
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
    fn only_the_outermost_and_separates_conjuncts() {
        assert_eq!(
            conjuncts("a BETWEEN 1 AND 2 and (b OR c) AND d = 'AND'"),
            ["a BETWEEN 1 AND 2 ", " (b OR c) ", " d = 'AND'"]
        );
        for whole in [
            "a AND b OR c",
            "CASE WHEN a AND b THEN c END",
            "NOT (a AND b)",
            "x.end AND (a OR b)",
            "a AND x.case OR b",
        ] {
            assert_eq!(conjuncts(whole), [whole]);
        }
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
