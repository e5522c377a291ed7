//! OTLP (OpenTelemetry) ingestion over HTTP and gRPC. Handlers decode the request and call the write path.

use std::ops::Range;

use axum::body::Body;
use budget::Reservation;
use bytes::Bytes;
use hyper::Response;
use hyper::header::{CONTENT_TYPE, HeaderValue};
use intake::Compression;
use otlp::{Encoding, PIECE_BYTES, Piece, Rows, Signal};
use streams::{EnsureSchema, Target};

use crate::auth::permissions::Scope;
use crate::http::ingest::append_keys::AppendKeys;
use crate::http::ingest::append_wait::AppendWait;
use crate::http::otlp_schema::standard_pins;
use crate::http::response::protocol::{GRPC, GRPC_STATUS};
use crate::http::response::{Problem, text};
use crate::http::routing::context::{RequestContext, ensure_scope};
use crate::http::routing::headers::single_header;
use crate::http::routing::intake::{
    BATCH_BYTES_MAX, CONVERTED_BYTES_MAX, convert, decompress, read_decompressed, reserve,
};
use crate::http::state::{ApiState, unix_ms};
use crate::http::streams::log::{body_bytes_max, memory_until_written};

/// Initial memory estimate for the decoded rows, as a multiple of the body size.
const EXPANSION_FACTOR: usize = 6;
/// Lower limit of the initial memory estimate.
const ESTIMATE_BYTES_MIN: usize = 16 << 10;
/// The initial memory estimate for decoding a full piece, and the limit, which only very large items need.
const PIECE_MEMORY: Range<usize> = PIECE_BYTES + (2 << 20)..PIECE_BYTES + CONVERTED_BYTES_MAX;

pub(crate) async fn export_http(mut call: RequestContext, signal: Signal) -> Result<Response<Body>, Problem> {
    let response = async {
        let (body, reservation) = authorize_and_read(&mut call, signal).await?;
        let encoding =
            Encoding::parse(single_header(&call.headers, CONTENT_TYPE.as_str())?.unwrap_or_default())?;
        let reply = ingest(call, signal, encoding, body, reservation).await?;
        Ok(text(encoding.media_type(), reply))
    };
    response.await.map_err(Problem::into_retryable)
}

pub(crate) async fn export_grpc(mut call: RequestContext, signal: Signal) -> Result<Response<Body>, Problem> {
    let response = async {
        let (body, mut reservation) = authorize_and_read(&mut call, signal).await?;
        let (mut message, is_compressed) = otlp::grpc::unframe(&body)?;
        drop(body);
        if is_compressed {
            let encoding = single_header(&call.headers, "grpc-encoding")?.map(str::to_ascii_lowercase);
            let compression = Compression::parse(encoding.as_slice())?.ok_or_else(|| {
                Problem::invalid("the message is compressed, but grpc-encoding names no compression")
            })?;
            let bytes_max = bytes_max(&call);
            message =
                decompress(&call.api.body_pool, &mut reservation, message, compression, bytes_max).await?;
        }
        let reply = ingest(call, signal, Encoding::Protobuf, message, reservation).await?;
        let mut response = text(GRPC, otlp::grpc::frame(&reply));
        response.headers_mut().insert(GRPC_STATUS, HeaderValue::from_static("0"));
        Ok(response)
    };
    response.await.map_err(Problem::into_retryable)
}

/// Checks authorization for the target stream, and then reads and decompresses the body.
async fn authorize_and_read(
    call: &mut RequestContext,
    signal: Signal,
) -> Result<(Bytes, Reservation), Problem> {
    ensure_scope(
        &call.sender.permissions,
        Scope::Append,
        Some(call.stream.as_deref().unwrap_or(signal.default_stream())),
    )?;
    call.api.streams().node_config().ok_or_else(Problem::no_streams)?;
    let body = std::mem::take(&mut call.body);
    let bytes_max = bytes_max(call);
    read_decompressed(&call.api.body_pool, &call.headers, body, bytes_max).await
}

fn bytes_max(call: &RequestContext) -> usize {
    body_bytes_max(call.client).max(BATCH_BYTES_MAX)
}

/// Decodes an OTLP export request, appends its rows, and returns the response body. Before a stream's first append,
/// fixes the types of the OTLP signal's standard columns with pins (overrides of schema inference).
async fn ingest(
    call: RequestContext,
    signal: Signal,
    encoding: Encoding,
    body: Bytes,
    mut reservation: Reservation,
) -> Result<Vec<u8>, Problem> {
    let RequestContext { api, headers, stream, sender, .. } = { call };
    let streams = api.streams();
    let name = stream.as_deref().unwrap_or(signal.default_stream());
    let mut keys = AppendKeys::from_headers(&headers)?;

    // JSON is first copied without its line breaks, through a buffer of the same size.
    let copies = if encoding == Encoding::Json { 2 * body.len() } else { 0 };
    let estimate = (EXPANSION_FACTOR * body.len()).clamp(ESTIMATE_BYTES_MIN, copies + PIECE_MEMORY.start);
    let arrival_ms = unix_ms();
    let decode = move |body: &Bytes, limit| otlp::decode(signal, encoding, body, arrival_ms, limit);
    let Rows { lines, later_pieces, rejected, has_arrival_time } =
        convert(&api.body_pool, &mut reservation, body.clone(), estimate..copies + PIECE_MEMORY.end, decode)
            .await?;
    if !later_pieces.is_empty() || (has_arrival_time && keys.has_key()) {
        keys.recognise_retries(&api.unfinished_requests, name, body).await?;
    } else {
        drop(body);
    }
    if !lines.is_empty() {
        let wait = AppendWait::new(&api);
        if !streams.get(name).is_ok_and(|stream| stream.has_appended()) {
            let pins = standard_pins(signal);
            streams.change_with_backoff(Target::Name(name), EnsureSchema(pins.collect()), (), &wait).await?;
        }
        append_pieces(&api, Target::Name(name), &keys, &wait, lines, later_pieces, reservation).await?;
    }

    keys.finish();
    if let Some(rejected) = &rejected {
        api.record_rejection(name, &sender, &Problem::invalid(&rejected.why));
    }
    Ok(otlp::encode_success(signal, encoding, rejected))
}

/// Appends the rows of the first piece, and then converts and appends one later piece after the other.
async fn append_pieces(
    api: &ApiState,
    target: Target<'_>,
    keys: &AppendKeys<'_>,
    wait: &AppendWait<'_>,
    mut lines: Vec<u8>,
    later_pieces: Vec<Piece>,
    mut reservation: Reservation,
) -> Result<(), Problem> {
    let mut later_pieces = later_pieces.into_iter();
    let mut number = 0;
    loop {
        let append = keys.append(number, lines);
        let next = later_pieces.next();
        let body_bytes = next.as_ref().map_or(0, |piece| piece.body().len());
        let needed = body_bytes + memory_until_written(&append)?;
        reserve(&api.body_pool, &mut reservation, body_bytes + append.body.len(), needed).await?;
        reservation.shrink(needed);
        let Some(piece) = next else {
            api.streams().change_with_backoff(target, append, reservation, wait).await?;
            return Ok(());
        };
        api.streams().change_with_backoff(target, append, (), wait).await?;
        let body = piece.body().clone();
        let decode = move |_: &Bytes, limit| piece.lines(limit);
        lines = convert(&api.body_pool, &mut reservation, body, PIECE_MEMORY, decode).await?;
        number += 1;
    }
}
