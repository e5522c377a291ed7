//! Converts a CSV body into records for a named stream, after declaring the columns that need it.

use std::time::Duration;

use axum::body::Body;
use budget::Reservation;
use bytes::Bytes;
use hyper::header::{CONTENT_TYPE, HeaderMap};
use intake::{Compression, DeclaredFormat, Format, MediaType};
use tokio::time::timeout;

use crate::reports::csv_columns::{adapt_to_table, column_notes, wanted_columns};
use crate::server::http::response::Problem;
use crate::server::http::routing::headers::single_header;
use crate::server::http::routing::intake::{EXPANSION_FACTOR, convert, read_decompressed};
use crate::server::http::state::ApiState;
use crate::server::http::streams::columns::declare_in;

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

    let declaration = declare_in(api.streams(), stream, wanted_columns(&types));
    let response = match timeout(DECLARE_TIMEOUT, declaration).await {
        Ok(response) => response.map_err(|problem| problem.detail),
        Err(_) => Err("the store does not respond".to_owned()),
    };
    notes.extend(adapt_to_table(&mut types, response));
    let conflict = |reason| Problem::invalid(reason).hint("nothing was appended");
    notes.extend(column_notes(&types, stream).map_err(conflict)?);

    let split = move |body: &Bytes, limit| intake::csv_lines(body, declared, types.clone(), limit);
    // Each record repeats the header's names.
    let lines = convert(&api.body_pool, &mut reservation, body, 4 * plain_bytes..bytes_max, split).await?;
    Ok(CsvRecords { lines: lines.into(), reservation, notes })
}
