//! Responses, and [`Problem`]: why a request is refused, in the format of RFC 9457. Programs read `status`
//! and `code`. The rest is for people.

use axum::body::Body;
use bytes::Bytes;
use hyper::header::{ALLOW, CONTENT_TYPE, HeaderValue, RETRY_AFTER};
use hyper::{Response, StatusCode};
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::Serialize;

use crate::process::exit::Failure;
use crate::process::secrets::without_passwords;
use crate::reports::protocol::CODES;

pub(super) const JSON: &str = "application/json";
pub(super) const LINES: &str = "application/x-ndjson";
pub(super) const EVENTS: &str = "text/event-stream";
pub(super) const OPEN_METRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

/// For clients that do not ask for [`OPEN_METRICS`].
pub(super) const PLAIN_METRICS: &str = "text/plain; version=0.0.4; charset=utf-8";

/// What a route answers with, and how the description of the API shows it.
pub(super) trait Reply: Send + 'static {
    const STATUS: StatusCode = StatusCode::OK;

    /// Returns the schema, if the answer is JSON.
    fn schema(_: &mut SchemaGenerator) -> Option<Schema> {
        None
    }

    fn response(self) -> Response<Body>;
}

pub(super) struct Json<T>(pub(super) T);

/// JSON about something that the request has made.
pub(super) struct Created<T>(pub(super) T);

impl Reply for Response<Body> {
    fn response(self) -> Response<Body> {
        self
    }
}

impl<T: Serialize + JsonSchema + Send + 'static> Reply for Json<T> {
    fn schema(schemas: &mut SchemaGenerator) -> Option<Schema> {
        Some(schemas.subschema_for::<T>())
    }

    fn response(self) -> Response<Body> {
        text(JSON, json_of(&self.0))
    }
}

impl<T: Serialize + JsonSchema + Send + 'static> Reply for Created<T> {
    const STATUS: StatusCode = StatusCode::CREATED;

    fn schema(schemas: &mut SchemaGenerator) -> Option<Schema> {
        Json::<T>::schema(schemas)
    }

    fn response(self) -> Response<Body> {
        // People make things with curl, whose next prompt would begin within this line.
        let mut line = json_of(&self.0);
        line.push(b'\n');
        let mut answer = text(JSON, line);
        *answer.status_mut() = StatusCode::CREATED;
        answer
    }
}

fn json_of(value: &impl Serialize) -> Vec<u8> {
    // Most answers fit into this, and growing a buffer takes the allocator's lock.
    let mut json = Vec::with_capacity(512);
    serde_json::to_writer(&mut json, value).map(|()| json).unwrap_or_default()
}

pub(super) fn text(kind: &'static str, text: impl Into<Bytes>) -> Response<Body> {
    of_kind(kind, Body::from(text.into()))
}

/// Returns an answer that comes piece by piece, and that nginx must not hold back.
pub(super) fn streamed(kind: &'static str, body: Body) -> Response<Body> {
    let mut answer = of_kind(kind, body);
    answer.headers_mut().insert("x-accel-buffering", HeaderValue::from_static("no"));
    answer
}

/// Returns the end of such an answer that must not look complete. Its last words get a moment to reach the socket first.
pub(super) async fn break_off() -> std::io::Error {
    tokio::time::sleep(std::time::Duration::from_millis(100)).await;
    std::io::Error::other("the answer is incomplete")
}

fn of_kind(kind: &'static str, body: Body) -> Response<Body> {
    let mut answer = Response::new(body);
    answer.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(kind));
    answer
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub(super) struct Problem {
    title: &'static str,
    pub(super) status: u16,
    pub(super) code: &'static str,
    pub(super) detail: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    hint: Option<String>,
    /// The line and the column of a fault in SQL, both from 1 on.
    #[serde(skip_serializing_if = "Option::is_none")]
    place: Option<Box<(u64, u64)>>,
    /// The methods that a path takes, for the header `Allow`.
    #[serde(skip)]
    allow: Option<String>,
}

impl Problem {
    /// `code` is one of [`CODES`].
    pub(super) fn new(code: &'static str, detail: impl Into<String>) -> Problem {
        let known = CODES.iter().find(|(known, ..)| *known == code);
        debug_assert!(known.is_some(), "{code} has no status");
        let (status, title) =
            known.map_or((500, "The operation failed"), |(_, status, _, title)| (*status, *title));
        Problem { title, status, code, detail: detail.into(), hint: None, place: None, allow: None }
    }

    /// `methods` are joined by "and".
    pub(super) fn no_method(methods: &str, detail: String) -> Problem {
        Problem { allow: Some(methods.replace(" and ", ", ")), ..Problem::new("no_method", detail) }
    }

    pub(super) fn hint(self, hint: impl Into<String>) -> Problem {
        Problem { hint: Some(hint.into()), ..self }
    }

    /// Returns all that it says to people, for a protocol that has one text.
    pub(super) fn message(&self) -> String {
        self.hint.as_ref().map_or_else(|| self.detail.clone(), |hint| format!("{}; {hint}", self.detail))
    }

    pub(super) fn no_log() -> Problem {
        Problem::new("no_log", "no log is offered here: `loghold serve --log DIR` offers one")
    }

    pub(super) fn no_streams() -> Problem {
        Problem::new("no_stream", "this daemon has no named streams: `loghold serve DIR` has them")
    }

    /// Returns the same as a 503 if the request may succeed later, because shippers send nothing else again.
    pub(super) fn passing(self) -> Problem {
        let may_pass = self.status >= 500 || matches!(self.code, "locked" | "too_slow" | "not_found");
        if may_pass { Problem { hint: self.hint, ..Problem::new("busy", self.detail) } } else { self }
    }

    pub(super) fn contradiction(one: &str, other: &str) -> Problem {
        Problem::invalid(format!("{one} and {other} contradict each other: give only one of them"))
    }

    /// Returns the refusal of an argument that cannot be read.
    pub(super) fn invalid(detail: impl Into<String>) -> Problem {
        Problem::new("invalid", detail)
    }

    pub(super) fn response(&self) -> Response<Body> {
        let mut answer = text("application/problem+json", serde_json::to_string(self).unwrap_or_default());
        *answer.status_mut() = StatusCode::from_u16(self.status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        if let Some(Ok(methods)) = self.allow.as_deref().map(HeaderValue::from_str) {
            answer.headers_mut().insert(ALLOW, methods);
        }
        if answer.status() == StatusCode::SERVICE_UNAVAILABLE {
            answer.headers_mut().insert(RETRY_AFTER, HeaderValue::from_static("1"));
        }
        // The router counts refused appends by it.
        answer.extensions_mut().insert(self.clone());
        answer
    }
}

impl From<budget::Busy> for Problem {
    fn from(busy: budget::Busy) -> Problem {
        Problem::new("busy", busy.to_string())
    }
}

impl From<query_wire::Fault> for Problem {
    fn from(fault: query_wire::Fault) -> Problem {
        use query_wire::Cause;
        let code = match fault.cause {
            Cause::Query => "invalid",
            Cause::NoTable => "not_found",
            Cause::Memory => "too_much_memory",
            Cause::Time => "timed_out",
            Cause::Busy => "busy",
            Cause::Table => "source_fails",
            Cause::Engine => "error",
        };
        let at = fault.place.map(|(line, column)| format!(" (line {line}, column {column})"));
        let detail = without_passwords(&fault.what).into_owned() + &at.unwrap_or_default();
        Problem { hint: fault.hint, place: fault.place.map(Box::new), ..Problem::new(code, detail) }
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
            _ => return Failure::from(error).into(),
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
            Error::OtherLog(_) => "conflict",
            Error::OldId(_) => "rolled_back",
            Error::KeyReused => "key_reused",
            Error::Unseen(_) => "not_seen",
            Error::Sealed(_) => "sealed",
            Error::NoStream(_) => "no_stream",
            Error::NameTaken(_) => "name_taken",
            Error::TooManyStreams(_) => "too_many_streams",
            Error::Later(_) => "busy",
            Error::Unconfirmed(_) => "unconfirmed",
            Error::TakenBack(_) => "taken_back",
            error => return Failure::from(error).into(),
        };
        let Failure { message, hint, .. } = error.into();
        Problem { hint, ..Problem::new(code, message) }
    }
}

impl From<Failure> for Problem {
    fn from(failure: Failure) -> Problem {
        let known = CODES.iter().find(|(_, _, exit, _)| *exit == Some(failure.exit));
        let code = known.map_or("error", |(code, ..)| code);
        Problem { hint: failure.hint, ..Problem::new(code, failure.message) }
    }
}
