//! Responses, and [`Problem`]: why a request is refused, in the format of RFC 9457. Programs read `status`
//! and `code`. The rest is for people.

use std::convert::Infallible;

use bytes::Bytes;
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Full};
use hyper::header::{ALLOW, CONTENT_TYPE, HeaderValue};
use hyper::{Response, StatusCode};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::exit::{Exit, Failure};

pub(super) const JSON: &str = "application/json";
pub(super) const LINES: &str = "application/x-ndjson";
/// Records, each after its length: 4 bytes, little-endian.
pub(crate) const FRAMES: &str = "application/x-loghold-records";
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

/// Every code with its status, the exit code with which a command says the same, and its title. Without an exit
/// code, it is [`Exit::Error`].
pub(super) const CODES: [(&str, u16, Option<Exit>, &str); 26] = [
    ("invalid", 400, Some(Exit::Usage), "The request is invalid"),
    ("no_token", 401, None, "A valid token is required"),
    ("other_host", 403, None, "The request was meant for another host"),
    ("other_origin", 403, None, "The request comes from a web page of another address"),
    ("not_found", 404, Some(Exit::NotFound), "Not found"),
    ("no_log", 404, None, "This server has no log"),
    ("no_fleet", 404, None, "This server is not part of a fleet"),
    ("no_method", 405, None, "The path does not support this method"),
    ("too_slow", 408, None, "The request did not arrive in time"),
    ("conflict", 409, None, "The log is not in the expected state"),
    ("incomplete", 409, Some(Exit::Incomplete), "A part of the data is not here"),
    ("locked", 409, Some(Exit::Locked), "Another process uses the data"),
    ("not_seen", 409, None, "A consumer has not seen all of the records"),
    ("sealed", 409, None, "The records are sealed into a store"),
    ("rolled_back", 410, None, "Records were rolled back, and others took their place"),
    ("trimmed", 410, None, "The records were removed from the beginning of the log"),
    ("too_large", 413, None, "The request or a record is too large"),
    ("unsupported", 415, None, "The encoding of the body is not supported"),
    ("key_reused", 422, None, "Another append has used this key"),
    ("corrupt", 500, Some(Exit::Corrupt), "Damage was found, and could not be repaired"),
    ("error", 500, None, "The operation failed"),
    ("source_fails", 502, Some(Exit::SourceFails), "A source or a store failed"),
    ("busy", 503, None, "The server is busy: try again"),
    ("too_many", 503, None, "Too many streams are open"),
    ("timed_out", 504, Some(Exit::TimedOut), "The operation took too long"),
    ("disk_full", 507, Some(Exit::DiskFull), "The disk is full"),
];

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

/// A problem, as it is read by the command that sent the request.
#[derive(Debug, Deserialize)]
pub(crate) struct Refusal {
    code: String,
    detail: String,
    hint: Option<String>,
}

impl From<Refusal> for Failure {
    fn from(refusal: Refusal) -> Failure {
        let known = CODES.iter().find(|(code, ..)| *code == refusal.code);
        let exit = known.and_then(|(_, _, exit, _)| *exit).unwrap_or(Exit::Error);
        Failure { hint: refusal.hint, ..Failure::new(exit, refusal.detail) }
    }
}
