//! Converts a CSV body into records for a named stream, after finding and declaring its columns.

use std::time::Duration;

use api::reports::column_plan::{ColumnPlan, column_notes, csv_header, lookup_failure, rename_csv};
use api::reports::columns::ColumnType;
use axum::body::Body;
use budget::Reservation;
use bytes::Bytes;
use hyper::header::{CONTENT_TYPE, HeaderMap};
use intake::{ColumnTypes, Compression, DeclaredFormat, Format, MediaType};
use tokio::time::timeout;

use crate::http::response::Problem;
use crate::http::routing::headers::single_header;
use crate::http::routing::intake::{EXPANSION_FACTOR, convert, read_decompressed};
use crate::http::state::ApiState;
use crate::http::streams::columns::TableColumns;

/// How long an append waits for its declaration. That may need the store, which the append does not.
const DECLARE_TIMEOUT: Duration = Duration::from_secs(15);

/// The records of a CSV body.
#[derive(Debug)]
pub(super) struct CsvRecords {
    /// One record per line.
    pub(super) lines: Bytes,
    pub(super) reservation: Reservation,
    /// The notes that `loghold append` would print for the same file.
    pub(super) notes: Vec<String>,
}

/// Returns the body's format if `Content-Type` declares CSV.
pub(super) fn declared_format(headers: &HeaderMap) -> Option<DeclaredFormat> {
    match MediaType::parse(single_header(headers, CONTENT_TYPE.as_str()).ok()??) {
        Ok(MediaType::Text(declared)) if declared.format == Format::Csv => Some(declared),
        _ => None,
    }
}

pub(super) async fn read_records(
    api: &ApiState,
    stream: &str,
    headers: &HeaderMap,
    body: Body,
    declared: DeclaredFormat,
    bytes_max: usize,
) -> Result<CsvRecords, Problem> {
    let (body, mut reservation) = read_decompressed(&api.body_pool, headers, body, bytes_max).await?;
    let plain_bytes =
        if Compression::detect(&body).is_some() { EXPANSION_FACTOR * body.len() } else { body.len() };
    let survey = move |body: &Bytes, limit| intake::survey_csv(body, declared, limit);
    let (mut types, mut notes) =
        convert(&api.body_pool, &mut reservation, body.clone(), plain_bytes..bytes_max, survey)
            .await
            .map_err(|problem| {
                if problem.code == "invalid" { problem.hint("nothing was appended") } else { problem }
            })?;

    if types.has_values() {
        notes.extend(fit_to_table(&mut types, TableColumns { streams: api.streams(), name: stream }).await);
    }
    let conflict = |reason| Problem::invalid(reason).hint("nothing was appended");
    notes.extend(column_notes(&types, stream).map_err(conflict)?);

    let split = move |body: &Bytes, limit| intake::csv_lines(body, declared, types.clone(), limit);
    // Each record repeats the header's names.
    let lines = convert(&api.body_pool, &mut reservation, body, 4 * plain_bytes..bytes_max, split).await?;
    Ok(CsvRecords { lines: lines.into(), reservation, notes })
}

/// Finds the columns of the header, declares the new ones, and adapts the conversion. Returns a note if that fails.
async fn fit_to_table(types: &mut ColumnTypes, table: TableColumns<'_>) -> Option<String> {
    let mut plan = ColumnPlan::default();
    let note = match in_time(table.match_header(&csv_header(types))).await {
        Ok(found) => {
            rename_csv(types, &found);
            plan.add_found(&found);
            plan.want_csv(types);
            let declared = in_time(table.guess(plan.new_columns())).await;
            plan.add_declared(declared)
        }
        Err(error) => Some(lookup_failure(&error)),
    };
    plan.adapt_csv(types);
    note
}

async fn in_time(
    request: impl Future<Output = Result<Vec<ColumnType>, Problem>>,
) -> Result<Vec<ColumnType>, String> {
    match timeout(DECLARE_TIMEOUT, request).await {
        Ok(response) => response.map_err(|problem| problem.detail),
        Err(_) => Err("the store does not respond".to_owned()),
    }
}
