//! `POST /v1/query`: runs SQL, and streams the result from the query engine.

use axum::body::Body;
use bytes::Bytes;
use futures_util::{StreamExt, stream};
use hyper::Response;
use hyper::header::HeaderMap;
use query_wire::{Cause, Fault, Format, Query};
use serde::Deserialize;
use serde_json::value::RawValue;
use tokio::sync::mpsc::Receiver;

use crate::reports::query::{BROKEN_OFF, FORMATS, media_type};
use crate::server::held::{holding, within};
use crate::server::http::call::Call;
use crate::server::http::headers::accepted;
use crate::server::http::intake::unpacked;
use crate::server::http::parameters::Nothing;
use crate::server::http::reply::{Problem, break_off, streamed, text};
use crate::server::query::{Piece, Tables};

const BODY_BYTES_MAX: usize = 1 << 20;

/// How much of a result is buffered before the response starts, so that most failures can still set the HTTP status.
const HELD_BYTES: usize = 512 << 10;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Asked {
    #[serde(alias = "query")]
    sql: String,
    #[serde(alias = "params")]
    parameters: Option<Box<RawValue>>,
}

pub(super) async fn answer(
    Call { api, now, headers, body, sender, .. }: Call,
    _: Nothing,
) -> Result<Response<Body>, Problem> {
    let format = format_of(&headers)?;
    let (body, _reservation) = unpacked(&api, &headers, body, BODY_BYTES_MAX).await?;
    let server = &api.daemon;
    let tables = Tables::new((&server.streams, &server.catalog), now.engines.files(), sender.rights);
    // The parsed query replaces the body within the same memory reservation.
    let query = query_in(&body, format)?;
    drop(body);
    let mut frames = server.queries.begin(query, tables, server.running());
    let content_type = if matches!(format, Format::Csv | Format::Sheet) {
        "text/csv; charset=utf-8"
    } else {
        media_type(format)
    };
    let mut first = Vec::new();
    let first = loop {
        let Some(frame) = next(&mut frames).await? else {
            return Ok(text(content_type, within(&server.budget.answers, first.into())?));
        };
        first.extend_from_slice(&frame);
        if first.len() >= HELD_BYTES {
            break holding(first.into(), frame);
        }
    };
    let rest = stream::unfold(Some(frames), move |frames| async move {
        let Some(mut frames) = frames else { return Some((Err(break_off().await), None)) };
        match next(&mut frames).await {
            Ok(frame) => Some((Ok(frame?), Some(frames))),
            Err(error) => Some((Ok(last_words(format, &error)), None)),
        }
    });
    Ok(streamed(content_type, Body::from_stream(stream::iter([Ok(first)]).chain(rest))))
}

async fn next(frames: &mut Receiver<Piece>) -> Piece {
    frames.recv().await.unwrap_or_else(|| Err(Fault::new(Cause::Busy, "the daemon is stopping")))
}

/// Returns the final bytes of a response whose query failed after the status was sent. They carry the reason, and make
/// the body unparseable, so that no client mistakes a partial result for a complete one.
fn last_words(format: Format, error: &Fault) -> Bytes {
    let reason = match &error.hint {
        Some(hint) => [error.what.as_str(), hint].join("; "),
        None => error.what.clone(),
    };
    // For Arrow IPC, announce a message that is longer than the bytes that follow.
    let prefix: &[u8] = if format == Format::Arrow { b"\xff\xff\xff\xff\0\0\x01\0" } else { b"" };
    [prefix, BROKEN_OFF.as_bytes(), reason.replace(['"', '\n'], "'").as_bytes()].concat().into()
}

/// Content negotiation: chooses the result format from `Accept`. The default is NDJSON.
fn format_of(headers: &HeaderMap) -> Result<Format, Problem> {
    let format_for = |name: &String| match name.as_str() {
        "*/*" | "application/*" => Some(Format::Lines),
        "text/*" => Some(Format::Csv),
        name => FORMATS.iter().find(|(candidate, _)| *candidate == name).map(|(_, format)| *format),
    };
    let accepted = accepted(headers);
    if accepted.is_empty() {
        return Ok(Format::Lines);
    }
    accepted.iter().find_map(format_for).ok_or_else(|| {
        let all = [Format::Lines, Format::Json, Format::Csv, Format::Arrow, Format::Parquet].map(media_type);
        Problem::new("not_acceptable", format!("an answer is one of {}", all.join(", ")))
    })
}

/// Parses a body of plain SQL or JSON. No SQL starts with a brace, so the first character decides. `Content-Type` is
/// ignored, because `curl -d` labels both as a form.
fn query_in(body: &[u8], format: Format) -> Result<Query, Problem> {
    let body = str::from_utf8(body)
        .map_err(|_| Problem::invalid("the query is not UTF-8"))?
        .trim_start_matches('\u{feff}');
    if !body.trim_start().starts_with('{') {
        return Ok(Query { sql: body.to_owned(), parameters: None, format });
    }
    let invalid_body = |error: serde_json::Error| {
        Problem::invalid(format!("the body is no query: {error}"))
            .hint(r#"send SQL, or {"sql": "… $1 …", "parameters": [7]}"#)
    };
    let Asked { sql, parameters } = serde_json::from_str(body).map_err(invalid_body)?;
    if parameters.as_ref().is_some_and(|json| !json.get().starts_with(['[', '{'])) {
        return Err(invalid_body(serde::de::Error::custom("the parameters must be an array or an object")));
    }
    Ok(Query { sql, parameters, format })
}
