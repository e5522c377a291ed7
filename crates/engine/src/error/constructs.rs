//! Names the constructs of other dialects that the engine lacks, each with a rewrite. Their own errors would name a token or
//! a column. `tests/server/sql/hints.slt` runs each rewrite.

use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan};
use query_wire::{QueryError, QueryErrorKind};

use crate::error::tokens::{is_word, start_of, tokenize};

pub(crate) const PIVOT_HINT: &str =
    "write an aggregate for each value, as in count(*) FILTER (WHERE kind = 'view') AS views, with GROUP BY";
pub(crate) const UNPIVOT_HINT: &str = "write FROM t, LATERAL (VALUES ('a', t.a), ('b', t.b)) v(name, value)";
pub(crate) const SAMPLE_HINT: &str = "write WHERE random() < 0.1, or ORDER BY random() LIMIT 100";
pub(crate) const ORDINALITY_HINT: &str =
    "write LATERAL (SELECT value, row_number() OVER () AS position FROM unnest(list) u(value)) t";
pub(crate) const ASOF_HINT: &str = "filter the right table in a subquery, or write LEFT JOIN LATERAL (SELECT … WHERE … ORDER BY time DESC LIMIT 1) b ON true";
const ELEMENTS_HINT: &str =
    "write a subquery, as in (SELECT coalesce(list(x + 1), []) FROM unnest(numbers) t(x) WHERE x > 0)";

const LAMBDA_FUNCTIONS: [&str; 8] = [
    "array_apply",
    "array_filter",
    "array_reduce",
    "array_transform",
    "list_apply",
    "list_filter",
    "list_reduce",
    "list_transform",
];

/// Well-known functions, each with a rewrite.
const FUNCTIONS: [(&str, &str); 10] = [
    ("array", "write (SELECT list(x ORDER BY …) FROM …)"),
    ("columns", "name the columns, or write * EXCLUDE (name)"),
    ("generate_subscripts", ORDINALITY_HINT),
    ("geomean", "write exp(avg(ln(x)))"),
    ("histogram", "write SELECT x, count(*) … GROUP BY x"),
    ("last_day", "write (date_trunc('month', x) + INTERVAL '1 month' - INTERVAL '1 day')::DATE"),
    ("list_aggregate", "write a subquery, as in (SELECT sum(x) FROM unnest(numbers) t(x))"),
    ("mode", "write (SELECT x FROM … WHERE x IS NOT NULL GROUP BY x ORDER BY count(*) DESC LIMIT 1)"),
    ("product", "for positive values, write exp(sum(ln(x)))"),
    ("typeof", "write arrow_typeof(x), or DESCRIBE before the query"),
];

/// Returns the rewrite of a function that does not exist.
pub(crate) fn function_hint(name: &str) -> Option<String> {
    FUNCTIONS.iter().find(|(known, _)| known.eq_ignore_ascii_case(name)).map(|(_, hint)| (*hint).to_owned())
}

/// Returns the error for a call with a lambda. Whatever else has failed, that would too.
pub(super) fn lambda_error(sql: &str) -> Option<QueryError> {
    let tokens = tokenize(sql);
    let [name, _] = tokens
        .array_windows()
        .find(|[name, next]| is_word(name, &LAMBDA_FUNCTIONS) && next.token == Token::LParen)?;
    Some(unsupported(&format!("{} with a lambda", name.token), ELEMENTS_HINT, name))
}

/// Returns the error for a construct that the parser lacks, which it has reported at `reported`.
pub(super) fn syntax_construct_error(tokens: &[TokenWithSpan], reported: usize) -> Option<QueryError> {
    let token = tokens.get(reported)?;
    let is_near = |offset: isize, words: &[&str]| {
        reported
            .checked_add_signed(offset)
            .and_then(|index| tokens.get(index))
            .is_some_and(|it| is_word(it, words))
    };
    // In parentheses, the parser takes the first word of a statement for a table or a column.
    let starts_with = |word| is_near(0, &[word]) || is_near(-1, &[word]) || is_near(-2, &[word]);

    let (construct, hint) = if starts_with("PIVOT") {
        ("PIVOT", PIVOT_HINT)
    } else if starts_with("UNPIVOT") {
        ("UNPIVOT", UNPIVOT_HINT)
    } else if is_near(0, &["SUMMARIZE"]) {
        ("SUMMARIZE", "write DESCRIBE for the types, and select min(x), max(x) and count(x)")
    } else if is_near(0, &["USING"]) && is_near(1, &["SAMPLE"]) {
        ("USING SAMPLE", SAMPLE_HINT)
    } else if is_near(0, &["FOR"]) && is_near(2, &["IN"]) {
        ("a list comprehension", ELEMENTS_HINT)
    } else if is_near(-1, &["ASOF"]) || (is_near(-2, &["ASOF"]) && is_near(-1, &["INNER"])) {
        (
            "this kind of ASOF JOIN",
            "write ASOF JOIN or ASOF LEFT JOIN with ON or USING, and swap the tables if needed",
        )
    } else {
        return None;
    };
    Some(unsupported(construct, hint, token))
}

fn unsupported(construct: &str, hint: &str, token: &TokenWithSpan) -> QueryError {
    let error = QueryError::new(QueryErrorKind::Query, format!("{construct} is not supported"));
    QueryError { place: Some(start_of(token)), ..error.hint(hint).sql_state("0A000") }
}
