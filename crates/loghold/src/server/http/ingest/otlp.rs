//! OTLP (OpenTelemetry) ingestion over HTTP and gRPC. Handlers decode the request and call the write path.

use axum::body::Body;
use budget::Reservation;
use bytes::Bytes;
use hyper::Response;
use hyper::header::{CONTENT_TYPE, HeaderValue};
use intake::Compression;
use otlp::{Encoding, Rows, Signal};
use sealer::Pin;
use streams::{BodyFormat, EnsureSchema, Target};

use crate::server::auth::permissions::Scope;
use crate::server::http::response::protocol::{GRPC, GRPC_STATUS};
use crate::server::http::response::{Problem, text};
use crate::server::http::routing::context::{RequestContext, ensure_scope};
use crate::server::http::routing::headers::{IDEMPOTENCY_KEY, single_header};
use crate::server::http::routing::intake::{CONVERTED_BYTES_MAX, convert, decompress, read_decompressed};
use crate::server::http::streams::log::{LogAppendParams, body_bytes_max};

/// Initial memory estimate for the decoded rows, as a multiple of the body size.
const EXPANSION_FACTOR: usize = 6;
/// Lower limit of the initial memory estimate.
const ESTIMATE_BYTES_MIN: usize = 16 << 10;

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
                Problem::invalid("the message is compressed, but grpc-encoding does not say how")
            })?;
            message =
                decompress(&call.api, &mut reservation, message, compression, body_bytes_max(call.client))
                    .await?;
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
    read_decompressed(&call.api, &call.headers, std::mem::take(&mut call.body), body_bytes_max(call.client))
        .await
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
    let RequestContext { api, headers, stream, sender, .. } = call;
    let streams = api.streams();
    let name = stream.as_deref().unwrap_or(signal.default_stream());
    let key = single_header(&headers, IDEMPOTENCY_KEY)?.map(str::to_owned);
    let sizes = ESTIMATE_BYTES_MIN.max(EXPANSION_FACTOR * body.len())..CONVERTED_BYTES_MAX;
    let decode = move |body: &Bytes, limit| otlp::decode(signal, encoding, body, limit);
    let Rows { lines, rejected } = convert(&api, &mut reservation, body, sizes, decode).await?;
    if !lines.is_empty() {
        if !streams.get(name).is_ok_and(|stream| stream.has_appended()) {
            let pins = signal
                .columns()
                .map(|(path, kind)| Pin::new(path, kind).expect("the columns of OTLP are valid pins"));
            streams.change(Target::Name(name), EnsureSchema(pins.collect())).await?;
        }
        let append = LogAppendParams::default()
            .reserve_and_build(&api, BodyFormat::Lines, lines.into(), &mut reservation, key)
            .await?;
        streams.change_with_guard(Target::Name(name), append, reservation).await?;
    }
    if let Some(rejected) = &rejected {
        api.record_rejection(name, &sender, &Problem::invalid(&rejected.why));
    }
    Ok(otlp::encode_success(signal, encoding, rejected))
}
