//! Response types, and [`Problem`]: the RFC 9457 error body. Clients should branch on `status` and `code`. The other
//! fields are for humans.

pub(crate) mod elastic_client;
pub(crate) mod protocol;
pub(crate) mod unbounded;

use api::reports::protocol::ERROR_CODES;
use api::reports::protocol::position_suffix;
use axum::body::Body;
use bytes::Bytes;
use cli::process::exit::CommandError;
use cli::process::secrets::redact_passwords;
use hyper::header::{ALLOW, CONTENT_TYPE, HeaderValue, RETRY_AFTER};
use hyper::{Response, StatusCode};
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::Serialize;

pub(crate) const JSON: &str = "application/json";
pub(crate) const NDJSON: &str = "application/x-ndjson";
pub(crate) const EVENT_STREAM: &str = "text/event-stream";
pub(crate) const OPEN_METRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

/// The classic Prometheus text format, for clients that do not accept [`OPEN_METRICS`].
pub(crate) const PROMETHEUS_TEXT: &str = "text/plain; version=0.0.4; charset=utf-8";

/// The return type of a handler: converts into a response, and provides its status and schema for `OpenAPI`.
pub(crate) trait HandlerResponse: Send + 'static {
    const STATUS: StatusCode = StatusCode::OK;

    /// Returns the schema of a JSON response.
    fn schema(_: &mut SchemaGenerator) -> Option<Schema> {
        None
    }

    fn into_response(self) -> Response<Body>;
}

pub(crate) struct Json<T>(pub(super) T);

/// A JSON response with the status 201 Created.
pub(crate) struct Created<T>(pub(super) T);

impl HandlerResponse for Response<Body> {
    fn into_response(self) -> Response<Body> {
        self
    }
}

impl<T: Serialize + JsonSchema + Send + 'static> HandlerResponse for Json<T> {
    fn schema(schemas: &mut SchemaGenerator) -> Option<Schema> {
        Some(schemas.subschema_for::<T>())
    }

    fn into_response(self) -> Response<Body> {
        text(JSON, to_json(&self.0))
    }
}

impl<T: Serialize + JsonSchema + Send + 'static> HandlerResponse for Created<T> {
    const STATUS: StatusCode = StatusCode::CREATED;

    fn schema(schemas: &mut SchemaGenerator) -> Option<Schema> {
        Json::<T>::schema(schemas)
    }

    fn into_response(self) -> Response<Body> {
        // End with a newline, so that the shell prompt after a curl command starts on its own line.
        let mut line = to_json(&self.0);
        line.push(b'\n');
        let mut response = text(JSON, line);
        *response.status_mut() = StatusCode::CREATED;
        response
    }
}

fn to_json(value: &impl Serialize) -> Vec<u8> {
    // Most responses fit into this capacity, which avoids reallocations that take the allocator's lock.
    let mut json = Vec::with_capacity(512);
    match serde_json::to_writer(&mut json, value) {
        Ok(()) => json,
        Err(_) => Vec::new(),
    }
}

pub(crate) fn text(media_type: &'static str, text: impl Into<Bytes>) -> Response<Body> {
    with_content_type(media_type, Body::from(text.into()))
}

/// Returns a streaming response, with proxy buffering disabled for nginx.
pub(crate) fn streaming_response(media_type: &'static str, body: Body) -> Response<Body> {
    let mut response = with_content_type(media_type, body);
    response.headers_mut().insert("x-accel-buffering", HeaderValue::from_static("no"));
    response
}

/// Returns the error that aborts a streaming response, so that it cannot look complete. Waits briefly first, so that
/// the bytes already queued reach the socket.
pub(crate) async fn abort_error() -> std::io::Error {
    tokio::time::sleep(std::time::Duration::from_millis(100)).await;
    std::io::Error::other("the response is incomplete")
}

fn with_content_type(media_type: &'static str, body: Body) -> Response<Body> {
    let mut response = Response::new(body);
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(media_type));
    response
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub(crate) struct Problem {
    title: &'static str,
    pub(crate) status: u16,
    pub(crate) code: &'static str,
    pub(crate) detail: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    hint: Option<String>,
    /// The line and column of a SQL error, both starting at 1.
    #[serde(skip_serializing_if = "Option::is_none")]
    place: Option<Box<(u64, u64)>>,
    /// The methods that the path supports, for the `Allow` header.
    #[serde(skip)]
    allow: Option<String>,
    /// The `error_code` for a client of the Schema Registry.
    #[serde(skip)]
    registry_code: Option<u16>,
}

impl Problem {
    /// `code` must be one of [`ERROR_CODES`], which supplies the status and the title.
    pub(crate) fn new(code: &'static str, detail: impl Into<String>) -> Problem {
        let entry = ERROR_CODES.iter().find(|(name, ..)| *name == code);
        debug_assert!(entry.is_some(), "{code} has no status");
        let (status, title) =
            entry.map_or((500, "The operation failed"), |(_, status, _, title)| (*status, *title));
        Problem {
            title,
            status,
            code,
            detail: detail.into(),
            hint: None,
            place: None,
            allow: None,
            registry_code: None,
        }
    }

    /// Returns a 405 error. `methods` lists the allowed methods, separated by commas.
    pub(crate) fn method_not_allowed(methods: &str, detail: String) -> Problem {
        Problem { allow: Some(methods.to_owned()), ..Problem::new("no_method", detail) }
    }

    pub(crate) fn hint(self, hint: impl Into<String>) -> Problem {
        Problem { hint: Some(hint.into()), ..self }
    }

    /// Returns the detail and the hint as one string, for protocols with a single message field.
    pub(crate) fn message(&self) -> String {
        match &self.hint {
            Some(hint) => format!("{}; {hint}", self.detail),
            None => self.detail.clone(),
        }
    }

    pub(crate) fn no_log() -> Problem {
        Problem::new("no_log", "this server has no single log: start it with `loghold serve --log DIR`")
    }

    pub(crate) fn no_streams() -> Problem {
        Problem::new("no_stream", "this server has no named streams: start it with `loghold serve DIR`")
    }

    /// Converts a transient error into a 503, because log shippers drop their data on statuses that they do not retry.
    pub(crate) fn into_retryable(self) -> Problem {
        let is_transient = self.status >= 500 || matches!(self.code, "locked" | "too_slow" | "not_found");
        if is_transient { Problem { hint: self.hint, ..Problem::new("busy", self.detail) } } else { self }
    }

    pub(crate) fn conflicting_parameters(first: &str, second: &str) -> Problem {
        Problem::invalid(format!("{first} and {second} contradict each other: specify only one of them"))
    }

    /// Returns the error for an invalid request.
    pub(crate) fn invalid(detail: impl Into<String>) -> Problem {
        Problem::new("invalid", detail)
    }

    pub(crate) fn to_response(&self) -> Response<Body> {
        let mut response = text("application/problem+json", serde_json::to_string(self).unwrap_or_default());
        *response.status_mut() =
            StatusCode::from_u16(self.status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        if let Some(Ok(methods)) = self.allow.as_deref().map(HeaderValue::from_str) {
            response.headers_mut().insert(ALLOW, methods);
        }
        if response.status() == StatusCode::SERVICE_UNAVAILABLE {
            response.headers_mut().insert(RETRY_AFTER, HeaderValue::from_static("1"));
        }
        // Attach the `Problem` to the response, so that the router can count rejected appends, and translate the error
        // for OTLP and Elasticsearch clients.
        response.extensions_mut().insert(self.clone());
        response
    }
}

/// Memory backpressure reaches the client as a 503 with `Retry-After`.
impl From<budget::PoolExhaustedError> for Problem {
    fn from(error: budget::PoolExhaustedError) -> Problem {
        Problem::new("busy", error.to_string())
    }
}

impl From<schemas::RegistryError> for Problem {
    fn from(schemas::RegistryError { code, message }: schemas::RegistryError) -> Problem {
        let status = if code < 1000 { code } else { code / 100 };
        Problem { status, registry_code: Some(code), ..Problem::invalid(message) }
    }
}

impl From<query_wire::QueryError> for Problem {
    fn from(error: query_wire::QueryError) -> Problem {
        use query_wire::QueryErrorKind;
        let code = match error.cause {
            QueryErrorKind::Query => "invalid",
            QueryErrorKind::NoTable => "not_found",
            QueryErrorKind::Memory | QueryErrorKind::Disk => "too_much_memory",
            QueryErrorKind::Time => "timed_out",
            QueryErrorKind::Busy => "busy",
            QueryErrorKind::Table => "source_fails",
            QueryErrorKind::Engine => "error",
        };
        let location = error.place.map(|(line, column)| position_suffix(line, column));
        let detail = redact_passwords(&error.what).into_owned() + &location.unwrap_or_default();
        Problem { hint: error.hint, place: error.place.map(Box::new), ..Problem::new(code, detail) }
    }
}

impl From<rtrans::Error> for Problem {
    fn from(error: rtrans::Error) -> Problem {
        let code = match &error {
            rtrans::Error::Conflict { .. } => "conflict",
            rtrans::Error::Full { .. } | rtrans::Error::NoHandles(_) => "busy",
            rtrans::Error::TooLarge { .. } => "too_large",
            rtrans::Error::Trimmed { .. } => "trimmed",
            rtrans::Error::RolledBack { .. } => "rolled_back",
            _ => return CommandError::from(error).into(),
        };
        Problem::new(code, error.to_string())
    }
}

impl From<streams::Error> for Problem {
    fn from(error: streams::Error) -> Problem {
        use streams::Error;
        let code = match error {
            Error::Log(error) => return error.into(),
            Error::TooLarge(_) => "too_large",
            Error::WrongLog(_) => "conflict",
            Error::AmbiguousId(_) => "rolled_back",
            Error::KeyReused => "key_reused",
            Error::Unconsumed(_) => "not_seen",
            Error::Sealed(_) => "sealed",
            Error::NoStream(_) => "no_stream",
            Error::NameTaken { .. } => "name_taken",
            Error::TooManyStreams(_) => "too_many_streams",
            Error::Unavailable(_) => "busy",
            Error::Unconfirmed { .. } => "unconfirmed",
            Error::PinRolledBack { .. } => "taken_back",
            error => return CommandError::from(error).into(),
        };
        let CommandError { message, hint, .. } = error.into();
        Problem { hint, ..Problem::new(code, message) }
    }
}

impl From<CommandError> for Problem {
    fn from(error: CommandError) -> Problem {
        let entry = ERROR_CODES.iter().find(|(_, _, exit, _)| *exit == Some(error.exit));
        let code = entry.map_or("error", |(code, ..)| code);
        Problem { hint: error.hint, ..Problem::new(code, error.message) }
    }
}
