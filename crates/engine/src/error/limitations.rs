//! Rewords the errors for valid queries that `DataFusion` cannot plan. Its messages describe its own internals.

use query_wire::{QueryError, QueryErrorKind};

use crate::error::constructs::ASOF_HINT;

/// A part of `DataFusion`'s message, the message that replaces it, and a hint. The first match counts.
const LIMITATIONS: [(&str, &str, &str); 14] = [
    ("Unsupported LIMIT expression", VARIABLE_LIMIT, VARIABLE_LIMIT_HINT),
    ("Unsupported OFFSET expression", VARIABLE_LIMIT, VARIABLE_LIMIT_HINT),
    (
        "but was used in [Values",
        "IN, EXISTS, ANY and ALL with a subquery are not supported in VALUES",
        "write SELECT … UNION ALL SELECT …",
    ),
    ("Each ASOF equality condition", ASOF_SIDES, ASOF_HINT),
    ("ASOF MATCH_CONDITION left operand", ASOF_SIDES, ASOF_HINT),
    ("ASOF ON accepts only", "the ON after MATCH_CONDITION takes only equalities", ASOF_HINT),
    (
        "Unary operator '-' only supports",
        "only signed numbers and intervals can be negated",
        "cast the value, as in -(rank() OVER (…))::BIGINT",
    ),
    (
        "does not support logical expression",
        "an expression of this query is not supported in its clause",
        "compute it in a subquery, and use its column",
    ),
    (
        "only support Literal types",
        "the offset and the default of a window function must be constants",
        "for a default from the row, write CASE WHEN row_number() OVER w = 1 THEN y ELSE lag(x) OVER w END",
    ),
    (
        "literal for the second argument of nth_value",
        "the position of nth_value must be a constant integer",
        "write (array_agg(x) OVER w)[n]",
    ),
    (
        "Conflicting ordering requirements",
        "calls of string_agg with different ORDER BY clauses are not supported here",
        "write array_to_string(array_agg(x ORDER BY …), ',')",
    ),
    ("table function 'unnest' not found", ONE_LIST, SEVERAL_LISTS_HINT),
    ("unnest() requires exactly one argument", ONE_LIST, SEVERAL_LISTS_HINT),
    (
        "does not satisfy order requirements",
        "this sort order is not supported for this query",
        "if it selects a column twice, sort by the first of the two",
    ),
];
const VARIABLE_LIMIT: &str = "LIMIT and OFFSET take only constants";
const VARIABLE_LIMIT_HINT: &str = "write QUALIFY row_number() OVER (ORDER BY …) <= (SELECT …)";
const ASOF_SIDES: &str = "each condition of an ASOF JOIN must compare its left table with its right one";
const ONE_LIST: &str = "unnest takes one list, and no options";
const SEVERAL_LISTS_HINT: &str = "to pair the elements of several, write SELECT unnest(a), unnest(b); for nested lists, write unnest(unnest(a))";

pub(super) fn limitation_error(message: &str) -> Option<QueryError> {
    let (_, what, hint) = LIMITATIONS.iter().find(|(part, ..)| message.contains(part))?;
    Some(QueryError::new(QueryErrorKind::Query, *what).hint(*hint).sql_state("0A000"))
}
