//! The keywords that the prompt completes, and the quoting of names.

/// The keywords with which a statement begins.
pub(super) const STATEMENT_KEYWORDS: &str = "DESCRIBE EXPLAIN FROM SELECT SHOW VALUES WITH";

/// The keywords that usually follow a name or a value.
pub(super) const INFIX_KEYWORDS: &str = "AND AS ASC BETWEEN CROSS DESC ELSE END ESCAPE EXCEPT EXCLUDE FILTER FOLLOWING \
    FROM FULL GROUP HAVING ILIKE IN INNER INTERSECT IS JOIN LEFT LIKE LIMIT NATURAL NOT NULLS OFFSET ON OR ORDER OVER \
    PRECEDING QUALIFY RIGHT THEN UNION USING WHEN WHERE WINDOW";

/// The keywords that usually follow another keyword or an operator.
pub(super) const PREFIX_KEYWORDS: &str = "ALL ANALYZE BY CASE CAST CURRENT_DATE CURRENT_TIME CURRENT_TIMESTAMP DISTINCT \
    EXISTS FALSE INTERVAL LATERAL NOT NULL OUTER PARTITION RECURSIVE ROLLUP SELECT TABLES TRUE UNBOUNDED UNNEST WHEN";

/// The other words that the server does not read as a name.
const RESERVED: &str = "TOP TRIM";

pub(super) fn is_keyword(word: &str) -> bool {
    let lists = [STATEMENT_KEYWORDS, INFIX_KEYWORDS, PREFIX_KEYWORDS, RESERVED];
    lists.into_iter().flat_map(str::split_whitespace).any(|keyword| keyword.eq_ignore_ascii_case(word))
}

pub(super) fn quote(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

pub(super) fn quote_if_needed(name: &str) -> String {
    let is_letter = |c: char| c.is_alphabetic() || c == '_';
    let is_plain = name.starts_with(is_letter) && name.chars().all(|c| is_letter(c) || c.is_ascii_digit());
    if is_plain && !is_keyword(name) { name.to_owned() } else { quote(name) }
}

/// Quotes the parts of a table's name, which may be `DATASET.TABLE`.
pub(super) fn quote_path(table: &str) -> String {
    table.split('.').map(quote_if_needed).collect::<Vec<_>>().join(".")
}
