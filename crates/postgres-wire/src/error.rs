//! Errors and warnings, with their SQLSTATE codes.

use query_wire::{QueryError, QueryErrorKind, STALE_STATEMENT};

pub(crate) const PROTOCOL_VIOLATION: &str = "08P01";
pub(crate) const FEATURE_NOT_SUPPORTED: &str = "0A000";
pub(crate) const INVALID_PARAMETER_VALUE: &str = "22023";
pub(crate) const SYNTAX_ERROR: &str = "42601";
pub(crate) const PROGRAM_LIMIT_EXCEEDED: &str = "54000";
pub(crate) const INTERNAL_ERROR: &str = "XX000";
const QUERY_CANCELED: &str = "57014";

/// Returns the error of a query that its client has canceled.
pub fn canceled() -> QueryError {
    QueryError::new(QueryErrorKind::Query, "canceling statement due to user request")
        .sql_state(QUERY_CANCELED)
}

/// Returns the error of a query that has exceeded its `statement_timeout`.
pub fn timed_out() -> QueryError {
    QueryError::new(QueryErrorKind::Time, "canceling statement due to statement timeout")
        .sql_state(QUERY_CANCELED)
}

/// The content of an `ErrorResponse` or a `NoticeResponse`.
#[derive(Debug)]
pub(crate) struct SqlError {
    pub(crate) code: String,
    pub(crate) message: String,
    pub(crate) hint: Option<String>,
    /// The 1-based character offset in the whole SQL text that the client sent.
    pub(crate) position: Option<usize>,
    /// The name of a function in `PostgreSQL`'s source, by which drivers recognize some errors.
    pub(crate) routine: Option<&'static str>,
}

impl SqlError {
    pub(crate) fn new(code: &str, message: impl Into<String>) -> SqlError {
        SqlError { code: code.to_owned(), message: message.into(), hint: None, position: None, routine: None }
    }

    pub(crate) fn hint(self, hint: impl Into<String>) -> SqlError {
        SqlError { hint: Some(hint.into()), ..self }
    }

    /// Sets the position to a byte offset in `text`.
    pub(crate) fn at(self, text: &str, offset: usize) -> SqlError {
        SqlError { position: text.get(..offset).map(|before| before.chars().count() + 1), ..self }
    }

    /// Drivers recognize this error by its routine, and prepare the statement again.
    pub(crate) fn stale_statement() -> SqlError {
        let error = SqlError::new(FEATURE_NOT_SUPPORTED, STALE_STATEMENT)
            .hint("the table's columns have changed: prepare the statement again");
        SqlError { routine: Some("RevalidateCachedQuery"), ..error }
    }

    pub(crate) fn invalid_utf8() -> SqlError {
        SqlError::new("22021", "invalid byte sequence for encoding \"UTF8\"")
    }

    /// Returns whether `PostgreSQL` raises this class of errors for a statement's text, and so in response to `Parse`.
    pub(crate) fn is_about_statement(&self) -> bool {
        ["0A", "25", "3F", "42"].iter().any(|class| self.code.starts_with(class))
    }
}

impl From<QueryError> for SqlError {
    fn from(error: QueryError) -> SqlError {
        if error.what == STALE_STATEMENT {
            return SqlError::stale_statement();
        }
        let code = error.sql_state.as_deref().unwrap_or(match error.cause {
            QueryErrorKind::Query => "42000",
            QueryErrorKind::NoTable => "42P01",
            QueryErrorKind::Memory => "53200",
            QueryErrorKind::Disk => "53100",
            QueryErrorKind::Time => QUERY_CANCELED,
            QueryErrorKind::Busy => "53000",
            QueryErrorKind::Table => "58030",
            QueryErrorKind::Engine => INTERNAL_ERROR,
        });
        SqlError { hint: error.hint, ..SqlError::new(code, error.what) }
    }
}
