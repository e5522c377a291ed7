//! OTLP (OpenTelemetry) ingestion over HTTP and gRPC. Handlers decode the request and call the write path.

use axum::body::Body;
use budget::Share;
use bytes::Bytes;
use hyper::Response;
use hyper::header::{CONTENT_TYPE, HeaderValue};
use intake::Packing;
use otlp::{Encoding, Rows, Signal};
use sealer::Pin;
use streams::{Form, Furnish, To};

use crate::server::http::call::{Call, expect};
use crate::server::http::headers::{IDEMPOTENCY_KEY, single};
use crate::server::http::intake::{CONVERTED_BYTES_MAX, convert, unpack, unpacked};
use crate::server::http::log::{Appending, bytes_max};
use crate::server::http::protocol::{GRPC, GRPC_STATUS};
use crate::server::http::reply::{Problem, text};
use crate::server::rights::Scope;

/// Initial memory estimate for the decoded rows, as a multiple of the body size.
const GROWTH: usize = 6;
/// Lower limit of the initial memory estimate.
const BYTES_MIN: usize = 16 << 10;

pub(super) async fn over_http(mut call: Call, signal: Signal) -> Result<Response<Body>, Problem> {
    let response = async {
        let (body, reservation) = read(&mut call, signal).await?;
        let encoding = Encoding::parse(single(&call.headers, CONTENT_TYPE.as_str())?.unwrap_or_default())?;
        let reply = store(call, signal, encoding, body, reservation).await?;
        Ok(text(encoding.media_type(), reply))
    };
    response.await.map_err(Problem::passing)
}

pub(super) async fn over_grpc(mut call: Call, signal: Signal) -> Result<Response<Body>, Problem> {
    let response = async {
        let (body, mut reservation) = read(&mut call, signal).await?;
        let (mut message, is_compressed) = otlp::grpc::unframe(&body)?;
        drop(body);
        if is_compressed {
            let encoding = single(&call.headers, "grpc-encoding")?.map(str::to_ascii_lowercase);
            let compression = Packing::parse(encoding.as_slice())?.ok_or_else(|| {
                Problem::invalid("the message is compressed, but grpc-encoding does not say how")
            })?;
            message =
                unpack(&call.api, &mut reservation, message, compression, bytes_max(call.client)).await?;
        }
        let reply = store(call, signal, Encoding::Protobuf, message, reservation).await?;
        let mut response = text(GRPC, otlp::grpc::frame(&reply));
        response.headers_mut().insert(GRPC_STATUS, HeaderValue::from_static("0"));
        Ok(response)
    };
    response.await.map_err(Problem::passing)
}

/// Checks authorization for the target stream, and then reads and decompresses the body.
async fn read(call: &mut Call, signal: Signal) -> Result<(Bytes, Share), Problem> {
    expect(&call.sender.rights, Scope::Append, Some(call.stream.as_deref().unwrap_or(signal.stream())))?;
    call.api.streams().site().ok_or_else(Problem::no_streams)?;
    unpacked(&call.api, &call.headers, std::mem::take(&mut call.body), bytes_max(call.client)).await
}

/// Decodes an export request, appends its rows, and returns the response body. A stream without records first gets the
/// pins (type overrides) of the signal's columns.
async fn store(
    call: Call,
    signal: Signal,
    encoding: Encoding,
    body: Bytes,
    mut reservation: Share,
) -> Result<Vec<u8>, Problem> {
    let Call { api, headers, stream, sender, .. } = call;
    let streams = api.streams();
    let name = stream.as_deref().unwrap_or(signal.stream());
    let key = single(&headers, IDEMPOTENCY_KEY)?.map(str::to_owned);
    let sizes = BYTES_MIN.max(GROWTH * body.len())..CONVERTED_BYTES_MAX;
    let decode = move |body: &Bytes, limit| otlp::decode(signal, encoding, body, limit);
    let Rows { lines, rejected } = convert(&api, &mut reservation, body, sizes, decode).await?;
    if !lines.is_empty() {
        if !streams.get(name).is_ok_and(|stream| stream.has_taken_records()) {
            let pins = signal
                .columns()
                .map(|(path, kind)| Pin::new(path, kind).expect("the columns of OTLP are valid pins"));
            streams.change(To::Name(name), Furnish(pins.collect())).await?;
        }
        let append = Appending::default().of(&api, Form::Lines, lines.into(), &mut reservation, key).await?;
        streams.change_holding(To::Name(name), append, reservation).await?;
    }
    if let Some(rejected) = &rejected {
        api.note_refused(name, &sender, &Problem::invalid(&rejected.why));
    }
    Ok(otlp::success(signal, encoding, rejected))
}
