//! Validates MCP's JSON-RPC messages, and decides how to respond. No I/O.
//!
//! In the specification's terms, the server is *dual-era*. A *modern* request carries its version in `_meta`, and
//! repeats parts of its body in headers. A *legacy* client starts with `initialize`, of which nothing is stored.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use hyper::StatusCode;
use hyper::header::HeaderMap;
use serde_json::{Value, json};

use crate::http::mcp::tools::{self, Tool, ToolError};
use crate::http::routing::headers::single_header;

const MODERN_VERSION: &str = "2026-07-28";
const LEGACY_VERSION_NEWEST: &str = "2025-11-25";
/// The version of a request without a version header, and the only one with batches.
const LEGACY_VERSION_OLDEST: &str = "2025-03-26";
const VERSIONS: [&str; 4] = [MODERN_VERSION, LEGACY_VERSION_NEWEST, "2025-06-18", LEGACY_VERSION_OLDEST];

const VERSION_HEADER: &str = "mcp-protocol-version";
const VERSION_KEY: &str = "io.modelcontextprotocol/protocolVersion";
const CAPABILITIES_KEY: &str = "io.modelcontextprotocol/clientCapabilities";

const PARSE_ERROR: i32 = -32700;
const INVALID_REQUEST: i32 = -32600;
const METHOD_NOT_FOUND: i32 = -32601;
const INVALID_PARAMS: i32 = -32602;
const HEADER_MISMATCH: i32 = -32020;
const UNSUPPORTED_VERSION: i32 = -32022;

/// All results of a batch are in memory at once.
const BATCH_MESSAGES_MAX: usize = 10;

/// How long a client may cache the tools and the capabilities. Only an upgrade changes them.
const CACHE_TTL_MS: u32 = 300_000;

pub(super) enum Messages {
    Single(Action),
    Batch(Vec<Action>),
}

pub(super) enum Action {
    /// The message is a notification, which has no response.
    Accept,
    Respond(StatusCode, Value),
    Call(Request, Tool),
}

/// What the response to a request depends on.
pub(super) struct Request {
    id: Value,
    era: Era,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Era {
    Legacy,
    Modern,
}

pub(super) fn parse(headers: &HeaderMap, body: &[u8]) -> Messages {
    let may_batch = headers.get(VERSION_HEADER).is_none_or(|version| version == LEGACY_VERSION_OLDEST);
    let error = match serde_json::from_slice(body) {
        Ok(Value::Array(batch)) if may_batch && (1..=BATCH_MESSAGES_MAX).contains(&batch.len()) => {
            return Messages::Batch(batch.iter().map(|message| decide(headers, message)).collect());
        }
        Ok(Value::Array(_)) => error(
            INVALID_REQUEST,
            &format!("a batch needs version {LEGACY_VERSION_OLDEST}, and 1 to {BATCH_MESSAGES_MAX} messages"),
        ),
        Ok(message) => return Messages::Single(decide(headers, &message)),
        Err(cause) => error(PARSE_ERROR, &format!("the body is not JSON: {cause}")),
    };
    Messages::Single(reject(StatusCode::BAD_REQUEST, None, &error))
}

impl Request {
    pub(super) fn response(&self, mut result: Value) -> Value {
        if self.era == Era::Modern
            && let Some(fields) = result.as_object_mut()
        {
            fields.insert("resultType".into(), "complete".into());
            fields.insert("_meta".into(), json!({ "io.modelcontextprotocol/serverInfo": server_info() }));
        }
        json!({ "jsonrpc": "2.0", "id": self.id, "result": result })
    }
}

fn decide(headers: &HeaderMap, message: &Value) -> Action {
    let id = message.get("id").filter(|id| id.is_string() || id.is_i64() || id.is_u64());
    let is_valid = string_at(message, "/jsonrpc") == Some("2.0")
        && id == message.get("id")
        && message.get("params").is_none_or(Value::is_object);
    let Some(method) = string_at(message, "/method").filter(|_| is_valid) else {
        let error = error(INVALID_REQUEST, "the message is not a JSON-RPC 2.0 request or notification");
        return reject(StatusCode::BAD_REQUEST, id, &error);
    };
    let era = match negotiate_era(headers, method, message) {
        Ok(era) => era,
        Err(error) => return reject(StatusCode::BAD_REQUEST, id, &error),
    };
    let Some(id) = id else { return Action::Accept };
    let request = Request { id: id.clone(), era };

    let result = match (method, era) {
        ("initialize", Era::Legacy) => {
            let version = string_at(message, "/params/protocolVersion")
                .filter(|version| VERSIONS.contains(version) && *version != MODERN_VERSION);
            json!({
                "protocolVersion": version.unwrap_or(LEGACY_VERSION_NEWEST),
                "capabilities": { "tools": {} },
                "serverInfo": server_info(),
                "instructions": tools::INSTRUCTIONS,
            })
        }
        ("server/discover", Era::Modern) => json!({
            "supportedVersions": VERSIONS,
            "capabilities": { "tools": {} },
            "instructions": tools::INSTRUCTIONS,
            "ttlMs": CACHE_TTL_MS,
            "cacheScope": "public",
        }),
        ("ping", Era::Legacy) => json!({}),
        ("tools/list", _) => json!({ "tools": tools::list(), "ttlMs": CACHE_TTL_MS, "cacheScope": "public" }),
        ("tools/call", _) => {
            let name = string_at(message, "/params/name").unwrap_or_default();
            match Tool::parse(name, message.pointer("/params/arguments")) {
                Ok(tool) => return Action::Call(request, tool),
                Err(ToolError::Arguments(reason)) => tools::failure(&reason),
                Err(ToolError::Unknown) => {
                    let error = error(INVALID_PARAMS, &format!("there is no tool {name:?}"));
                    return reject(StatusCode::OK, Some(id), &error);
                }
            }
        }
        _ => {
            // To a legacy client, 404 means that its session has expired.
            let status = if era == Era::Modern { StatusCode::NOT_FOUND } else { StatusCode::OK };
            return reject(
                status,
                Some(id),
                &error(METHOD_NOT_FOUND, &format!("there is no method {method}")),
            );
        }
    };
    Action::Respond(StatusCode::OK, request.response(result))
}

/// Checks the version, and the metadata that this version requires.
fn negotiate_era(headers: &HeaderMap, method: &str, message: &Value) -> Result<Era, Value> {
    let meta = |key: &str| message.pointer("/params/_meta")?.get(key);
    let declared = meta(VERSION_KEY).and_then(Value::as_str);
    match declared {
        Some(declared) => ensure_header(headers, VERSION_HEADER, declared)?,
        // The handshake negotiates in its body, so that it also succeeds with an unknown version.
        None if method == "initialize" => return Ok(Era::Legacy),
        None => {}
    }

    let version = header(headers, VERSION_HEADER)?.unwrap_or(LEGACY_VERSION_OLDEST);
    if !VERSIONS.contains(&version) {
        let data = json!({ "supported": VERSIONS, "requested": version });
        return Err(
            json!({ "code": UNSUPPORTED_VERSION, "message": "unsupported protocol version", "data": data }),
        );
    }
    if version != MODERN_VERSION {
        return Ok(Era::Legacy);
    }

    // The specification requires no metadata in a notification.
    if message.get("id").is_some() {
        if declared.is_none() || !meta(CAPABILITIES_KEY).is_some_and(Value::is_object) {
            return Err(error(INVALID_PARAMS, &format!("_meta needs {VERSION_KEY} and {CAPABILITIES_KEY}")));
        }
        ensure_header(headers, "mcp-method", method)?;
        if method == "tools/call" {
            ensure_header(headers, "mcp-name", string_at(message, "/params/name").unwrap_or_default())?;
        }
    }
    Ok(Era::Modern)
}

/// Fails unless a header repeats a value of the body, because a proxy may have acted on the header.
fn ensure_header(headers: &HeaderMap, name: &str, expected: &str) -> Result<(), Value> {
    let found = header(headers, name)?;
    let is_equal = match found.and_then(|text| text.strip_circumfix("=?base64?", "?=")) {
        Some(encoded) if name == "mcp-name" => {
            BASE64_STANDARD.decode(encoded).is_ok_and(|decoded| decoded == expected.as_bytes())
        }
        _ => found == Some(expected),
    };
    if is_equal {
        return Ok(());
    }
    let found = found.unwrap_or("missing");
    Err(error(HEADER_MISMATCH, &format!("the header {name} is {found}, but the body has {expected:?}")))
}

fn header<'h>(headers: &'h HeaderMap, name: &str) -> Result<Option<&'h str>, Value> {
    single_header(headers, name).map_err(|problem| error(HEADER_MISMATCH, &problem.detail))
}

fn string_at<'m>(message: &'m Value, pointer: &str) -> Option<&'m str> {
    message.pointer(pointer)?.as_str()
}

fn server_info() -> Value {
    json!({ "name": "loghold", "version": env!("CARGO_PKG_VERSION") })
}

fn error(code: i32, message: &str) -> Value {
    json!({ "code": code, "message": message })
}

/// Unlike JSON-RPC, MCP omits an id that could not be read.
fn reject(status: StatusCode, id: Option<&Value>, error: &Value) -> Action {
    let response = match id {
        Some(id) => json!({ "jsonrpc": "2.0", "id": id, "error": error }),
        None => json!({ "jsonrpc": "2.0", "error": error }),
    };
    Action::Respond(status, response)
}
