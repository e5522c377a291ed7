//! Responses, and [`Problem`]: why a request is refused, in the format of RFC 9457. Programs read `status`
//! and `code`. The rest is for people.

use std::convert::Infallible;

use bytes::Bytes;
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Full};
use hyper::header::{ALLOW, CONTENT_TYPE, HeaderValue};
use hyper::{Response, StatusCode};
use schemars::JsonSchema;
use serde::Serialize;

use crate::exit::Failure;
use crate::protocol::CODES;

pub(super) const JSON: &str = "application/json";
pub(super) const LINES: &str = "application/x-ndjson";
pub(super) const EVENTS: &str = "text/event-stream";
pub(super) const OPEN_METRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

/// For clients that do not ask for [`OPEN_METRICS`].
pub(super) const PLAIN_METRICS: &str = "text/plain; version=0.0.4; charset=utf-8";

pub(super) type Body = UnsyncBoxBody<Bytes, Infallible>;
pub(super) type Answer = Result<Response<Body>, Problem>;

pub(super) fn json(value: &impl Serialize) -> Response<Body> {
    text(JSON, serde_json::to_string(value).unwrap_or_default())
}

pub(super) fn created(mut answer: Response<Body>) -> Response<Body> {
    *answer.status_mut() = StatusCode::CREATED;
    answer
}

pub(super) fn text(kind: &'static str, text: impl Into<Bytes>) -> Response<Body> {
    of_kind(kind, Full::new(text.into()).boxed_unsync())
}

pub(super) fn of_kind(kind: &'static str, body: Body) -> Response<Body> {
    let mut answer = Response::new(body);
    answer.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(kind));
    answer
}

#[derive(Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub(super) struct Problem {
    title: &'static str,
    pub(super) status: u16,
    pub(super) code: &'static str,
    detail: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    hint: Option<String>,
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
        Problem { title, status, code, detail: detail.into(), hint: None, allow: None }
    }

    /// `methods` are joined by "and".
    pub(super) fn no_method(methods: &str, detail: String) -> Problem {
        Problem { allow: Some(methods.replace(" and ", ", ")), ..Problem::new("no_method", detail) }
    }

    pub(super) fn hint(self, hint: impl Into<String>) -> Problem {
        Problem { hint: Some(hint.into()), ..self }
    }

    /// Returns the refusal of a plain id as a position, because another record may have that id now.
    pub(super) fn of_old_id(detail: &str) -> Problem {
        let hint = "read again by the consumer's name, or give `at` of the record in the place of its id";
        Problem::new("rolled_back", detail).hint(hint)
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
        answer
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

impl From<Failure> for Problem {
    fn from(failure: Failure) -> Problem {
        let known = CODES.iter().find(|(_, _, exit, _)| *exit == Some(failure.exit));
        let code = known.map_or("error", |(code, ..)| code);
        Problem { hint: failure.hint, ..Problem::new(code, failure.message) }
    }
}
