//! `POST /v1/query`: runs SQL, and streams the result from the query engine.

use std::collections::BTreeMap;

use api::reports::query::{ABORT_MARKER, FORMATS, media_type};
use axum::body::Body;
use bytes::Bytes;
use chrono::{DateTime, Datelike, Utc};
use futures_util::{StreamExt, stream};
use hyper::Response;
use hyper::header::HeaderMap;
use query_wire::{Format, Protocol, Query, QueryError, QueryErrorKind};
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::value::RawValue;
use tokio::sync::mpsc::Receiver;

use crate::auth::permissions::Scope;
use crate::http::response::{Problem, abort_error, streaming_response, text};
use crate::http::routing::context::RequestContext;
use crate::http::routing::headers::accepted_media_types;
use crate::http::routing::intake::read_decompressed;
use crate::http::routing::parameters::BoolParam;
use crate::limits::reserved_bytes::{reserve_for, with_reservation};
use crate::query::{QueryTables, ResultPiece, RowFilters};

const BODY_BYTES_MAX: usize = 1 << 20;

const FILTERS_MAX: usize = 64;
const FILTER_BYTES_MAX: usize = 4096;

/// How much of a result is buffered before the response starts, so that most failures can still set the HTTP status.
const BUFFERED_BYTES: usize = 512 << 10;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct QueryBody {
    #[serde(alias = "query")]
    sql: String,
    #[serde(alias = "params")]
    parameters: Option<Box<RawValue>>,
    as_of: Option<String>,
    #[serde(default)]
    filters: BTreeMap<String, String>,
}

#[derive(Debug, Deserialize, JsonSchema)]
pub(super) struct QueryParams {
    /// With false, the query neither reads nor fills the cache of partial aggregates
    #[schemars(extend("default" = true))]
    cache: Option<BoolParam>,
}

pub(super) async fn run_query(
    RequestContext { api, reloadable: now, headers, body, sender, .. }: RequestContext,
    params: QueryParams,
) -> Result<Response<Body>, Problem> {
    let format = negotiate_format(&headers)?;
    let server = &api.server;
    let (body, _reservation) =
        read_decompressed(&server.read_requests, &headers, body, BODY_BYTES_MAX).await?;

    // The request body is dropped after parsing, so its memory reservation also covers the parsed query.
    let (query, filters) = parse_query(&body, format)?;
    drop(body);
    let is_stream = |table: &str| {
        server
            .streams
            .name_of_table(table)
            .is_some_and(|stream| sender.permissions.allows(Scope::Read, &stream))
    };
    if let Some(table) = filters.tables().find(|table| !is_stream(table)) {
        return Err(Problem::invalid(format!("the filter {table} names no stream that this token may read")));
    }

    let mut tables = QueryTables::new(&server.streams, &server.catalog, now.s3.files(), sender.permissions);
    tables.filters = filters;
    if matches!(params.cache, Some(BoolParam(false))) {
        tables.bypass_cache();
    }
    let mut frames = server.queries.start(query, tables, server.shutdown_signal());
    let content_type = if matches!(format, Format::Csv | Format::Sheet) {
        "text/csv; charset=utf-8"
    } else {
        media_type(format)
    };

    let mut first = Vec::new();
    let first = loop {
        let Some(frame) = next_frame(&mut frames).await? else {
            return Ok(text(content_type, reserve_for(&server.budget.responses, first.into())?));
        };
        first.extend_from_slice(&frame);
        if first.len() >= BUFFERED_BYTES {
            break with_reservation(first.into(), frame);
        }
    };

    let rest = stream::unfold(Some(frames), move |frames| async move {
        let Some(mut frames) = frames else { return Some((Err(abort_error().await), None)) };
        match next_frame(&mut frames).await {
            Ok(frame) => Some((Ok(frame?), Some(frames))),
            Err(error) => Some((Ok(error_trailer(format, &error)), None)),
        }
    });
    Ok(streaming_response(content_type, Body::from_stream(stream::iter([Ok(first)]).chain(rest))))
}

pub(super) async fn next_frame(frames: &mut Receiver<ResultPiece>) -> ResultPiece {
    frames
        .recv()
        .await
        .unwrap_or_else(|| Err(QueryError::new(QueryErrorKind::Busy, "the server is stopping")))
}

/// Returns the final bytes of a response whose query failed after the status was sent. They carry the reason, and make
/// the body unparseable, so that no client mistakes a partial result for a complete one.
fn error_trailer(format: Format, error: &QueryError) -> Bytes {
    let reason = match &error.hint {
        Some(hint) => [error.what.as_str(), hint].join("; "),
        None => error.what.clone(),
    };
    // Make an Arrow IPC response unparseable by announcing a message that is longer than the bytes that follow. The
    // client then cannot mistake the failed query's result for a complete one.
    let prefix: &[u8] = if format == Format::Arrow { b"\xff\xff\xff\xff\0\0\x01\0" } else { b"" };
    [prefix, ABORT_MARKER.as_bytes(), reason.replace(['"', '\n'], "'").as_bytes()].concat().into()
}

/// Content negotiation: chooses the result format from `Accept`. The default is NDJSON.
fn negotiate_format(headers: &HeaderMap) -> Result<Format, Problem> {
    let format_for = |name: &String| match name.as_str() {
        "*/*" | "application/*" => Some(Format::Lines),
        "text/*" => Some(Format::Csv),
        name => FORMATS.iter().find(|(candidate, _)| *candidate == name).map(|(_, format)| *format),
    };
    let accepted = accepted_media_types(headers);
    if accepted.is_empty() {
        return Ok(Format::Lines);
    }
    accepted.iter().find_map(format_for).ok_or_else(|| {
        let all = [Format::Lines, Format::Json, Format::Csv, Format::Arrow, Format::Parquet].map(media_type);
        Problem::new("not_acceptable", format!("the available result formats are {}", all.join(", ")))
    })
}

/// Parses a body of plain SQL or JSON. No SQL starts with a brace, so the first character decides. `Content-Type` is
/// ignored, because `curl -d` labels both as a form.
fn parse_query(body: &[u8], format: Format) -> Result<(Query, RowFilters), Problem> {
    let body = str::from_utf8(body)
        .map_err(|_| Problem::invalid("the query is not UTF-8"))?
        .trim_start_matches('\u{feff}');
    if !body.trim_start().starts_with('{') {
        return Ok((Query::plain(body.to_owned(), format), RowFilters::default()));
    }
    let invalid_body = |error: serde_json::Error| {
        Problem::invalid(format!("the body is not a valid query: {error}"))
            .hint(r#"send SQL, or {"sql": "… $1 …", "parameters": [7]}"#)
    };
    let QueryBody { sql, parameters, as_of, filters } = serde_json::from_str(body).map_err(invalid_body)?;
    if parameters.as_ref().is_some_and(|json| !json.get().starts_with(['[', '{'])) {
        return Err(invalid_body(serde::de::Error::custom("the parameters must be an array or an object")));
    }
    if filters.len() > FILTERS_MAX || filters.values().any(|condition| condition.len() > FILTER_BYTES_MAX) {
        return Err(Problem::invalid(format!(
            "a query can have {FILTERS_MAX} filters of {FILTER_BYTES_MAX} bytes"
        )));
    }

    let as_of = as_of.as_deref().map(parse_as_of).transpose()?;
    let protocol =
        Protocol::Http { parameters, format, now_micros: as_of.map(|time| time.timestamp_micros()) };
    let filters = RowFilters::new(as_of, filters)
        .ok_or_else(|| Problem::invalid("two filters name the same stream"))?;
    Ok((Query { sql, protocol }, filters))
}

/// The engine's clock counts nanoseconds, which end in the year 2262.
fn parse_as_of(text: &str) -> Result<DateTime<Utc>, Problem> {
    let time = DateTime::parse_from_rfc3339(text).ok().map(|time| time.to_utc());
    time.filter(|time| (1970..2262).contains(&time.year())).ok_or_else(|| {
        Problem::invalid("as_of must be a time from 1970 to 2261 in RFC 3339, such as 2026-03-01T09:30:00Z")
    })
}
