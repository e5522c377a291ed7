//! `Protocol`: whose API a request belongs to, which decides how its answer looks. Pure.
//!
//! All routes refuse with a [`Problem`], so tokens, limits and the door need not know who asks.

use axum::body::Body;
use http_body_util::BodyExt;
use http_server::header;
use hyper::header::{
    ACCEPT, CONTENT_LENGTH, CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue, USER_AGENT, WWW_AUTHENTICATE,
};
use hyper::{Method, Request, Response, StatusCode, Version};
use otlp::{Encoding, Signal};
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use serde_json::{Value, json};

use crate::server::http::reply::{JSON, Problem};

pub(super) const GRPC: &str = "application/grpc";
pub(super) const GRPC_STATUS: HeaderName = HeaderName::from_static("grpc-status");

/// gRPC's clients limit the size of headers, and a message may quote a request.
const MESSAGE_BYTES_MAX: usize = 500;
const ESCAPED: &AsciiSet = &CONTROLS.add(b'%');

/// Shippers that ask `/` for the version of Elasticsearch, and need not say that they want JSON.
const SHIPPERS: [&str; 6] = ["elastic", "opensearch", "logstash", "vector", "fluent", "rsyslog"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Protocol {
    Own,
    Otlp(Encoding),
    Grpc,
    Elastic,
}

impl Protocol {
    pub(super) fn of<B>(request: &Request<B>) -> Protocol {
        let (path, kind) =
            (request.uri().path(), || header(request.headers(), CONTENT_TYPE).unwrap_or_default());
        if path.starts_with("/v1/") {
            // People who try a path with curl get their refusal as JSON.
            let is_otlp = signal_at(path).is_some();
            return if is_otlp {
                Protocol::Otlp(Encoding::parse(kind()).unwrap_or(Encoding::Json))
            } else {
                Protocol::Own
            };
        }
        if kind().starts_with(GRPC) {
            return Protocol::Grpc;
        }
        let is_elastic = match path.split('/').nth(2) {
            _ if path == "/" => wants_version(request.headers()),
            None if matches!(*request.method(), Method::HEAD | Method::PUT) && !path.starts_with("/_") => {
                is_of_client(request.headers())
            }
            second => {
                path.starts_with("/_")
                    || second.is_some_and(|second| second.starts_with('_') || second == "events")
            }
        };
        if is_elastic { Protocol::Elastic } else { Protocol::Own }
    }

    /// Returns the stream that a request appends to, if it is an append. The name is empty if the path does not say it.
    pub(super) fn appended_to<'p>(self, method: &Method, path: &'p str) -> Option<&'p str> {
        let is_append = match self {
            Protocol::Own => method == Method::POST && path.ends_with("/records"),
            Protocol::Otlp(_) | Protocol::Grpc => method == Method::POST,
            Protocol::Elastic => {
                matches!(*method, Method::POST | Method::PUT)
                    && path.split('/').any(|part| ["_bulk", "_doc", "_create", "events"].contains(&part))
            }
        };
        is_append.then(|| {
            let named = path.strip_prefix("/v1/streams/").and_then(|rest| rest.split('/').next());
            let signal =
                Signal::ALL.into_iter().find(|signal| [signal.path(), signal.grpc_path()].contains(&path));
            named.or(signal.map(Signal::stream)).unwrap_or_default()
        })
    }

    /// HTTP/2 is only for the short answers of OTLP. A long one could keep its memory from others, because the server cannot
    /// see that its client reads nothing.
    pub(super) fn expect_spoken(self, version: Version) -> Result<(), Problem> {
        if version == Version::HTTP_2 && matches!(self, Protocol::Own | Protocol::Elastic) {
            return Err(Problem::invalid("only OTLP is served over HTTP/2: use HTTP/1.1"));
        }
        Ok(())
    }

    /// Gives an answer the form that its client expects. One that another daemon has translated stays the same.
    pub(super) fn translate(self, mut answer: Response<Body>, version: Version) -> Response<Body> {
        if self == Protocol::Own {
            return answer;
        }
        let problem = answer.extensions_mut().remove::<Problem>();
        let (mut head, mut body) = answer.into_parts();
        if problem.is_some() {
            head.headers.remove(CONTENT_LENGTH);
        }
        let is_success = header(&head.headers, GRPC_STATUS) == Some("0");
        let mut put = |name, value| head.headers.insert(name, HeaderValue::from_static(value));
        match (self, problem) {
            (Protocol::Otlp(encoding), Some(problem)) => {
                put(CONTENT_TYPE, encoding.media_type());
                body = otlp::failure(encoding, problem.status, &problem.message()).into();
            }
            (Protocol::Grpc, Some(problem)) => {
                put(CONTENT_TYPE, GRPC);
                put(HeaderName::from_static("grpc-accept-encoding"), "identity,gzip,zstd,deflate");
                let message = if problem.status == 404 {
                    "only the three services of OTLP are here".to_owned()
                } else {
                    problem.message()
                };
                let message = utf8_percent_encode(
                    message.split_at(message.floor_char_boundary(MESSAGE_BYTES_MAX)).0,
                    ESCAPED,
                );
                head.headers.extend(
                    message
                        .to_string()
                        .parse()
                        .ok()
                        .map(|message| (HeaderName::from_static("grpc-message"), message)),
                );
                head.headers.insert(GRPC_STATUS, u16::from(otlp::grpc::code_of(problem.status)).into());
                (head.status, body) = (StatusCode::OK, Body::empty());
            }
            // The status of a success follows the message. Between daemons it is a header.
            (Protocol::Grpc, None) if version == Version::HTTP_2 && is_success => {
                let trailers: HeaderMap = head
                    .headers
                    .remove(GRPC_STATUS)
                    .map(|status| (GRPC_STATUS, status))
                    .into_iter()
                    .collect();
                head.headers.remove(CONTENT_LENGTH);
                body = Body::new(body.with_trailers(std::future::ready(Some(Ok(trailers)))));
            }
            (Protocol::Elastic, problem) => {
                put(HeaderName::from_static("x-elastic-product"), "Elasticsearch");
                if let Some(problem) = problem {
                    put(CONTENT_TYPE, JSON);
                    // libcurl and Java send a password only after this challenge.
                    (problem.status == 401).then(|| put(WWW_AUTHENTICATE, "Basic realm=\"loghold\""));
                    // Clients show the reason of the first cause.
                    let cause = elastic_error(&problem);
                    let error = json!({ "type": cause.get("type"), "reason": cause.get("reason"), "root_cause": [cause] });
                    body = json!({ "error": error, "status": problem.status }).to_string().into();
                }
            }
            _ => {}
        }
        Response::from_parts(head, body)
    }
}

/// Returns a refusal as Elasticsearch has it, for a request or for one of its items.
pub(super) fn elastic_error(problem: &Problem) -> Value {
    let kind = match problem.status {
        401 | 403 => "security_exception",
        404 => "resource_not_found_exception",
        500.. => "es_rejected_execution_exception",
        _ => "illegal_argument_exception",
    };
    let reason = if problem.status == 404 {
        "Loghold only takes documents from Elasticsearch's clients".to_owned()
    } else {
        problem.message()
    };
    json!({ "type": kind, "reason": reason })
}

pub(super) fn signal_at(path: &str) -> Option<Signal> {
    let below = path.strip_prefix("/v1/streams/").and_then(|rest| rest.get(rest.find('/')?..));
    Signal::ALL.into_iter().find(|signal| signal.path() == below.unwrap_or(path))
}

/// Returns whether the sender names itself as a client of Elasticsearch. Only such a one means an index by a path of one word.
pub(super) fn is_of_client(headers: &HeaderMap) -> bool {
    let agent = header(headers, USER_AGENT).unwrap_or_default().to_ascii_lowercase();
    SHIPPERS.iter().any(|name| agent.contains(name))
}

/// The same path has the web page, which browsers and curl keep getting.
fn wants_version(headers: &HeaderMap) -> bool {
    let [accept, kind] =
        [ACCEPT, CONTENT_TYPE].map(|name| header(headers, name).unwrap_or_default().to_ascii_lowercase());
    !accept.contains("html") && (accept.contains("json") || kind.contains("json") || is_of_client(headers))
}
