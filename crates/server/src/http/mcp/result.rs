//! `QueryResult`: the start of a query's result. Every value is a string, so that no client rounds an integer.

use query_wire::{QueryError, QueryErrorKind, ResultColumn};
use serde::Serialize;
use tokio::sync::mpsc::Receiver;

use crate::http::query::next_frame;
use crate::query::ResultPiece;

#[derive(Clone, Copy)]
pub(super) struct Limits {
    pub(super) rows: usize,
    /// Includes the names and types of the columns.
    pub(super) bytes: usize,
}

#[derive(Serialize)]
pub(super) struct QueryResult {
    pub(super) columns: Vec<ResultColumn>,
    pub(super) rows: Vec<Vec<Option<String>>>,
    #[serde(skip)]
    pub(super) is_truncated: bool,
}

impl QueryResult {
    /// Reads a result in the format `Cells`. Cancels its query as soon as it exceeds a limit.
    pub(super) async fn collect(
        mut pieces: Receiver<ResultPiece>,
        limits: Limits,
    ) -> Result<QueryResult, QueryError> {
        let mut result = Vec::new();
        let mut lines = 0;
        // The first line has the columns.
        while result.len() <= limits.bytes
            && lines <= limits.rows + 1
            && let Some(piece) = next_frame(&mut pieces).await?
        {
            lines += piece.split(|byte| *byte == b'\n').count() - 1;
            result.extend(piece.iter().take(limits.bytes + 1 - result.len()));
        }
        QueryResult::parse(&result, limits)
    }

    /// Keeps the complete lines that are within the limits.
    fn parse(result: &[u8], limits: Limits) -> Result<QueryResult, QueryError> {
        let kept = result.get(..limits.bytes).unwrap_or(result);
        let mut lines = kept.split_inclusive(|byte| *byte == b'\n').filter(|line| line.ends_with(b"\n"));
        let Some(header) = lines.next() else {
            let error =
                QueryError::new(QueryErrorKind::Query, "the column names and types exceed the size limit");
            return Err(error.hint("select fewer columns, or give them shorter names with AS"));
        };

        let malformed =
            |error| QueryError::new(QueryErrorKind::Engine, format!("the result is malformed: {error}"));
        let columns = serde_json::from_slice(header).map_err(malformed)?;
        let rows = lines.by_ref().take(limits.rows).map(serde_json::from_slice);
        let rows = rows.collect::<Result<_, _>>().map_err(malformed)?;
        Ok(QueryResult { columns, rows, is_truncated: result.len() > limits.bytes || lines.next().is_some() })
    }
}
