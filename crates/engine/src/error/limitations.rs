//! Rewords the errors for valid queries that `DataFusion` cannot plan. Its messages describe its own internals.

use query_wire::{QueryError, QueryErrorKind};

/// A part of `DataFusion`'s message, the message that replaces it, and a hint. The first match counts.
const LIMITATIONS: [(&str, &str, &str); 11] = [
    (
        "Correlated scalar subquery must be aggregated",
        "a subquery that uses the outer row gives a value only with an aggregate, and without GROUP BY",
        "put its output in any_value(…), or write a LEFT JOIN",
    ),
    (
        "Accessing outer reference columns is not allowed",
        "a subquery cannot use the outer row in the optional side of an outer join",
        "join the outer table again inside the subquery, and compare its key with the outer row in WHERE",
    ),
    (
        "Unary operator '-' only supports",
        "only signed numbers and intervals can be negated",
        "cast the value, as in -(rank() OVER (…))::BIGINT",
    ),
    (
        "does not support logical expression OuterReferenceColumn",
        "a LATERAL subquery can use the outer row only in WHERE, without LIMIT, and beside an aggregate only as \
         inner = outer",
        "compute values in the outer select list, and aggregates with LEFT JOIN and GROUP BY; for the first rows of each \
         key, join a subquery that has row_number() OVER (PARTITION BY key ORDER BY …)",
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
const ONE_LIST: &str = "unnest takes one list";
const SEVERAL_LISTS_HINT: &str = "to pair the elements of several, write SELECT unnest(a), unnest(b)";

pub(super) fn limitation_error(message: &str) -> Option<QueryError> {
    let (_, what, hint) = LIMITATIONS.iter().find(|(part, ..)| message.contains(part))?;
    Some(QueryError::new(QueryErrorKind::Query, *what).hint(*hint).sql_state("0A000"))
}
