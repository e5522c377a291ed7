//! Finds `--where` conditions of `loghold stream erase` that are valid SQL, but may not mean what their author expects.
//! No I/O.

use api::reports::stream::ColumnReport;

use crate::sql_tokens::{Kind, Token, tokens};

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
/// NULL although the records have a value. A condition that looks a column up in `_rest`, which keeps those values, is
/// assumed to handle it.
pub(crate) fn columns_with_misfits<'c>(
    condition: &str,
    columns: &'c [ColumnReport],
) -> Vec<&'c ColumnReport> {
    let is_unseen = |column: &&ColumnReport| {
        column.misfits > 0 && may_read(condition, &column.name) && !looks_up(condition, "_rest", &column.path)
    };
    columns.iter().filter(is_unseen).collect()
}

/// Returns the text columns in `condition` that have converted values, which may be objects or arrays. A condition that
/// looks a column up in `_exact`, which keeps the originals, is assumed to handle it.
pub(crate) fn columns_with_conversions<'c>(
    condition: &str,
    columns: &'c [ColumnReport],
) -> Vec<&'c ColumnReport> {
    let is_unseen = |column: &&ColumnReport| {
        column.kind == "text"
            && column.conversions > 0
            && may_read(condition, &column.name)
            && !looks_up(condition, "_exact", &column.path)
    };
    columns.iter().filter(is_unseen).collect()
}

/// Returns whether `condition` names a column, a struct or list that contains it, or a field of it.
fn may_read(condition: &str, column: &str) -> bool {
    let segments: Vec<_> = column.split('.').map(|segment| segment.trim_matches(['"', '[', ']'])).collect();
    let tokens: Vec<_> = tokens(condition).filter(|token| token.kind != Kind::Comment).collect();
    (0..tokens.len()).any(|start| {
        let rest = tokens.split_at(start).1;
        let fields = rest.get(1..).unwrap_or_default().as_chunks().0.iter();
        let fields = fields.map_while(|[dot, name]| (dot.text == ".").then_some(name));
        let mut names = rest.first().into_iter().chain(fields).zip(&segments);
        names.all(|(token, segment)| token.name().is_some_and(|name| name.eq_ignore_ascii_case(segment)))
    })
}

/// Returns whether `condition` reads all of the JSON column `originals`, or has a JSON path to the key at `path`.
fn looks_up(condition: &str, originals: &str, path: &str) -> bool {
    let key = last_segment(before_list(path));
    let names_key = |token: Token<'_>| {
        token.kind == Kind::String
            && token.text.trim_matches('\'').split(['.', '/', '[', '"']).any(|part| part == key)
    };
    let mut uses = tokens(condition)
        .filter(|token| token.name().is_some_and(|name| name.eq_ignore_ascii_case(originals)));
    uses.any(|token| {
        !condition[token.end()..].trim_start().starts_with("->") || tokens(condition).any(names_key)
    })
}

fn before_list(path: &str) -> &str {
    path.split_once("[]").map_or(path, |(list, _)| list)
}

pub(crate) fn mentions(condition: &str, column: &str) -> bool {
    words(condition).iter().any(|word| word.eq_ignore_ascii_case(column))
}

/// Returns a condition that holds in each row that `condition` may select, whatever its misfits are. It consists of the
/// operands of the outermost `AND` that read no column with misfits.
pub(crate) fn without_misfits(condition: &str, columns: &[ColumnReport]) -> String {
    let mut others = conjuncts(condition);
    others.retain(|conjunct| columns_with_misfits(conjunct, columns).is_empty());
    others.iter().map(|conjunct| format!("(\n{conjunct}\n) AND ")).chain(["true".to_owned()]).collect()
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
    lookup_expression("_rest", column)
}

/// Returns an SQL expression for the text of a converted value of `column`.
pub(crate) fn original_expression(column: &ColumnReport) -> String {
    if column.path.contains("[]") { "_exact".to_owned() } else { lookup_expression("_exact", column) }
}

/// Returns the text of a column, or of the list that contains it, in the JSON column `originals`. If its path is no JSON
/// path, that is the object with all of the row's originals.
fn lookup_expression(originals: &str, column: &ColumnReport) -> String {
    let path = before_list(&column.path);
    if path.chars().all(|letter| letter.is_alphanumeric() || "_.-@ ".contains(letter)) {
        format!("({originals}->>'$.{path}')")
    } else {
        originals.to_owned()
    }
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
    fn a_column_is_read_through_its_struct_or_list_but_not_through_a_sibling() {
        for condition in ["o.id = 1", "t.O.\"id\" = 1", "o['id'] = 1", "to_json(o) LIKE '%1%'", "o.id.x = 1"]
        {
            assert!(may_read(condition, "o.id"), "{condition}");
        }
        assert!(may_read("list_contains(tags, 7)", "tags[]") && may_read("items[1].q = 1", "items[].q"));
        assert!(!may_read("o.name = 'o' AND id = 1", "o.id"));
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
