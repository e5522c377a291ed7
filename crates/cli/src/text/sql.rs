//! Quotes values for SQL that a command generates.

/// Returns `text` as a string literal of SQL.
pub fn sql_literal(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}
