//! `POST /v1/query`: takes SQL, and streams the answer of the engine.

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

/// So much of an answer is held back, so that most failures can still choose its status.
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
    let (body, _share) = unpacked(&api, &headers, body, BODY_BYTES_MAX).await?;
    let daemon = &api.daemon;
    let tables = Tables::new((&daemon.streams, &daemon.catalog), now.engines.files(), sender.rights);
    // The query takes the place of the body in its memory reservation.
    let query = query_in(&body, format)?;
    drop(body);
    let mut pieces = daemon.queries.begin(query, tables, daemon.running());
    let (kind, mut first) = (
        if matches!(format, Format::Csv | Format::Sheet) {
            "text/csv; charset=utf-8"
        } else {
            media_type(format)
        },
        Vec::new(),
    );
    let first = loop {
        let Some(piece) = next(&mut pieces).await? else {
            return Ok(text(kind, within(&daemon.budget.answers, first.into())?));
        };
        first.extend_from_slice(&piece);
        if first.len() >= HELD_BYTES {
            break holding(first.into(), piece);
        }
    };
    let rest = stream::unfold(Some(pieces), move |pieces| async move {
        let Some(mut pieces) = pieces else { return Some((Err(break_off().await), None)) };
        match next(&mut pieces).await {
            Ok(piece) => Some((Ok(piece?), Some(pieces))),
            Err(fault) => Some((Ok(last_words(format, &fault)), None)),
        }
    });
    Ok(streamed(kind, Body::from_stream(stream::iter([Ok(first)]).chain(rest))))
}

async fn next(pieces: &mut Receiver<Piece>) -> Piece {
    pieces.recv().await.unwrap_or_else(|| Err(Fault::new(Cause::Busy, "the daemon is stopping")))
}

fn last_words(format: Format, fault: &Fault) -> Bytes {
    let reason = [Some(&fault.what), fault.hint.as_ref()]
        .into_iter()
        .flatten()
        .map(String::as_str)
        .collect::<Vec<_>>()
        .join("; ");
    let message: &[u8] = if format == Format::Arrow { b"\xff\xff\xff\xff\0\0\x01\0" } else { b"" };
    [message, BROKEN_OFF.as_bytes(), reason.replace(['"', '\n'], "'").as_bytes()].concat().into()
}

fn format_of(headers: &HeaderMap) -> Result<Format, Problem> {
    let named = |kind: &String| match kind.as_str() {
        "*/*" | "application/*" => Some(Format::Lines),
        "text/*" => Some(Format::Csv),
        kind => FORMATS.iter().find(|(known, _)| *known == kind).map(|(_, format)| *format),
    };
    let accepted = accepted(headers);
    accepted.iter().find_map(named).or(accepted.is_empty().then_some(Format::Lines)).ok_or_else(|| {
        let all = [Format::Lines, Format::Json, Format::Csv, Format::Arrow, Format::Parquet].map(media_type);
        Problem::new("not_acceptable", format!("an answer is one of {}", all.join(", ")))
    })
}

/// No SQL begins with a brace, so the body itself says which form it has. `curl -d` calls both a form.
fn query_in(body: &[u8], format: Format) -> Result<Query, Problem> {
    let body = str::from_utf8(body)
        .map_err(|_| Problem::invalid("the query is not UTF-8"))?
        .trim_start_matches('\u{feff}');
    if !body.trim_start().starts_with('{') {
        return Ok(Query { sql: body.to_owned(), parameters: None, format });
    }
    let unread = |error: serde_json::Error| {
        Problem::invalid(format!("the body is no query: {error}"))
            .hint(r#"send SQL, or {"sql": "… $1 …", "parameters": [7]}"#)
    };
    let Asked { sql, parameters } = serde_json::from_str(body).map_err(unread)?;
    if parameters.as_ref().is_some_and(|json| !json.get().starts_with(['[', '{'])) {
        return Err(unread(serde::de::Error::custom("the parameters must be an array or an object")));
    }
    Ok(Query { sql, parameters, format })
}
