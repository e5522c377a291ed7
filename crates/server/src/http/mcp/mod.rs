//! `POST /mcp`: a stateless, read-only Model Context Protocol server over Streamable HTTP, with plain JSON responses.
//!
//! The router checks `Origin`, `Host` and the token, as for every route, and responds to `GET` and `DELETE` with 405.
//! A disconnect drops the handler, which cancels its query.

mod message;
mod result;
mod tools;

use axum::body::Body;
use hyper::{Response, StatusCode};
use serde_json::Value;

use crate::http::mcp::message::{Action, Messages};
use crate::http::response::{JSON, Problem, text};
use crate::http::routing::context::RequestContext;
use crate::http::routing::intake::read_decompressed;
use crate::http::routing::parameters::NoParams;
use crate::limits::reserved_bytes::reserve_for;

/// Lower than the limit of `/v1/query`, because the body is parsed into a tree that can be many times larger.
const BODY_BYTES_MAX: usize = 128 << 10;

pub(super) async fn handle(mut call: RequestContext, _: NoParams) -> Result<Response<Body>, Problem> {
    let body = std::mem::take(&mut call.body);
    let server = &call.api.server;
    let (body, _reservation) =
        read_decompressed(&server.read_requests, &call.headers, body, BODY_BYTES_MAX).await?;
    let messages = message::parse(&call.headers, &body);
    drop(body);

    let caller =
        tools::Caller { server, reloadable: &call.reloadable, permissions: &call.sender.permissions };
    let response = match messages {
        Messages::Single(action) => perform(action, &caller).await,
        Messages::Batch(actions) => {
            let mut responses = Vec::new();
            for action in actions {
                if let Some((_, json)) = perform(action, &caller).await {
                    responses.push(json);
                }
            }
            (!responses.is_empty()).then(|| (StatusCode::OK, responses.into()))
        }
    };

    let (status, mut response) = match response {
        Some((status, json)) => {
            (status, text(JSON, reserve_for(&server.budget.responses, json.to_string().into())?))
        }
        None => (StatusCode::ACCEPTED, Response::default()),
    };
    *response.status_mut() = status;
    Ok(response)
}

async fn perform(action: Action, caller: &tools::Caller<'_>) -> Option<(StatusCode, Value)> {
    match action {
        Action::Accept => None,
        Action::Respond(status, json) => Some((status, json)),
        Action::Call(request, tool) => Some((StatusCode::OK, request.response(tool.call(caller).await))),
    }
}
