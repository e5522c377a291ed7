//! The routes of OpenTelemetry's protocol, over HTTP and gRPC. They only decode, and call the door.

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

/// The rows of a request are expected to take so many times its bytes, and at least the second number.
const GROWTH: usize = 6;
const BYTES_MIN: usize = 16 << 10;

pub(super) async fn over_http(mut call: Call, signal: Signal) -> Result<Response<Body>, Problem> {
    let answer = async {
        let (body, share) = read(&mut call, signal).await?;
        let encoding = Encoding::parse(single(&call.headers, CONTENT_TYPE.as_str())?.unwrap_or_default())?;
        Ok(text(encoding.media_type(), store(call, (signal, encoding), body, share).await?))
    };
    answer.await.map_err(Problem::passing)
}

pub(super) async fn over_grpc(mut call: Call, signal: Signal) -> Result<Response<Body>, Problem> {
    let answer = async {
        let (body, mut share) = read(&mut call, signal).await?;
        let (mut message, is_packed) = otlp::grpc::unframe(&body)?;
        drop(body);
        if is_packed {
            let named: Vec<_> =
                single(&call.headers, "grpc-encoding")?.map(str::to_ascii_lowercase).into_iter().collect();
            let packing = Packing::parse(&named)?.ok_or_else(|| {
                Problem::invalid("the message is compressed, but grpc-encoding does not say how")
            })?;
            message = unpack(&call.api, &mut share, (message, packing), bytes_max(call.client)).await?;
        }
        let mut answer =
            text(GRPC, otlp::grpc::frame(&store(call, (signal, Encoding::Protobuf), message, share).await?));
        answer.headers_mut().insert(GRPC_STATUS, HeaderValue::from_static("0"));
        Ok(answer)
    };
    answer.await.map_err(Problem::passing)
}

async fn read(call: &mut Call, signal: Signal) -> Result<(Bytes, Share), Problem> {
    expect(&call.sender.rights, Scope::Append, Some(call.stream.as_deref().unwrap_or(signal.stream())))?;
    call.api.streams().site().ok_or_else(Problem::no_streams)?;
    unpacked(&call.api, &call.headers, std::mem::take(&mut call.body), bytes_max(call.client)).await
}

/// Appends the rows of a request, and returns the body of its answer.
async fn store(
    call: Call,
    (signal, encoding): (Signal, Encoding),
    body: Bytes,
    mut share: Share,
) -> Result<Vec<u8>, Problem> {
    let Call { api, headers, stream, sender, .. } = call;
    let (all, name) = (api.streams(), stream.as_deref().unwrap_or(signal.stream()));
    let (key, sizes) = (
        single(&headers, IDEMPOTENCY_KEY)?.map(str::to_owned),
        BYTES_MIN.max(GROWTH * body.len())..CONVERTED_BYTES_MAX,
    );
    let decode = move |body: &Bytes, limit| otlp::decode(signal, encoding, body, limit);
    let Rows { lines, rejected } = convert(&api, &mut share, body, sizes, decode).await?;
    if !lines.is_empty() {
        if !all.get(name).is_ok_and(|stream| stream.has_taken_records()) {
            let pins = signal
                .columns()
                .map(|(path, kind)| Pin::new(path, kind).expect("the columns of OTLP are valid pins"));
            all.change(To::Name(name), Furnish(pins.collect())).await?;
        }
        let append = Appending::default().of(&api, (Form::Lines, lines.into(), &mut share), key).await?;
        all.change_holding(To::Name(name), append, share).await?;
    }
    if let Some(rejected) = &rejected {
        api.note_refused(name, &sender, &Problem::invalid(&rejected.why));
    }
    Ok(otlp::success(signal, encoding, rejected))
}
